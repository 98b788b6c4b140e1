//! What a holder is told when the nodes no longer have its keys: at the next look at them, long before the validity ends.

use std::time::Duration;

use futures::FutureExt;
use futures::executor::block_on;
use redlock::testing::servers::{RedisFleet, RedisServer};
use redlock::{ExtendError, LockState, LostReason, ReleaseError};
use redlock_testkit::support::{assert_no_key_is_left, connect, eventually, servers_with};

const KEY: &str = "redlock:a";

/// How somebody else damages a lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Damage {
    Deleted,
    Overwritten,
    /// The key is made to expire at once.
    Expired,
}
use Damage::{Deleted, Expired, Overwritten};

impl Damage {
    fn strike(self, server: &RedisServer) {
        let reply = match self {
            Deleted => server.command(&["DEL", KEY]),
            Overwritten => server.command(&["SET", KEY, "theirs", "PX", "600000"]),
            Expired => server.command(&["PEXPIRE", KEY, "0"]),
        };
        let _ = reply.unwrap();
    }
}

#[test]
fn a_lock_that_a_majority_does_not_have_is_lost_and_one_that_a_minority_lacks_is_not() {
    for (damages, lost) in [
        (&[Overwritten; 3][..], Some(LostReason::Superseded)),
        (&[Deleted; 5], Some(LostReason::Missing)),
        (&[Expired; 5], Some(LostReason::Missing)),
        // No majority names another owner.
        (&[Overwritten, Overwritten, Deleted, Deleted, Deleted], Some(LostReason::Missing)),
        (&[Overwritten; 2], None),
        (&[Deleted; 2], None),
        (&[Deleted, Overwritten], None),
    ] {
        let fleet = RedisFleet::start(5).unwrap();
        let guard = block_on(connect(&fleet).lock("a").acquire()).unwrap();
        eventually("all five servers have the key", || servers_with(&fleet, KEY) == 5);
        damages.iter().zip(&fleet).for_each(|(damage, server)| damage.strike(server));
        assert_eq!(guard.state(), LockState::Held, "nobody has looked at the nodes since");
        let extended = block_on(guard.extend());
        if let Some(expected) = lost {
            let is_lost = |error| matches!(error, ExtendError::Lost(reason) if reason == expected);
            assert!(is_lost(extended.unwrap_err()), "{damages:?}");
            assert!(is_lost(block_on(guard.extend()).unwrap_err()), "what is lost stays lost");
            assert!(!guard.is_valid() && guard.remaining().is_zero());
            assert_eq!(guard.state(), LockState::Lost(expected));
            assert_eq!(guard.lost().now_or_never(), Some(Some(expected)));
            assert_eq!(guard.at_risk(Duration::ZERO).now_or_never(), Some(()));
            let error = block_on(guard.release()).unwrap_err();
            let ReleaseError::NotHeld { reason, .. } = &error else { panic!("{error}") };
            assert_eq!(*reason, lost);
        } else {
            extended.unwrap();
            assert_eq!(guard.state(), LockState::Held, "{damages:?}");
            assert_eq!(guard.lost().now_or_never(), None);
            block_on(guard.release()).unwrap();
        }
        let theirs = damages.iter().filter(|damage| **damage == Overwritten).count();
        eventually("only what others have written is left", || servers_with(&fleet, KEY) == theirs);
        for server in &fleet {
            if server.command(&["GET", KEY]).unwrap().text() == Some("theirs") {
                server.command(&["DEL", KEY]).unwrap();
            }
        }
        assert_no_key_is_left(&fleet);
    }
}
