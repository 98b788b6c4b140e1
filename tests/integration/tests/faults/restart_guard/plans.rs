//! Each number of a node set has one list, whatever operators type.

use std::pin::pin;
use std::time::Instant;

use futures::FutureExt;
use futures::executor::block_on;
use redlock::testing::servers::RedisFleet;
use redlock::{NodeChange, NodeSetChange, NodeSetError, Progress};
use redlock_testkit::rivals::builder_of;
use redlock_testkit::support::eventually;

use super::roster::{ROSTER, roster, urls};
use super::{MAX_TTL, start};

/// Five servers, of which the first `members` are node set 0.
fn fleet_of(members: usize) -> RedisFleet {
    let fleet = start(5);
    block_on(builder_of(fleet.urls()[..members].to_vec(), MAX_TTL).init()).unwrap();
    fleet
}

fn change(fleet: &RedisFleet, list: &[usize], number: u64, change: NodeChange) -> NodeSetChange {
    block_on(builder_of(urls(fleet, list), MAX_TTL).node_set(number).change_nodes(change)).unwrap()
}

fn add(fleet: &RedisFleet, node: usize) -> NodeChange {
    NodeChange::Add(fleet.server(node).url())
}

fn remove(fleet: &RedisFleet, node: usize) -> NodeChange {
    NodeChange::Remove(fleet.server(node).url())
}

/// Leaves the plan of an interrupted removal of node 2 on one node.
fn leave_plan(fleet: &RedisFleet, node: usize) {
    let (server, [first, second]) = (fleet.server(node), [0, 1].map(|node| fleet.server(node).address()));
    server.command(&["SET", ROSTER, &format!("{}\nplan 1 2 {first} {second}", roster(server))]).unwrap();
}

#[test]
fn other_plan_blocks_until_abandoned() {
    let fleet = fleet_of(3);
    leave_plan(&fleet, 1);
    let addition = change(&fleet, &[0, 1, 2], 0, add(&fleet, 3));
    let refused = block_on(addition.open()).unwrap_err();
    assert!(
        matches!(&refused, NodeSetError::OtherPlan { number: 1, nodes } if nodes.len() == 2),
        "{refused}"
    );
    assert!(block_on(addition.abandon()).unwrap());
    assert!(!block_on(addition.abandon()).unwrap());
    block_on(addition.open()).unwrap();
    assert!(matches!(block_on(addition.abandon()), Err(NodeSetError::AlreadyOpen { number: 1 })));
}

#[test]
fn abandon_needs_every_old_node() {
    let fleet = fleet_of(3);
    leave_plan(&fleet, 0);
    fleet.server(2).kill();
    let removal = change(&fleet, &[0, 1, 2], 0, remove(&fleet, 2));
    assert!(matches!(block_on(removal.abandon()), Err(NodeSetError::TooFew { needed: 3, found: 2, .. })));
    assert!(block_on(removal.without(&fleet.server(2).address()).unwrap().abandon()).unwrap());
}

#[test]
fn second_name_of_a_member_is_refused() {
    let fleet = fleet_of(3);
    let alias = fleet.server(1).url().replace("127.0.0.1", "localhost");
    let refused = block_on(change(&fleet, &[0, 1, 2], 0, NodeChange::Add(alias)).open()).unwrap_err();
    assert!(matches!(refused, NodeSetError::SameServer { .. }), "{refused}");
}

#[test]
fn wrong_node_is_no_finished_change() {
    let fleet = fleet_of(3);
    let removal = change(&fleet, &[0, 1, 2], 0, remove(&fleet, 2));
    block_on(removal.open()).unwrap();
    block_on(removal.finish()).unwrap();
    let progress = |what| block_on(change(&fleet, &[0, 1], 1, what).progress());
    assert_eq!(progress(remove(&fleet, 2)).unwrap(), Progress::Done);
    assert!(matches!(progress(remove(&fleet, 4)), Err(NodeSetError::NotIn { .. })));
    assert!(matches!(progress(add(&fleet, 1)), Err(NodeSetError::AlreadyIn { .. })));
    // A stored fleet may have no roster.
    fleet.iter().for_each(|server| drop(server.command(&["DEL", ROSTER]).unwrap()));
    assert!(matches!(progress(remove(&fleet, 4)), Err(NodeSetError::NotIn { .. })));
}

/// Whether the last node of this list is reported as no member.
fn excludes_last(fleet: &RedisFleet, list: &[usize], number: u64) -> bool {
    let view = block_on(builder_of(urls(fleet, list), MAX_TTL).node_set(number).view(&[])).unwrap();
    let last = fleet.server(list[list.len() - 1]).address();
    view.readiness.obstacles.iter().any(|one| *one.node == last && one.to_string().contains("not a member"))
}

#[test]
fn removed_server_has_no_vote_in_the_new_set() {
    let fleet = fleet_of(2);
    let removal = change(&fleet, &[0, 1], 0, remove(&fleet, 1));
    block_on(removal.open()).unwrap();
    block_on(removal.finish()).unwrap();
    let refused = block_on(builder_of(urls(&fleet, &[1]), MAX_TTL).node_set(1).build()).unwrap_err();
    let members = format!("addresses of node set 1: {}", fleet.server(0).address());
    assert!(refused.to_string().contains(&members), "{refused}");
    let laundering = change(&fleet, &[1], 1, add(&fleet, 2));
    assert!(matches!(block_on(laundering.open()), Err(NodeSetError::OtherList { number: 1, .. })));
    // It can be added again.
    block_on(change(&fleet, &[0], 1, add(&fleet, 1)).open()).unwrap();
    assert!(!excludes_last(&fleet, &[0, 1], 2));
}

#[test]
fn added_server_has_no_vote_in_the_old_set() {
    let fleet = fleet_of(3);
    block_on(change(&fleet, &[0, 1, 2], 0, add(&fleet, 3)).open()).unwrap();
    let new = block_on(builder_of(urls(&fleet, &[0, 1, 2, 3]), MAX_TTL).node_set(1).build()).unwrap();
    eventually("the added node is admitted", || super::is_admitted(&new, 3));
    assert!(excludes_last(&fleet, &[0, 1, 3], 0));
}

#[test]
fn empty_server_stands_in_for_a_dead_one() {
    let fleet = fleet_of(3);
    let removal = change(&fleet, &[0, 1, 2], 0, remove(&fleet, 2));
    block_on(removal.open()).unwrap();
    fleet.server(1).kill();
    let refused = block_on(removal.open()).unwrap_err().to_string();
    assert!(refused.contains("empty server at its address"), "{refused}");
    fleet.server(1).restart().unwrap();
    eventually("the change is opened again", || block_on(removal.open()).is_ok());
    block_on(removal.finish()).unwrap();
}

#[test]
#[ignore = "second tier: needs real time"]
fn paused_operator_still_ends_a_quarantine() {
    let fleet = fleet_of(3);
    fleet.server(1).restart().unwrap();
    let removal = change(&fleet, &[0, 1, 2], 0, remove(&fleet, 2));
    block_on(removal.open()).unwrap();
    let (mut finish, started) = (pin!(removal.finish()), Instant::now());
    while started.elapsed() < MAX_TTL / 2 {
        assert!(finish.as_mut().now_or_never().is_none());
        std::thread::sleep(MAX_TTL / 1000);
    }
    std::thread::sleep(MAX_TTL * 2);
    block_on(finish).unwrap();
}
