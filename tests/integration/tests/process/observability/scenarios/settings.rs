//! Nodes and clients with wrong or unsafe settings.

use std::collections::BTreeSet;

use futures::executor::block_on;
use redlock::Locks;
use redlock::backend::redis::RedisConfig;
use redlock::testing::servers::RedisServer;
use redlock_testkit::network::Network;
use redlock_testkit::support::{self, CONNECT_TIMEOUT, eventually};

use super::{MAX_TTL, Stage, fleet, guarded};

/// Somebody initialises the nodes with other settings.
pub(super) fn a_node_becomes_foreign(stage: &Stage) {
    let fleet = fleet(3);
    let locks = stage.init(guarded(&fleet));
    let _theirs = Stage::new().init(guarded(&fleet).max_ttl(2 * MAX_TTL));
    for server in &fleet {
        let node = server.address();
        eventually("it is noticed", || {
            let _ = block_on(locks.lock(stage.name("foreign")).try_acquire());
            stage.said("node cannot be used", "node", &node) > 0
        });
    }
    let node = fleet.server(0).address();
    eventually("its vote does not count", || {
        let _ = block_on(locks.lock(stage.name("foreign")).try_acquire());
        stage.recorder.value("redlock_votes_total", &[("node", &node), ("vote", "foreign")]) > 3.0
    });
    // The reason may change while the other nodes are initialised.
    let said = stage.events("node cannot be used", "node", &node);
    let reasons: Vec<&str> = said.iter().map(|line| line.field("reason")).collect();
    let different: BTreeSet<&str> = reasons.iter().copied().collect();
    assert_eq!(different.len(), reasons.len(), "{reasons:?}");
    assert!(reasons[reasons.len() - 1].contains("maxExpiration"), "{reasons:?}");
}

/// A node that would evict locks hangs while the client starts.
pub(super) fn late_node_is_unsupported(stage: &Stage) {
    let fleet = fleet(3);
    let late = fleet.server(2);
    for (setting, value) in [("maxmemory", "1gb"), ("maxmemory-policy", "allkeys-lru")] {
        late.command(&["CONFIG", "SET", setting, value]).unwrap();
    }
    late.pause().unwrap();
    let locks = stage.build(support::builder(&fleet));
    drop(block_on(locks.lock(stage.name("early")).acquire()).unwrap());
    late.resume().unwrap();
    eventually("it is said", || stage.said("node cannot be used", "node", &late.address()) > 0);
    let said = stage.only("node cannot be used", "node", &late.address());
    assert!(said.field("reason").contains("noeviction"), "{said:?}");
}

pub(super) fn node_that_evicts_at_the_start_is_unsafe(stage: &Stage) {
    let fleet = fleet(3);
    let evicting = fleet.server(0);
    for (setting, value) in [("maxmemory", "1gb"), ("maxmemory-policy", "allkeys-lru")] {
        evicting.command(&["CONFIG", "SET", setting, value]).unwrap();
    }

    let _locks = stage.build(support::builder(&fleet));
    eventually("it counts as unsafe", || {
        stage.recorder.value("redlock_node_unsafe", &[("node", &evicting.address())]) == 1.0
    });
}

/// The server hangs while the client starts, so the start misses the duplicate.
pub(super) fn two_latecomers_are_one_server(stage: &Stage) {
    let fleet = fleet(4);
    let late = fleet.server(3);
    late.pause().unwrap();
    let other = late.url().replace("127.0.0.1", "localhost");
    let locks = stage.build(support::builder(&fleet).nodes([other]));
    late.resume().unwrap();
    let names = [late.address(), late.address().replace("127.0.0.1", "localhost")];
    let said = || names.iter().map(|node| stage.said("node cannot be used", "node", node)).sum::<usize>();
    eventually("one of them is refused", || said() > 0);
    drop(block_on(locks.lock(stage.name("twice")).acquire()).unwrap());
    assert_eq!(said(), 1);
}

pub(super) fn duplicate_server_is_reported_once(stage: &Stage) {
    let fleet = fleet(3);
    let addresses: Vec<String> = fleet.iter().map(RedisServer::address).collect();
    let network = Network::start(&addresses, 1).unwrap();
    let reached_at = network.reached_at(0);
    let config = |address| {
        RedisConfig::from_url(&format!("redis://{address}")).unwrap().connect_timeout(CONNECT_TIMEOUT)
    };
    let builder = Locks::builder().restart_guard(false).node_timeout(support::NODE_TIMEOUT);
    let locks =
        stage.init(reached_at.iter().fold(builder, |builder, address| builder.redis(config(address))));
    network.proxy(0, 0).lead_to(&addresses[1]);
    network.proxy(0, 0).reset();
    let reports = || {
        reached_at
            .iter()
            .flat_map(|node| stage.events("node cannot be used", "node", node))
            .collect::<Vec<_>>()
    };
    let acquires =
        || block_on(locks.lock(stage.name("duplicate")).try_acquire()).is_ok_and(|guard| guard.is_some());
    eventually("it is reported", || acquires() && !reports().is_empty());
    (0..10).for_each(|_| eventually("the two other servers grant", acquires));
    let reports = reports();
    assert!(matches!(&reports[..], [one] if one.field("reason").contains("same server")), "{reports:?}");
}

pub(super) fn a_prefix_has_no_effect(stage: &Stage) {
    let fleet = fleet(1);
    let started = stage.build(support::builder(&fleet));
    let locks =
        stage.build(Locks::builder().restart_guard(false).node(started.nodes()[0].clone()).prefix("billing"));
    let _guard = block_on(locks.lock("invoice").acquire()).unwrap();
    assert_eq!(fleet.server(0).lock_keys().unwrap(), ["redlock:invoice"]);
    let reason = format!("{} keeps the key prefix that it was started with", fleet.server(0).address());
    stage.only("setting has no effect", "reason", &reason);
}

pub(super) fn cluster_is_unreachable(stage: &Stage) {
    let fleet = fleet(1);
    fleet.server(0).kill();
    let config = RedisConfig::cluster([fleet.server(0).address()]).unwrap();
    let node = config.address();
    let _locks = stage.build(Locks::builder().restart_guard(false).redis(config).start_without_quorum());
    eventually("it is said", || stage.said("slots of Cluster are not known", "node", &node) > 0);
}

/// One warning names all nodes without persistence.
pub(super) fn nodes_are_misconfigured(stage: &Stage) {
    let fleet = fleet(3);
    let _locks = stage.init(support::builder(&fleet));
    let nodes = fleet.iter().map(RedisServer::address).collect::<Vec<_>>().join(", ");
    let warned = stage.events("preflight warns", "nodes", &nodes);
    assert!(warned.iter().all(|line| !line.field("advice").is_empty()) && !warned.is_empty(), "{warned:?}");
    assert!(warned.iter().any(|line| line.field("code") == "restart-loses-locks"), "{warned:?}");

    // A prefix from the builder gets the same warning as one from a file.
    let _copied = stage.build(support::builder_with_prefix(&fleet, "redlock:"));
    assert_eq!(stage.said("preflight warns", "code", "suspicious-location"), 1);
}

pub(super) fn idle_client_reports_a_full_node(stage: &Stage) {
    let fleet = fleet(1);
    let (_locks, node) = (stage.build(support::builder(&fleet)), fleet.server(0).address());
    for (limit, event, faults) in [("1", "node refuses locks", 1.0), ("0", "node accepts locks again", 0.0)] {
        fleet.server(0).command(&["CONFIG", "SET", "maxmemory", limit]).unwrap();
        eventually(event, || {
            stage.recorder.value("redlock_node_faults", &[("reason", "read_only")]) == faults
        });
        stage.only(event, "node", &node);
    }
}

pub(super) fn eviction_at_run_time_is_reported_once(stage: &Stage) {
    const UNSAFE: &str = "node has become unsafe";
    let fleet = fleet(3);
    let locks = stage.init(support::builder(&fleet));
    let tolerant = Stage::new().init(support::builder(&fleet).allow_eviction(true));
    let [first, second, third] = [0, 1, 2].map(|index| fleet.server(index));
    let set = |server: &RedisServer, policy| {
        server.command(&["CONFIG", "SET", "maxmemory", "1gb"]).unwrap();
        server.command(&["CONFIG", "SET", "maxmemory-policy", policy]).unwrap();
    };
    let gauge =
        |server: &RedisServer| stage.recorder.value("redlock_node_unsafe", &[("node", &server.address())]);
    [first, second].into_iter().for_each(|server| set(server, "volatile-ttl"));
    // A node that is down makes the next check come sooner.
    third.kill();
    eventually("both count as unsafe", || [first, second].map(gauge) == [1.0, 1.0]);

    // Only the regular check has told the client.
    let error = block_on(locks.lock("job").try_acquire()).unwrap_err();
    assert!(format!("{error:#}").contains("volatile-ttl"), "{error:#}");
    drop(block_on(tolerant.lock("other").wait_at_most(support::LIMIT).acquire()).unwrap());

    set(second, "noeviction");
    stage.only("node is safe again", "node", &second.address());
    assert_eq!([first, second, third].map(gauge), [1.0, 0.0, 0.0]);
    let said = stage.only(UNSAFE, "node", &first.address());
    assert!(
        said.field("finding").contains("volatile-ttl") && said.field("advice").contains("noeviction"),
        "{said:?}"
    );
}
