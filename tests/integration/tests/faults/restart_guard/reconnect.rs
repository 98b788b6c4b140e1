//! Connections that end while the servers stay up.

use futures::executor::block_on;
use redlock_testkit::rivals::builder_of;
use redlock_testkit::support::LONG;

use super::start;

#[test]
#[ignore = "second tier: needs real time, because an attempt waits only 2 s for a connection"]
fn first_attempt_succeeds_after_all_connections_close() {
    let fleet = start(3);
    let locks = block_on(builder_of(fleet.urls(), LONG).init()).unwrap();
    for name in ["a", "b", "c"] {
        for server in fleet.iter() {
            server.command(&["CLIENT", "KILL", "USER", "locker"]).unwrap();
        }
        assert!(block_on(locks.lock(name).try_acquire()).unwrap().is_some());
    }
}
