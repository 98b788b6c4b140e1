//! The checks of a client at its start, and while it is idle.

use redlock_testkit::network::Direction;
use redlock_testkit::support::{LIMIT, LONG};

use super::*;

#[test]
fn new_client_is_checked_once_and_does_not_wait_for_a_silent_member() {
    let ensemble = start_unsynced(1);
    let network = gateways(&vec![ensemble.member(0).address(); 3]);
    network.proxy(0, 0).cut(Direction::Both);

    // No timeout ends a wait for the silent member before the test gives up.
    let builder = patient().nodes([url(&network.reached_at(0))]).ttl(100 * LONG).max_ttl(100 * LONG);
    let builder = builder.node_timeout(8 * LIMIT).connect_timeout(8 * LIMIT);
    let starting = std::thread::spawn(move || block_on(builder.build()).unwrap());
    eventually("the client starts", || starting.is_finished());
    let locks = starting.join().unwrap();

    // A grant from another incarnation would be discarded, and cause another check.
    let checked = locks.nodes()[0].incarnation();
    assert!(checked.is_some());
    let _guard = block_on(locks.lock("job").try_acquire()).unwrap();
    assert_eq!(locks.nodes()[0].incarnation(), checked);
}

#[test]
fn idle_client_notices_an_emptied_ensemble() {
    let [old, new] = start_with_equal_ids();
    let network = gateways(&old.addresses());

    // The restart guard has probes of its own, which this client must do without.
    let builder = patient().nodes([url(&network.reached_at(0))]).restart_guard(false);
    let locks = block_on(builder.max_ttl(LONG).build()).unwrap();
    block_on(block_on(locks.lock("job").acquire()).unwrap().release()).unwrap();
    assert_no_lease_is_left(&old);

    network.proxy(0, 0).lead_to(&new.member(0).address());
    network.proxy(0, 0).reset();

    // An examination reports the quarantine, but unlike other requests it cannot begin one.
    let has_quarantine = || {
        let examined = block_on(Arc::clone(&locks.nodes()[0]).examine());
        format!("{examined:?}").contains("quarantine: Some")
    };
    eventually("the quarantine begins", has_quarantine);
}
