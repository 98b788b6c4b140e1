//! `LocksBuilder::init` beside holders, periods and other calls of it.

use std::thread;

use redlock::blocking::Locks;
use redlock::testing::servers::RedisFleet;
use redlock::{AcquireError, BuildError, LocksBuilder};
use redlock_testkit::support::{LIMIT, LONG, eventually, patient, servers_with};

use crate::every_store::Store;

/// The default user of a test server cannot list keys.
fn builder(fleet: &RedisFleet) -> LocksBuilder {
    patient().nodes(fleet.admin_urls()).wait_at_most(LIMIT)
}

/// Ends the client, and leaves its lock on the nodes.
fn abandon_lock(locks: Locks) {
    locks.lock("schema").hold_at_least(LIMIT).acquire().unwrap().finish();
}

/// Returns the builder that the error offers.
#[track_caller]
fn assert_refused(builder: LocksBuilder) -> LocksBuilder {
    let error = builder.init_blocking().unwrap_err();
    assert!(error.to_string().contains("the lock schema is held"), "{error}");

    let BuildError::LocksHeld { forced, .. } = error else { panic!("{error}") };
    *forced
}

#[test]
fn lock_on_one_node_keeps_the_others_in_quarantine() {
    let fleet = RedisFleet::start(3).unwrap();
    abandon_lock(builder(&fleet).init_blocking().unwrap());
    eventually("all nodes have the lock", || servers_with(&fleet, "redlock:schema") == 3);
    fleet.iter().take(2).for_each(|server| server.restart().unwrap());

    let forced = assert_refused(builder(&fleet));

    let advised = builder(&fleet).build_blocking().unwrap();
    assert!(!matches!(advised.lock("schema").try_acquire(), Ok(Some(_))));
    assert!(forced.init_blocking().unwrap().lock("schema").try_acquire().unwrap().is_some());
}

#[test]
fn held_lock_stops_only_a_change_of_the_settings() {
    let fleet = RedisFleet::start(1).unwrap();
    abandon_lock(builder(&fleet).init_blocking().unwrap());

    builder(&fleet).init_blocking().unwrap();
    drop(assert_refused(builder(&fleet).max_ttl(LONG)));
}

#[test]
fn period_survives_an_init_after_each_restart() {
    let fleet = RedisFleet::start(3).unwrap();
    let start = || {
        let locks = builder(&fleet).init_blocking().unwrap();
        locks.lock("nightly").once_per(LONG).acquire().map(|guard| guard.finish())
    };
    start().unwrap();

    for server in &fleet {
        server.restart().unwrap();
        builder(&fleet).init_blocking().unwrap();
    }
    assert!(matches!(start(), Err(AcquireError::NotDue(_))));
}

/// Each thread holds its lock until all have started.
fn assert_parallel_tests_succeed(builder: &LocksBuilder) {
    let test =
        |name: usize| builder.clone().init_blocking().unwrap().lock(name.to_string()).acquire().unwrap();

    thread::scope(|scope| {
        let tests: Vec<_> = (0..8).map(|name| scope.spawn(move || test(name))).collect();
        let guards: Vec<_> = tests.into_iter().map(|test| test.join().unwrap()).collect();
        assert!(guards.iter().all(|guard| guard.is_valid()));
    });
}

#[test]
fn parallel_tests_share_new_servers() {
    for count in [1, 3] {
        assert_parallel_tests_succeed(&builder(&RedisFleet::start(count).unwrap()));
    }
}

on_stores! {
    #[ignore = "second tier: needs much CPU time"]
    parallel_tests_share_a_new_ensemble: [etcd, zookeeper],
}

fn parallel_tests_share_a_new_ensemble(store: Store) {
    let ensemble = store.start();
    ensemble.servers.flush().unwrap();
    assert_parallel_tests_succeed(&store.add_node(patient(), &ensemble.address).wait_at_most(LIMIT));
}
