//! Servers that run without `-M`, and so evict items when they are full.

use std::path::Path;

use redlock::config::Config;
use redlock::node::{Effect, NodeErrorKind};
use redlock::{BuildError, LocksBuilder};
use redlock_testkit::support::{patient, with_timeouts};

use super::full::fill;
use super::*;
use crate::every_store::diagnose;

fn small_server() -> MemcachedServer {
    MemcachedServer::options().args(["-m", "2"]).start().unwrap()
}

fn overfill(server: &MemcachedServer) {
    for _ in 0..3 {
        fill(server);
    }
    assert!(stat(server, "evictions") > 0);
}

fn client(server: &MemcachedServer) -> LocksBuilder {
    patient().restart_guard(false).nodes([server.url()])
}

fn try_lock(builder: LocksBuilder) {
    let locks = block_on(builder.build()).unwrap();
    assert!(block_on(locks.lock("job").try_acquire()).unwrap().is_some());
}

#[test]
fn evicted_lock_gets_no_second_owner() {
    let server = small_server();
    let node = probe(config(&server)).unwrap();
    assert!(is_granted(&acquire(&node, "a", 1, 600_000)));
    overfill(&server);
    assert!(!look(&node, "a").held);

    let error = acquire(&node, "a", 2, 600_000).unwrap_err();

    assert_eq!((error.kind, error.effect), (NodeErrorKind::Unsupported, Effect::None), "{error}");
    refusal(extend(&node, "a", 1, 600_000), RefusalReason::Missing);

    // A restart with the advised flags ends the refusal.
    let (_, advice) = error.detail.split_once("restart it with ").unwrap();
    let (flags, _) = advice.split_once(',').unwrap();
    server.kill();
    let server = MemcachedServer::options().port(server.port()).args(flags.split(' ')).start().unwrap();

    eventually("it grants again", || is_granted(&acquire(&node, "a", 1, 60_000)));
    try_lock(client(&server));
}

#[test]
fn moved_page_stops_new_locks_but_not_renewals_and_releases() {
    let server = MemcachedServer::options().args(["-m", "8"]).start().unwrap();
    let node = probe(config(&server)).unwrap();
    // The long name puts this lock into another size class than the items that are dropped.
    let name = "a".repeat(150);
    assert!(is_granted(&acquire(&node, &name, 1, 600_000)));

    // Versions differ in the counter that they raise.
    fill(&server);
    eventually("the move drops items", || {
        ask(&server, "slabs reassign 2 10");
        let stats = server.talk("stats\r\n", "END\r\n").unwrap();
        stats.lines().any(|line| line.contains("evictions") && !line.ends_with(" 0"))
    });

    assert_eq!(acquire(&node, "b", 2, 60_000).unwrap_err().kind, NodeErrorKind::Unsupported);
    refusal(acquire(&node, &name, 2, 60_000), RefusalReason::Held);
    assert!(is_granted(&extend(&node, &name, 1, 900_000)));
    assert!(release(&node, &name, 1).unwrap().was_held);
}

#[test]
fn running_and_new_clients_give_the_same_advice() {
    let server = small_server();
    let running = block_on(client(&server).build()).unwrap();
    overfill(&server);

    let error = block_on(client(&server).build()).unwrap_err();
    let BuildError::Preflight { findings } = &error else { panic!("{error}") };
    let [finding] = findings.as_slice() else { panic!("{error}") };
    assert_eq!(finding.code(), "eviction");

    let error = block_on(running.lock("job").acquire()).unwrap_err();
    assert!(format!("{error:#}").contains(&finding.to_string()), "{error:#}");
    assert!(block_on(running.readiness()).needs_people());
}

#[test]
fn each_way_to_allow_eviction_takes_locks_from_a_full_cache() {
    let server = small_server();
    overfill(&server);
    let file = format!(
        "[lock.memcache]\naddrs = ['{}']\nprefix = 'file'\nrestartGuard = false\nallowEviction = true",
        server.address()
    );

    try_lock(client(&server).allow_eviction(true));
    try_lock(patient().restart_guard(false).memcached(config(&server).prefix("node").allow_eviction(true)));
    try_lock(with_timeouts(
        Config::from_toml_str(&file, Path::new("lock.toml")).unwrap().into_builder().unwrap(),
    ));
}

#[test]
fn extstore_is_refused_only_if_it_takes_items_as_small_as_a_lock() {
    let start = |flags: &[&str]| {
        let options = ["-M", "-o", "ext_page_size=4,ext_wbuf_size=2,ext_path=extstore:32m"];
        MemcachedServer::options().args(options).args(flags.iter().copied()).start().unwrap()
    };
    let server = start(&["-o", "ext_item_size=64"]);

    let error = block_on(client(&server).build()).unwrap_err().to_string();
    let (_, advice) = error.split_once("restart it with ").unwrap();
    let (flags, _) = advice.split_once(';').unwrap();

    try_lock(client(&server).allow_eviction(true));
    try_lock(client(&start(&Vec::from_iter(flags.split(' ')))));
}

#[test]
fn one_evicting_shard_stops_a_start_and_is_named() {
    let servers = [small_server(), small_server()];
    overfill(&servers[1]);
    let config = MemcachedConfig::sharded(servers.each_ref().map(MemcachedServer::address)).unwrap();
    let builder = patient().restart_guard(false).memcached(config.connect_timeout(CONNECT_TIMEOUT));

    let report = diagnose(&builder).to_string();
    assert!(report.contains(&format!("only on {}: has evicted", servers[1].address())), "{report}");
    assert!(matches!(block_on(builder.build()), Err(BuildError::Preflight { .. })));
}

#[test]
fn only_a_server_that_may_evict_sends_its_statistics_with_a_grant() {
    const ACQUIRES: u64 = 20;

    for (flag, allows_eviction, sends_statistics) in
        [("-F", false, true), ("-M", false, false), ("-F", true, false)]
    {
        let server = MemcachedServer::options().arg(flag).start().unwrap();
        let node = probe(config(&server).allow_eviction(allows_eviction)).unwrap();

        let before = stat(&server, "bytes_written");
        for name in 0..ACQUIRES {
            assert!(is_granted(&acquire(&node, &name.to_string(), 1, 60_000)));
        }

        let per_acquire = (stat(&server, "bytes_written") - before) / ACQUIRES;
        assert_eq!(per_acquire > 1_500, sends_statistics, "{flag}: {per_acquire} bytes");
    }
}
