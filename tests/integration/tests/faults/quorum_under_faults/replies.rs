//! A silent majority is reported, and nodes vote again after their return.

use futures::executor::block_on;
use futures::future::join;
use redlock::testing::servers::RedisFleet;
use redlock::{AcquireError, ExtendError, Locks, NodeVote, ReleaseError};
use redlock_testkit::support::{
    LIMIT, NODE_TIMEOUT, assert_no_key_is_left, connect, eventually, is_disconnected, servers_with,
};

use crate::quorum_under_faults::{Failure, first};

#[test]
fn silent_majority_is_named_without_a_hang() {
    for failure in Failure::ALL {
        let fleet = RedisFleet::start(5).unwrap();
        let locks = connect(&fleet);
        let guard = block_on(locks.lock("held").acquire()).unwrap();
        let silent = first(&fleet, 3);
        failure.strike(&silent);

        let valid_until = guard.valid_until();
        let lock = locks.lock("a").wait_at_most(NODE_TIMEOUT);
        let (acquired, extended) = block_on(join(lock.acquire(), guard.extend()));

        let error = acquired.unwrap_err();
        let text = error.to_string();
        let AcquireError::Unavailable { nodes, .. } = error else { panic!("{error}") };
        assert!(text.contains("3 of 5 nodes are needed, "), "{text}");
        for (index, (server, report)) in fleet.iter().zip(&nodes).enumerate() {
            assert_eq!(*report.node, *server.address());
            assert_eq!(text.contains(&server.address()), index < 3, "{text}");
        }
        for report in &nodes[..3] {
            let NodeVote::Failed(error) = &report.vote else { panic!("{report}") };
            // The verb is in the singular if the other nodes have only closed their connections so
            // far.
            let is_refused = error.detail.ends_with("connection refused");
            let why = if is_refused { " refuse" } else { &error.detail };
            assert!(text.contains(why) && !error.detail.is_empty(), "{text}");
        }

        let error = extended.unwrap_err();
        assert!(matches!(error, ExtendError::Failed { .. }), "{error}");
        assert_eq!(guard.valid_until(), valid_until, "a failed extension changes nothing");
        assert!(guard.is_valid());
        let error = block_on(guard.release()).unwrap_err();
        let ReleaseError::Unconfirmed { nodes, .. } = &error else { panic!("{error}") };
        assert_eq!(nodes.len(), 5);

        failure.assert_lasts(&silent);
        failure.heal(&silent);
        assert_no_key_is_left(&fleet);
    }
}

#[test]
#[ignore = "second tier: needs much CPU time"]
fn nodes_that_come_back_vote_again() {
    let use_once = |locks: &Locks| drop(block_on(locks.lock("a").acquire()).unwrap());
    // A connection to a silent server is given up after a while.
    let until_given_up = |locks: &Locks| {
        eventually("the nodes are known to be unreachable", || {
            use_once(locks);
            locks.nodes().iter().take(2).all(is_disconnected)
        });
    };

    for (failure, meanwhile) in [
        (Failure::Killed, &use_once as &dyn Fn(&Locks)),
        (Failure::Hung, &use_once),
        (Failure::Hung, &until_given_up),
    ] {
        let fleet = RedisFleet::start(5).unwrap();
        let locks = connect(&fleet);
        let back = first(&fleet, 2);

        failure.strike(&back);
        meanwhile(&locks);
        failure.heal(&back);

        // The quorum now needs the returned nodes.
        let others: Vec<_> = fleet.iter().skip(3).collect();
        failure.strike(&others);
        let guard = block_on(locks.lock("b").wait_at_most(LIMIT).acquire()).unwrap();
        assert_eq!(servers_with(&fleet, "redlock:b"), 3);
        block_on(guard.release()).unwrap();

        failure.heal(&others);
        assert_no_key_is_left(&fleet);
    }
}
