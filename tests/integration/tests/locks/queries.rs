//! Queries beside changes of the node set, quarantines and wrong clocks. They never say "nobody" of
//! a held lock.

use std::time::Duration;

use futures::executor::block_on;
use redlock::testing::servers::{ClockStep, RedisFleet, RedisServer};
use redlock::{
    Inspector, LockGuard, LockState, LockView, LocksBuilder, LostReason, NodeChange, NodeSetChange,
    Occupancy, RevokeError,
};
use redlock_testkit::clock_shim;
use redlock_testkit::network::Network;
use redlock_testkit::support::{LIMIT, SHORT_TTL, eventually, patient};

/// Short, because a change of the node set takes as long.
const TTL: Duration = SHORT_TTL;

fn client(urls: impl IntoIterator<Item = String>) -> LocksBuilder {
    patient().nodes(urls).ttl(TTL).max_ttl(TTL)
}

/// A client that has these servers as the node set with this number.
fn of_set(fleet: &RedisFleet, nodes: &[usize], number: u64) -> LocksBuilder {
    client(nodes.iter().map(|&node| fleet.server(node).admin_url())).node_set(number)
}

fn open(builder: LocksBuilder, change: NodeChange) -> NodeSetChange {
    let change = block_on(builder.change_nodes(change)).unwrap();
    block_on(change.open()).unwrap();
    change
}

/// Holds `job` on all nodes except one, which the holder cannot reach.
fn hold_without(fleet: &RedisFleet, nodes: &[usize], number: u64, unreachable: usize) -> LockGuard {
    let url = |&node: &usize| match node == unreachable {
        true => format!("redis://nobody:wrong@{}", fleet.server(node).address()),
        false => fleet.server(node).admin_url(),
    };
    let locks = block_on(client(nodes.iter().map(url)).node_set(number).build()).unwrap();
    block_on(locks.lock("job").wait_at_most(LIMIT).acquire()).unwrap()
}

#[track_caller]
fn assert_unknown(view: &LockView, why: &str) {
    assert_eq!(view.occupancy(), Occupancy::Unknown);
    assert!(view.doubts().iter().any(|error| error.detail.contains(why)), "{:?}", view.doubts());
}

/// Checks every query for `job`, with an inspector and with a view.
#[track_caller]
fn assert_all_unknown(builder: &LocksBuilder, inspector: &Inspector, why: &str) {
    assert_unknown(&block_on(inspector.look("job")).unwrap(), why);
    assert_unknown(&block_on(builder.view(&["job".parse().unwrap()])).unwrap().locks[0], why);
    let errors = [
        block_on(inspector.list()).unwrap_err().to_string(),
        block_on(inspector.leader("job")).unwrap_err().to_string(),
    ];
    assert!(errors.iter().all(|error| error.contains(why)), "{errors:?}");
}

#[test]
fn old_list_allows_for_a_holder_on_the_added_node() {
    let fleet = RedisFleet::start(3).unwrap();
    let old = of_set(&fleet, &[0, 1], 0);
    let locks = block_on(old.clone().init()).unwrap();
    let inspector = block_on(old.inspector()).unwrap();
    open(old.clone(), NodeChange::Add(fleet.server(2).admin_url()));
    let new = block_on(of_set(&fleet, &[0, 1, 2], 1).build()).unwrap();
    eventually("the added node is admitted", || block_on(new.readiness()).granting() == 3);
    let guard = hold_without(&fleet, &[0, 1, 2], 1, 0);
    assert_all_unknown(&old, &inspector, "change of the node set");
    assert_eq!(block_on(inspector.look("other")).unwrap().occupancy(), Occupancy::Vacant);

    let error = block_on(locks.revoke("job")).unwrap_err();
    assert!(error.to_string().contains("try again with the other list") && guard.is_valid(), "{error}");
    assert!(block_on(new.revoke("job")).unwrap().is_some());
    assert_eq!(guard.state(), LockState::Lost(LostReason::Revoked));
    drop(guard);
    eventually("no lock is listed", || block_on(inspector.list()).is_ok_and(|found| found.is_empty()));
}

#[test]
fn new_list_allows_for_a_holder_on_the_removed_node() {
    let fleet = RedisFleet::start(3).unwrap();
    let (old, new) = (of_set(&fleet, &[0, 1, 2], 0), of_set(&fleet, &[0, 1], 1));
    drop(block_on(old.clone().init()).unwrap());
    open(old, NodeChange::Remove(fleet.server(2).admin_url()));
    let _guard = hold_without(&fleet, &[0, 1, 2], 0, 0);
    assert_all_unknown(&new, &block_on(new.inspector()).unwrap(), "change of the node set");
}

#[test]
fn node_that_missed_a_change_rules_out_no_holder() {
    let fleet = RedisFleet::start(2).unwrap();
    let old = of_set(&fleet, &[0, 1], 0);
    drop(block_on(old.clone().init()).unwrap());
    // A removed node keeps its marker while the change is open.
    open(old, NodeChange::Remove(fleet.server(0).admin_url()));
    let _guard = hold_without(&fleet, &[1], 1, 0);
    let urls = [fleet.server(0).admin_url(), format!("redis://nobody:wrong@{}", fleet.server(1).address())];
    let view = block_on(client(urls).view(&["job".parse().unwrap()])).unwrap();
    assert_eq!(view.locks[0].occupancy(), Occupancy::Unknown);
}

#[test]
fn nodes_of_a_later_set_prove_nothing() {
    let fleet = RedisFleet::start(4).unwrap();
    let old = of_set(&fleet, &[0, 1, 2], 0);
    let locks = block_on(old.clone().init()).unwrap();
    let [for_locks, for_period, for_periods] = [(); 3].map(|()| block_on(old.inspector()).unwrap());
    block_on(open(old.clone(), NodeChange::Add(fleet.server(3).admin_url())).finish()).unwrap();
    let why = "which has been replaced";
    assert_all_unknown(&old, &for_locks, why);
    let revocation = block_on(locks.revoke("job")).unwrap_err();
    assert!(matches!(revocation, RevokeError::TooFewNodes { .. }), "{revocation}");
    let errors = [
        revocation.to_string(),
        block_on(for_period.period("job")).unwrap_err().to_string(),
        block_on(for_periods.periods()).unwrap_err().to_string(),
    ];
    assert!(errors.iter().all(|error| error.contains(why)), "{errors:?}");
    let new = block_on(of_set(&fleet, &[0, 1, 2, 3], 1).inspector()).unwrap();
    assert_eq!(block_on(new.look("job")).unwrap().occupancy(), Occupancy::Vacant);
}

#[test]
fn nodes_of_another_fleet_or_max_ttl_prove_nothing() {
    let [ours, theirs] = [(); 2].map(|()| RedisFleet::start(3).unwrap());
    for fleet in [&ours, &theirs] {
        drop(block_on(client(fleet.admin_urls()).init()).unwrap());
    }
    let look =
        |builder: LocksBuilder| block_on(builder.view(&["job".parse().unwrap()])).unwrap().locks.remove(0);
    assert_unknown(&look(client(ours.admin_urls()).max_ttl(TTL * 2)), "maxExpiration");
    ours.server(2).kill();
    let mixed = [theirs.server(0), ours.server(1), ours.server(2)].map(RedisServer::admin_url);
    assert_unknown(&look(client(mixed)), "a different set of nodes");
}

#[test]
fn clock_that_jumped_forward_rules_out_no_holder() {
    let fleet = RedisFleet::start_with(3, &RedisServer::options().clock_shim(clock_shim())).unwrap();
    let builder = client(fleet.admin_urls()).ttl(LIMIT).max_ttl(LIMIT);
    drop(block_on(builder.clone().init()).unwrap());
    // No client runs, so no monitor starts a quarantine.
    for node in [0, 1] {
        fleet.server(node).command(&["SET", "redlock:job", "owner", "EX", "300"]).unwrap();
    }
    fleet.server(0).step_clock(ClockStep::Forward(Duration::from_secs(600))).unwrap();
    let view = block_on(builder.view(&["job".parse().unwrap()])).unwrap();
    assert_unknown(&view.locks[0], "may have expired locks");
}

#[test]
fn inspector_writes_no_marker() {
    let fleet = RedisFleet::start(3).unwrap();
    let inspector = block_on(client(fleet.admin_urls()).inspector()).unwrap();
    // The repeated queries of this call take longer than the first pass of a monitor.
    block_on(inspector.leader("job")).unwrap_err();
    block_on(inspector.list()).unwrap_err();
    block_on(inspector.periods()).unwrap();
    assert!(fleet.all_keys().unwrap().iter().all(Vec::is_empty));
}

#[test]
fn reader_is_revoked_while_a_node_is_in_quarantine() {
    let fleet = RedisFleet::start(3).unwrap();
    let lasting = |builder: LocksBuilder| builder.max_ttl(LIMIT * 2);
    let holder = block_on(lasting(client(fleet.admin_urls())).init()).unwrap();
    let network = Network::start(&fleet.iter().map(RedisServer::address).collect::<Vec<_>>(), 1).unwrap();
    let guard = block_on(holder.lock("job").shared().acquire()).unwrap();
    fleet.server(0).restart().unwrap();
    eventually("the reader is restored", || {
        block_on(guard.extend()).is_ok() && fleet.lock_keys().unwrap().iter().all(|keys| keys.len() == 1)
    });
    let urls = network.reached_at(0).into_iter().map(|address| format!("redis://{address}"));
    let revoker = block_on(lasting(client(urls)).build()).unwrap();
    eventually("all nodes are connected", || block_on(revoker.preflight()).readiness().granting() == 2);
    // The node in quarantine and one other confirm the reader before the third has replied.
    network.proxy(0, 2).delay(Some(Duration::from_millis(50)..Duration::from_millis(51)), 0);
    assert_eq!(block_on(revoker.revoke("job")).unwrap().unwrap().readers, 1);
    assert_eq!(guard.state(), LockState::Lost(LostReason::Revoked));
}
