//! Servers that are heading for an outage, and the scheduled check of `docs/operations.md` that
//! finds them.

use std::fs;
use std::net::TcpStream;
use std::time::Duration;

use redlock::testing::servers::{ClockStep, MemcachedServer, RedisFleet, RedisSentinels, RedisServer};
use redlock_testkit::clock_shim;
use redlock_testkit::network::Network;
use redlock_testkit::support::{Certificates, steady_sentinels};

use crate::page;
use crate::support::{Finished, finish, shell};

pub(crate) fn expiring_certificates() -> Certificates {
    Certificates::expiring_in(Duration::from_secs(3 * 24 * 3_600))
}

pub(crate) fn nearly_fill_memory(server: &RedisServer) {
    server.command(&["SETRANGE", "filler", &((64 << 20) - 100).to_string(), "x"]).unwrap();
    server.command(&["CONFIG", "SET", "maxmemory", "68mb"]).unwrap();
}

pub(crate) fn take_most_connections(server: &RedisServer) -> Vec<TcpStream> {
    server.command(&["CONFIG", "SET", "maxclients", "200"]).unwrap();
    (0..186).map(|_| TcpStream::connect(server.address()).unwrap()).collect()
}

fn scheduled_check() -> String {
    page::block("operations.md", "report=$(")
}

/// Runs a script whose configuration is this table.
fn run_with(script: &str, table: &str) -> Finished {
    run_with_exactly(
        script,
        &format!("{table}\nnodeTimeout = '3s'\nconnectTimeout = '20s'\nmaxExpiration = '10s'"),
    )
}

fn run_with_exactly(script: &str, configuration: &str) -> Finished {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("lock.toml"), configuration).unwrap();

    finish(shell(script, folder.path()).env("REDLOCK_CONFIG", "lock.toml"))
}

/// `setup.rs` shows that the check passes with the shipped settings.
#[test]
#[ignore = "second tier: needs real time"]
fn scheduled_check_fails_before_each_outage() {
    let files = expiring_certificates();
    let options = RedisServer::options().persistent().clock_shim(clock_shim()).tls(files.server(false));
    let fleet = RedisFleet::start_with(3, &options).unwrap();
    let server = fleet.server(0);

    let run = |script: &str, settings: &str| run_with(script, &format!("[lock.redlock]\n{settings}"));
    let check = scheduled_check();

    let urls: Vec<_> = fleet.iter().filter_map(RedisServer::tls_url).collect();
    let encrypted = format!("nodes = {urls:?}\ncaFile = {:?}", files.text("ca.crt"));
    run("redlock init --yes", &encrypted).exits(0);
    run(&check, &encrypted).exits(1).prints("certificate expires");

    let plain = format!("nodes = {:?}", fleet.urls());
    run("redlock init --yes", &plain).exits(0);
    let healthy = run(&check, &plain).exits(0);
    assert!(healthy.stdout.is_empty() && healthy.stderr.is_empty(), "cron would send mail: {healthy}");

    nearly_fill_memory(server);
    run(&check, &plain).exits(1).prints("(maxmemory)");
    server.command(&["DEL", "filler"]).unwrap();

    let connections = take_most_connections(server);
    run(&check, &plain).exits(1).prints("(maxclients)");
    drop(connections);

    server.step_clock(ClockStep::Forward(Duration::from_secs(2))).unwrap();
    run(&check, &plain).exits(1).prints("synchronise the clocks");
}

#[test]
fn scheduled_check_needs_the_ttl_of_the_jobs() {
    let options = RedisServer::options().persistent().clock_shim(clock_shim());
    let fleet = RedisFleet::start_with(3, &options).unwrap();
    let limits = "nodeTimeout = '5s'\nconnectTimeout = '20s'\nmaxExpiration = '300s'\ndriftFactor = 0.1";
    let run = |script: &str, ttl: &str| {
        let table = format!("[lock.redlock]\nnodes = {:?}\n{limits}\nexpiration = '{ttl}'", fleet.urls());
        run_with_exactly(script, &table)
    };
    run("redlock init --yes", "300s").exits(0);

    // The leader's TTL permits an offset of 15 s, and that of the jobs 3 s.
    fleet.server(0).step_clock(ClockStep::Forward(Duration::from_secs(9))).unwrap();

    // By default, `wait` would give up only after minutes.
    let check = scheduled_check().replace("wait", "wait --timeout 0");
    run(&check, "300s").exits(0);
    run(&check, "60s").exits(1).prints("synchronise the clocks");
}

#[test]
#[ignore = "second tier: needs real time"]
fn higher_node_timeout_lets_the_check_pass_with_a_distant_node() {
    let fleet = RedisFleet::start_with(3, &RedisServer::options().persistent()).unwrap();
    let addresses: Vec<_> = fleet.iter().map(RedisServer::address).collect();
    let network = Network::start(&addresses, 1).unwrap();
    let table = format!("[lock.redlock]\nnodes = {:?}\nconnectTimeout = '20s'", network.reached_at(0));
    let advised = format!("{table}\nnodeTimeout = '1s'");
    run_with_exactly("redlock init --yes", &advised).exits(0);

    let one_way = Duration::from_millis(75);
    network.proxy(0, 2).delay(Some(one_way..one_way + Duration::from_millis(1)), 0);

    run_with_exactly(&scheduled_check(), &table).exits(1).prints("set nodeTimeout to five times");
    run_with_exactly(&scheduled_check(), &advised).exits(0);
}

/// The check for setups that `doctor` always warns about.
fn check_with_accepted_warnings() -> String {
    page::block("operations.md", "# Accepts")
}

/// Checks that only the accepted warnings keep the plain check from passing.
#[track_caller]
fn assert_only_accepted_warnings(table: &str) {
    run_with("redlock init --yes", table).exits(0);

    let healthy = run_with(&check_with_accepted_warnings(), table).exits(0);
    assert!(healthy.stdout.is_empty() && healthy.stderr.is_empty(), "cron would send mail: {healthy}");
    run_with(&scheduled_check(), table).exits(1);
}

#[track_caller]
fn assert_outage_is_found(table: &str) {
    // By default, `wait` would give up only after more than a minute.
    let check = check_with_accepted_warnings().replace("wait", "wait --timeout 0");
    run_with(&check, table).exits(1).prints("127.0.0.1:");
}

#[test]
fn scheduled_check_on_memcached_finds_full_memory_and_an_outage() {
    let options = ["-M", "-F", "-o", "no_slab_reassign", "-m", "64"];
    let server = MemcachedServer::options().args(options).start().unwrap();
    let table = format!("[lock.redlock]\nnodes = [{:?}]", server.url());
    assert_only_accepted_warnings(&table);

    // This takes three quarters of the memory, and leaves room for locks.
    let value = "x".repeat(1_000);
    let items: String =
        (0..47_500).map(|n| format!("set fill{n:05} 0 0 1000 noreply\r\n{value}\r\n")).collect();
    server.talk(&format!("{items}mn\r\n"), "MN\r\n").unwrap();
    run_with(&check_with_accepted_warnings(), &table)
        .exits(1)
        .prints("[memory-nearly-full]")
        .prints("Locks work");

    server.kill();
    assert_outage_is_found(&table);
}

#[test]
fn scheduled_check_on_sentinel_finds_full_memory_and_an_outage() {
    let options = RedisServer::options().arg("--min-replicas-to-write", "1");
    let group = steady_sentinels(RedisSentinels::start_with(&options).unwrap());
    let sentinels = group.sentinel_addresses();
    let name = RedisSentinels::MASTER_NAME;
    let table = format!("[lock.redis]\naddrs = {sentinels:?}\nmasterName = {name:?}\nprefix = 'redlock'");
    assert_only_accepted_warnings(&table);

    nearly_fill_memory(group.master().unwrap());
    run_with(&check_with_accepted_warnings(), &table)
        .exits(1)
        .prints("[memory-nearly-full]")
        .prints("Locks work");

    group.servers().for_each(RedisServer::kill);
    assert_outage_is_found(&table);
}
