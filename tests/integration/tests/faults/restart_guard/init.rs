//! New fleets, and what clients must agree on.

use std::time::{Duration, Instant};

use futures::executor::block_on;
use redlock::node::NodeErrorKind;
use redlock::{AcquireError, BuildError, LocksBuilder};
use redlock_testkit::rivals::builder_of;
use redlock_testkit::support::{LIMIT, LONG, SHORT_TTL, eventually};

use super::{marker, start};

#[test]
fn new_fleet_waits_only_once() {
    let fleet = start(3);
    let builder = || builder_of(fleet.urls(), SHORT_TTL);
    let started = Instant::now();
    let locks = block_on(builder().build()).unwrap();
    // A quarantine has no countdown until the client has written the node's marker, in the
    // background.
    eventually("each node has a marker", || (0..3).all(|node| marker(&locks, node).is_some()));

    let refused = block_on(locks.lock("a").try_acquire()).unwrap_err();
    assert!(matches!(refused, AcquireError::Unavailable { .. }), "{refused}");
    // The nodes are listed separately if their remaining times round to different seconds.
    assert!(refused.to_string().contains(" in quarantine for another "), "{refused}");
    assert!(refused.to_string().contains("`redlock wait` returns when the quarantine is over"), "{refused}");

    let guard = block_on(locks.lock("a").acquire()).unwrap();
    assert!(started.elapsed() >= SHORT_TTL, "{:?}", started.elapsed());
    let _ = block_on(guard.release());
    let other = block_on(builder().build()).unwrap();
    assert!(block_on(other.lock("b").try_acquire()).unwrap().is_some());
}

#[test]
fn init_needs_every_node_and_skips_the_wait() {
    let fleet = start(3);
    // No test would outlive such a quarantine.
    let builder = || builder_of(fleet.urls(), LONG);
    fleet.server(1).kill();
    let refused = block_on(builder().init()).unwrap_err();
    let BuildError::InitIncomplete { nodes } = &refused else { panic!("{refused}") };
    assert_eq!(nodes.len(), 1);
    assert!(refused.to_string().contains(&fleet.server(1).address()), "{refused}");
    fleet.server(1).restart().unwrap();
    let locks = block_on(builder().init()).unwrap();
    assert!(block_on(locks.lock("a").try_acquire()).unwrap().is_some());
}

/// Why nodes do not serve a client with these settings, and the addresses of those nodes.
#[track_caller]
fn refused(builder: LocksBuilder) -> (String, Vec<String>) {
    let refused = block_on(builder.build()).unwrap_err();
    let BuildError::Misconfigured { nodes } = &refused else { panic!("{refused}") };
    assert!(nodes.iter().all(|error| error.kind == NodeErrorKind::Foreign), "{refused}");
    (refused.to_string(), nodes.iter().map(|error| error.node.to_string()).collect())
}

#[test]
fn client_with_other_settings_is_refused_harmlessly() {
    let (fleet, strangers) = (start(3), start(3));
    // A start waits only for a quorum, and each node must be heard here.
    let client = |urls| builder_of(urls, LIMIT).quorum(3);
    let [locks, _theirs] = [&fleet, &strangers].map(|fleet| block_on(client(fleet.urls()).init()).unwrap());
    let addresses = |fleet: &redlock::testing::servers::RedisFleet| -> Vec<String> {
        fleet.iter().map(|server| server.address()).collect()
    };

    let (text, nodes) = refused(client(fleet.urls()).max_ttl(Duration::from_secs(45)));
    assert_eq!(nodes, addresses(&fleet));
    assert!(text.contains("maxExpiration = 30s, but this one uses 45s"), "{text}");
    assert!(nodes.iter().all(|node| text.contains(node)), "{text}");
    let way_out = text.matches("`redlock init --max-ttl=45s`").count();
    assert_eq!(way_out, 1, "once for all nodes: {text}");

    let (text, _) = refused(builder_of(fleet.urls()[..1].to_vec(), LIMIT));
    assert!(text.contains("a set of 3 nodes with a quorum of 3"), "{text}");

    let mixed = [&fleet.urls()[..2], &strangers.urls()[..1]].concat();
    let (text, nodes) = refused(client(mixed));
    assert_eq!(nodes, addresses(&strangers)[..1]);
    assert!(text.contains("a different set of nodes"), "{text}");

    assert!(block_on(locks.lock("a").try_acquire()).unwrap().is_some());
}
