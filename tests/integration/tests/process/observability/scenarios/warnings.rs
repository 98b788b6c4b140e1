//! Outages that a running client foresees. Each warning ends when its advice is followed.

use std::fs;
use std::net::TcpStream;
use std::time::Duration;

use futures::executor::block_on;
use redlock::backend::memcached::MemcachedConfig;
use redlock::backend::redis::RedisConfig;
use redlock::testing::servers::{ClockStep, MemcachedServer, RedisCluster, RedisFleet, RedisServer};
use redlock_testkit::clock_shim;
use redlock_testkit::moved_env::MovedEnv;
use redlock_testkit::support::{
    CONNECT_TIMEOUT, Certificates, LIMIT, eventually, patient, poll, redis_config,
};

use super::Stage;

const BEGINS: &str = "node needs attention";
const ENDS: &str = "warning about node has ended";
const HOUR: Duration = Duration::from_secs(3_600);
const DAY: Duration = Duration::from_secs(24 * 3_600);
const CERTIFICATES: [(&str, &str); 2] = [("certificate", "renew it"), ("client_certificate", "renew it")];

/// Waits until the gauge has this value, and returns the advice of the only such event.
fn await_change(stage: &Stage, node: &str, reason: &str, value: f64, text: &str) -> String {
    let gauge = || stage.recorder.value("redlock_node_warnings", &[("node", node), ("reason", reason)]);
    assert_eq!(poll(3 * LIMIT, gauge, |&read| read == value), value, "{reason} of {node}");

    let events =
        || stage.events(text, "node", node).into_iter().filter(|line| line.field("reason") == reason);
    eventually(text, || events().count() == 1);
    events().next().unwrap().field("advice").to_owned()
}

/// Expects these warnings, each with a part of its advice, until `remedy` has run.
fn assert_episodes(stage: &Stage, nodes: &[&str], warnings: &[(&str, &str)], remedy: impl FnOnce()) {
    for node in nodes {
        for (reason, expected) in warnings {
            let advice = await_change(stage, node, reason, 1.0, BEGINS);
            assert!(advice.contains(expected), "{advice}");
        }
    }
    assert_eq!(stage.recorder.value("redlock_node_warnings", &[]), (nodes.len() * warnings.len()) as f64);

    remedy();
    for node in nodes {
        for (reason, _) in warnings {
            await_change(stage, node, reason, 0.0, ENDS);
        }
        assert_eq!(stage.said(BEGINS, "node", node), warnings.len());
    }
}

fn set(server: &RedisServer, name: &str, value: &str) {
    server.command(&["CONFIG", "SET", name, value]).unwrap();
}

fn open_connections(address: &str, count: usize) -> Vec<TcpStream> {
    (0..count).map(|_| TcpStream::connect(address).unwrap()).collect()
}

fn expiring() -> Certificates {
    Certificates::expiring_in(84 * HOUR)
}

fn renew(files: &Certificates) {
    let new = Certificates::new();
    for name in ["ca.crt", "server.crt", "server.key", "client.crt", "client.key"] {
        fs::copy(new.path(name), files.path(name)).unwrap();
    }
}

/// Redis keeps its connections when it loads a certificate in this way.
fn renew_in_place(server: &RedisServer, files: &Certificates) {
    renew(files);
    set(server, "tls-cert-file", &files.text("server.crt"));
}

pub(super) fn redis_nears_its_limits(stage: &Stage) {
    let server = RedisServer::start().unwrap();
    let node = server.address();
    let _locks = stage.init(patient().nodes([server.url()]));

    let _others = open_connections(&node, 45);
    set(&server, "maxclients", "49");
    server.command(&["SETRANGE", "filler", &((64 << 20) - 100).to_string(), "x"]).unwrap();
    set(&server, "maxmemory", "68mb");

    assert_episodes(
        stage,
        &[&node],
        &[("memory", "fencingRetention"), ("connections", "raise maxclients")],
        || {
            set(&server, "maxmemory", "128mb");
            set(&server, "maxclients", "100");
        },
    );
}

pub(super) fn memcached_nears_its_limits(stage: &Stage) {
    let server = MemcachedServer::options().args(["-M", "-m", "64", "-c", "200", "-t", "4"]).start().unwrap();
    let locks = stage.init(patient().nodes([server.url()]));

    // Two such items take a page of 1 MiB, although they only fill 80 % of it.
    let value = "x".repeat(420_000);
    for number in 0..120 {
        server.talk(&format!("set filler{number} 0 0 {}\r\n{value}\r\n", value.len()), "STORED\r\n").unwrap();
    }
    let others = open_connections(&server.address(), 164);

    let warnings = [("memory", "more memory"), ("connections", "find the clients")];
    assert_episodes(stage, &[locks.nodes()[0].address()], &warnings, || {
        drop(others);
        server.talk("cache_memlimit 128\r\n", "OK\r\n").unwrap();
    });
}

pub(super) fn warning_names_the_full_server_of_a_node(stage: &Stage) {
    let cluster = RedisCluster::start(3).unwrap();
    let shards = [(); 2].map(|()| MemcachedServer::options().args(["-c", "200", "-t", "4"]).start().unwrap());
    let sharded = MemcachedConfig::sharded(shards.each_ref().map(MemcachedServer::address)).unwrap();
    let builders = [
        patient().redis(RedisConfig::cluster(cluster.addresses()).unwrap().connect_timeout(CONNECT_TIMEOUT)),
        patient().memcached(sharded.connect_timeout(CONNECT_TIMEOUT)),
    ];
    let clients = builders.map(|builder| stage.build(builder.restart_guard(false)));

    set(cluster.master(1), "maxclients", "175");
    let full = [cluster.master(1).address(), shards[1].address()];
    let _others = full.each_ref().map(|address| open_connections(address, 164));

    for (locks, address) in clients.iter().zip(full) {
        let node = locks.nodes()[0].address();
        await_change(stage, node, "connections", 1.0, BEGINS);

        let events = stage.events(BEGINS, "node", node);
        let finding = events[0].field("finding");
        assert!(finding.starts_with(&format!("{address}: has ")), "{finding}");
    }
}

pub(super) fn clock_drifts_away_and_back(stage: &Stage) {
    let fleet = RedisFleet::start_with(3, &RedisServer::options().clock_shim(clock_shim())).unwrap();
    let _locks = stage.init(patient().nodes(fleet.urls()));
    let server = fleet.server(0);

    // This moves the clock by 90 ms, which is within the drift allowance.
    let slew = |rate_ppm| {
        server.slew_clock(rate_ppm).unwrap();
        std::thread::sleep(Duration::from_secs(10));
        server.slew_clock(0).unwrap();
    };
    slew(9_000);
    assert_episodes(stage, &[&server.address()], &[("clock", "synchronise the clocks")], || slew(-9_000));
    assert_eq!(stage.recorder.value("redlock_clock_jumps_total", &[]), 0.0);
}

pub(super) fn redis_certificates_expire(stage: &Stage) {
    let files = expiring();
    let server = RedisServer::options().tls(files.server(true)).start().unwrap();
    let env = MovedEnv::new();
    let builder = patient().nodes(server.tls_url()).tls(files.mutual()).restart_guard(false);
    let locks = stage.init(builder.env(env.clone()));
    let node = locks.nodes()[0].address();

    assert_episodes(stage, &[node], &CERTIFICATES, || {
        renew_in_place(&server, &files);
        env.pass(HOUR);
    });
}

/// The servers restart for their new certificates, which ends the warnings without the hourly
/// handshake.
pub(super) fn certificates_of_other_stores_expire(stage: &Stage) {
    let files = expiring();
    let memcached = MemcachedServer::options().tls(files.server(true)).start().unwrap();
    let etcd = redlock::testing::servers::EtcdEnsemble::options().tls(files.server(true)).start(1).unwrap();

    let urls = [memcached.url(), etcd.url()];
    let clients = urls.map(|url| stage.init(patient().nodes([url]).tls(files.mutual())));
    let nodes = clients.each_ref().map(|locks| locks.nodes()[0].address());

    assert_episodes(stage, &nodes, &CERTIFICATES, || {
        renew(&files);
        memcached.restart().unwrap();
        etcd.member(0).restart().unwrap();
    });
}

/// The last node keeps its old certificates. Its warnings show that the first one has been checked
/// too.
pub(super) fn renewal_under_an_open_connection_raises_no_warning(stage: &Stage) {
    let files = [expiring(), expiring()];
    let servers =
        files.each_ref().map(|files| RedisServer::options().tls(files.server(true)).start().unwrap());
    let mut builder = patient();
    for (server, files) in servers.iter().zip(&files) {
        builder = builder.redis(redis_config(&server.tls_url().unwrap()).tls(files.mutual()));
    }
    let locks = stage.init(builder);
    let [renewed, forgotten] = [0, 1].map(|index| locks.nodes()[index].address());

    renew_in_place(&servers[0], &files[0]);
    for (reason, _) in CERTIFICATES {
        await_change(stage, forgotten, reason, 1.0, BEGINS);
    }

    assert_eq!(stage.said(BEGINS, "node", renewed), 0);
    assert_eq!(stage.said("node is down", "node", renewed), 0);
}

pub(super) fn overdue_monthly_certificates_warn(stage: &Stage) {
    let files = Certificates::with_lifetime(30 * DAY, DAY);
    let server = RedisServer::options().tls(files.server(true)).start().unwrap();

    let locks = stage.init(patient().nodes(server.tls_url()).tls(files.mutual()));

    for (reason, _) in CERTIFICATES {
        await_change(stage, locks.nodes()[0].address(), reason, 1.0, BEGINS);
    }
}

/// Automation may wait until a tenth of the lifetime is left.
pub(super) fn monthly_certificates_before_their_renewal_raise_no_warning(stage: &Stage) {
    let files = Certificates::with_lifetime(30 * DAY, 3 * DAY);
    let server = RedisServer::options().tls(files.server(true)).start().unwrap();
    let locks = stage.init(patient().nodes(server.tls_url()).tls(files.mutual()));
    let node = locks.nodes()[0].address();

    // A warning about memory shows that the node has been checked several times.
    nearly_fill(&server, Filler::Permanent);
    await_change(stage, node, "memory", 1.0, BEGINS);

    assert_eq!(stage.said(BEGINS, "node", node), 1);
}

#[derive(PartialEq)]
enum Filler {
    Permanent,
    Expiring,
}

/// Stores 64 large values, and leaves the server 4 % of its memory.
fn nearly_fill(server: &RedisServer, filler: Filler) {
    for number in 0..64 {
        let key = format!("filler{number}");
        server.command(&["SETRANGE", &key, "1000000", "x"]).unwrap();
        if filler == Filler::Expiring {
            server.command(&["EXPIRE", &key, "3600"]).unwrap();
        }
    }

    leave_little_memory(server);
}

fn leave_little_memory(server: &RedisServer) {
    let info = server.command(&["INFO", "memory"]).unwrap();
    let used = info.text().unwrap().lines().find_map(|line| line.strip_prefix("used_memory:"));
    let used: u64 = used.unwrap().parse().unwrap();
    set(server, "maxmemory", &(used / 96 * 100).to_string());
}

pub(super) fn volatile_policy_without_data_to_evict_warns(stage: &Stage) {
    let server = RedisServer::options().arg("--maxmemory-policy", "volatile-lru").start().unwrap();
    let locks = stage.init(patient().nodes([server.url()]).allow_eviction(true));

    // The keys of this lock have a TTL, but evicting them would make no room.
    let _guard = block_on(locks.lock(stage.name("leader")).acquire()).unwrap();
    nearly_fill(&server, Filler::Permanent);

    assert_episodes(stage, &[&server.address()], &[("memory", "data without a TTL")], || {
        set(&server, "maxmemory", "128mb");
    });
}

/// The last server cannot evict anything. Its warning shows that the others have been checked too.
pub(super) fn full_caches_raise_no_warning(stage: &Stage) {
    let fleet = RedisFleet::start(3).unwrap();
    let contents = [
        ("volatile-lru", Filler::Expiring),
        ("allkeys-lru", Filler::Permanent),
        ("volatile-lru", Filler::Permanent),
    ];
    for (server, (policy, filler)) in fleet.iter().zip(contents) {
        set(server, "maxmemory-policy", policy);
        nearly_fill(server, filler);
    }

    let _locks = stage.init(patient().nodes(fleet.urls()).allow_eviction(true));
    await_change(stage, &fleet.server(2).address(), "memory", 1.0, BEGINS);

    assert_eq!(stage.recorder.value("redlock_node_warnings", &[]), 1.0);
}

/// The last server cannot evict anything. Its warning shows that the first has been checked too.
pub(super) fn cache_of_a_few_large_values_raises_no_warning(stage: &Stage) {
    let options = RedisServer::options().arg("--maxmemory-policy", "volatile-lru");
    let fleet = RedisFleet::start_with(3, &options).unwrap();
    nearly_fill(fleet.server(2), Filler::Permanent);

    let cache = fleet.server(0);
    set(cache, "maxmemory", "64mb");
    for number in 0..40 {
        let page = format!("page{number}");
        cache.command(&["INCR", &format!("visits{number}")]).unwrap();
        cache.command(&["SET", &page, "", "EX", "3600"]).unwrap();
        cache.command(&["SETRANGE", &page, "6000000", "x"]).unwrap();
    }
    leave_little_memory(cache);

    let _locks = stage.init(patient().nodes(fleet.urls()).allow_eviction(true));
    await_change(stage, &fleet.server(2).address(), "memory", 1.0, BEGINS);

    assert_eq!(stage.recorder.value("redlock_node_warnings", &[]), 1.0);
}

/// Votes allow an offset of 1.5 s, so only the outage of the middle node would cost any.
pub(super) fn clocks_far_from_each_other_warn(stage: &Stage) {
    let fleet = RedisFleet::start_with(3, &RedisServer::options().clock_shim(clock_shim())).unwrap();
    let _locks = stage.init(patient().nodes(fleet.urls()).ttl(Duration::from_secs(30)).drift_factor(0.1));
    let outer = [fleet.server(0), fleet.server(2)];
    let step = Duration::from_millis(1_200);

    outer[0].step_clock(ClockStep::Back(step)).unwrap();
    outer[1].step_clock(ClockStep::Forward(step)).unwrap();

    let [behind, ahead] = outer.map(RedisServer::address);
    assert_episodes(stage, &[&behind, &ahead], &[("clock", "synchronise the clocks")], || {
        outer[0].step_clock(ClockStep::Forward(step)).unwrap();
        outer[1].step_clock(ClockStep::Back(step)).unwrap();
    });
}
