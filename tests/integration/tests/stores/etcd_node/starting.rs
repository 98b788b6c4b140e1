//! The start of a new client.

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
