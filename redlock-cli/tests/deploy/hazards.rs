//! Servers that are heading for an outage, and the scheduled check of `docs/operations.md` that finds them.

use std::fs;
use std::net::TcpStream;
use std::time::Duration;

use redlock::testing::servers::{ClockStep, RedisFleet, RedisServer};
use redlock_testkit::clock_shim;
use redlock_testkit::support::Certificates;

use crate::page;
use crate::support::{finish, shell};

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

/// `setup.rs` shows that the check passes with the shipped settings.
#[test]
#[ignore = "second tier: needs real time"]
fn scheduled_check_fails_before_each_outage() {
    let files = expiring_certificates();
    let options = RedisServer::options().persistent().clock_shim(clock_shim()).tls(files.server(false));
    let fleet = RedisFleet::start_with(3, &options).unwrap();
    let server = fleet.server(0);

    let folder = tempfile::tempdir().unwrap();
    let run = |script: &str, settings: &str| {
        let limits = "nodeTimeout = '3s'\nconnectTimeout = '20s'\nmaxExpiration = '10s'";
        fs::write(folder.path().join("lock.toml"), format!("[lock.redlock]\n{settings}\n{limits}")).unwrap();
        finish(shell(script, folder.path()).env("REDLOCK_CONFIG", "lock.toml"))
    };
    let check = page::block("operations.md", "report=$(");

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
