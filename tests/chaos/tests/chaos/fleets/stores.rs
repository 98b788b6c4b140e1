//! Locks and actions on memcached, etcd, ZooKeeper and a directory.

use std::path::Path;

use futures::executor::block_on;
use redlock::Locks;
use redlock::config::Config;
use redlock_chaos::fault::{FaultKind, check, possible};
use redlock_chaos::fleet::{Action, Fleet, FleetError, Servers, open};
use redlock_testkit::support::{LIMIT, eventually};

use super::client::{PATIENT, connects};

fn locks(fleet: &dyn Fleet) -> Locks {
    // Files have no connections.
    let settings = if fleet.kind() == "file" { "nodeTimeout = \"10s\"\n" } else { PATIENT };
    let text = fleet.config(&fleet.addresses()) + settings;
    let config = Config::from_toml_str(&text, Path::new("redlock.toml")).unwrap();
    block_on(config.into_builder().unwrap().init()).unwrap()
}

/// The keys of locks on all nodes.
fn keys(fleet: &dyn Fleet) -> Vec<String> {
    (0..fleet.addresses().len()).flat_map(|node| fleet.lock_keys(node, "redlock").unwrap()).collect()
}

/// Checks that a held lock has `copies` keys, and a released lock has none.
fn locks_and_leaves_nothing(fleet: &dyn Fleet, copies: usize) {
    let locks = locks(fleet);
    let guard = block_on(locks.lock("a").wait_at_most(LIMIT).acquire()).unwrap();
    eventually("the lock is where it has to be", || keys(fleet).len() == copies);
    assert!(keys(fleet).iter().all(|key| key.contains('a')), "{:?}", keys(fleet));
    block_on(guard.release()).unwrap();
    block_on(locks.shutdown(LIMIT));
    assert_eq!(keys(fleet), [""; 0]);
}

fn refuses(fleet: &dyn Fleet, action: Action) {
    assert!(!fleet.can(action));
    let error = fleet.act(0, action).unwrap_err();
    assert!(matches!(error, FleetError::Unsupported { .. }), "{error}");
}

#[test]
fn memcached_loses_its_data() {
    let fleet = open("memcached", 3).unwrap();
    assert_eq!(fleet.servers(), Servers::Nodes);
    locks_and_leaves_nothing(&*fleet, 3);

    let locks = locks(&*fleet);
    let guard = block_on(locks.lock("a").wait_at_most(LIMIT).acquire()).unwrap();
    eventually("every node has the lock", || keys(&*fleet).len() == 3);
    drop(locks);

    fleet.act(0, Action::Flush).unwrap();
    fleet.act(1, Action::Kill).unwrap();
    assert!(!connects(&fleet.addresses()[1]));
    assert!(fleet.act(0, Action::StartEmpty).is_err(), "it runs");
    fleet.act(1, Action::Start).unwrap();

    fleet.act(2, Action::Pause).unwrap();
    assert!(connects(&fleet.addresses()[2]));
    fleet.act(2, Action::Resume).unwrap();
    assert!(
        fleet.lock_keys(2, "redlock").unwrap().len() == 1 && fleet.lock_keys(2, "red").unwrap().is_empty()
    );

    drop(guard);
    refuses(&*fleet, Action::Promote);
    let addresses = fleet.addresses();
    drop(fleet);
    assert!(!addresses.iter().any(|address| connects(address)));
}

/// Checks that the ensemble keeps its data when a majority fails and returns.
fn assert_keeps_data(fleet: &dyn Fleet) {
    assert_eq!(fleet.servers(), Servers::Members);
    locks_and_leaves_nothing(fleet, 1);
    let leader = fleet.leader().unwrap();
    let next = (leader + 1) % 3;
    fleet.act(leader, Action::Kill).unwrap();
    fleet.act(next, Action::Kill).unwrap();
    assert!(!connects(&fleet.addresses()[leader]));
    // One member of three cannot become ready, so its start must not wait for that.
    fleet.act(leader, Action::Start).unwrap();
    fleet.act(next, Action::Start).unwrap();
    fleet.act(next, Action::Pause).unwrap();
    assert!(fleet.leader().is_ok());
    fleet.act(next, Action::Resume).unwrap();
    locks_and_leaves_nothing(fleet, 1);
    refuses(fleet, Action::Flush);
}

#[test]
#[ignore = "second tier: needs real time"]
fn etcd_members_restart_with_their_data() {
    assert_keeps_data(&*open("etcd", 3).unwrap());
}

/// The actions on members are shared with etcd, whose test covers them.
#[test]
#[ignore = "second tier: needs much CPU time"]
fn zookeeper_lists_only_lock_znodes() {
    let fleet = open("zookeeper", 1).unwrap();
    assert_eq!((fleet.servers(), fleet.leader().unwrap()), (Servers::Members, 0));
    locks_and_leaves_nothing(&*fleet, 1);
    refuses(&*fleet, Action::Flush);
}

#[test]
fn directory_supports_only_client_faults() {
    let fleet = open("file", 1).unwrap();
    locks_and_leaves_nothing(&*fleet, 1);
    assert_eq!(possible(&*fleet), [FaultKind::ClientKill, FaultKind::ClientPause, FaultKind::ClientStop]);
    let error = check(&*fleet, &[FaultKind::Partition]).unwrap_err();
    assert!(error.contains("`file`") && error.contains("client-kill"), "{error}");
    refuses(&*fleet, Action::Kill);
    let directory = fleet.addresses().remove(0);
    drop(fleet);
    assert!(!Path::new(&directory).exists());
}
