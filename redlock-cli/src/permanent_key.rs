//! Detects a wait for a key that never expires, such as one that a crashed client of another
//! library has left.

use std::time::Duration;

use redlock::{LockName, Locks};
use tokio::time::sleep;

use crate::log;

/// A shorter wait sends no request for this check.
const FIRST_PAUSE: Duration = Duration::from_secs(5);
/// Such a key rarely appears later, and a standby can wait for months.
const LATER_PAUSE: Duration = Duration::from_secs(300);

/// Warns once each time that such a key has appeared. Sends no request unless `is_waiting`.
pub(crate) async fn report(locks: &Locks, name: &LockName, is_waiting: impl Fn() -> bool) -> ! {
    sleep(FIRST_PAUSE).await;

    let mut was_blocked = false;
    loop {
        let is_blocked = is_waiting() && is_blocked(locks, name).await;
        if is_blocked && !was_blocked {
            log::warn(format_args!(
                "waits: {name} is held by an unidentified client, and its key has no TTL. If that client has \
                 stopped, delete the key on every node (on Redis: DEL PREFIX:NAME, or DEL NAME with an empty \
                 prefix)"
            ));
        }

        was_blocked = is_blocked;
        sleep(LATER_PAUSE).await;
    }
}

async fn is_blocked(locks: &Locks, name: &LockName) -> bool {
    // On ZooKeeper, the one store that cannot revoke, a lock without a TTL ends with its session.
    if !locks.nodes().iter().all(|node| node.abilities().can_revoke) {
        return false;
    }

    let Ok(view) = locks.look(name).await else { return false };
    view.holder().is_some_and(|holding| holding.remaining.is_none() && holding.holder.is_none())
}
