//! Removes waiters from the queue that leave a free lock unused.
//!
//! The znode of a waiter that has died or exited stays until its session expires, and nobody behind it is notified.
//! So those behind it delete the znode. That does no harm to a waiter that is only slow: it keeps its number and its
//! watch, and one more waiter is woken beside it.

use std::time::Duration;

use zookeeper_client::{Client, Error};

use super::paths::NamePaths;
use super::queue::{WOKEN_TIMEOUT, next_event, waiters_ahead};
use crate::backend::common::task::{sleep, within};
use crate::compact::try_join_all;
use crate::env::Env;

/// The pause before each check. A queue that moves faster causes no requests.
const CHECK_PAUSE: Duration = Duration::from_millis(400);
/// The time in which the first waiter must leave once the lock is free.
const HEAD_TIMEOUT: Duration = WOKEN_TIMEOUT.saturating_add(Duration::from_millis(100));
/// The further time in which another waiter must take the lock. All three add up to well below the promised 2 s.
const REST_TIMEOUT: Duration = Duration::from_millis(400);

/// Runs until no waiter is ahead of `mine`. Sends nothing while the lock stays held.
pub(super) async fn evict_stalled(
    env: &dyn Env,
    client: &Client,
    paths: &NamePaths,
    mine: &str,
) -> Result<(), Error> {
    loop {
        sleep(env, CHECK_PAUSE).await;

        // A lock has no children. So this watch reports its deletion, but not its renewals.
        match client.list_and_watch_children(&paths.lock).await {
            Ok((_, deleted)) => {
                next_event(deleted).await;
                continue;
            }
            Err(Error::NoNode) => {}
            Err(error) => return Err(error),
        }

        let children = client.list_children(&paths.name);
        let (lock, created) = client.check_and_watch_stat(&paths.lock).await?;
        let children = children.await?;
        let ahead: Vec<_> = waiters_ahead(&children, mine).collect();
        let Some((_, head)) = ahead.iter().min() else { return Ok(()) };

        // Only the first one goes at first, so that the living waiters behind it are woken one by one.
        sleep(env, HEAD_TIMEOUT).await;
        evict(client, paths.child(head)).await?;

        let has_stayed_free =
            lock.is_none() && within(env, REST_TIMEOUT, next_event(created)).await.is_none();
        if has_stayed_free {
            let evictions: Vec<_> =
                ahead.iter().map(|(_, waiter)| evict(client, paths.child(waiter))).collect();
            try_join_all(evictions).await?;
        }
    }
}

async fn evict(client: &Client, path: String) -> Result<(), Error> {
    let Some(stat) = client.check_stat(&path).await? else { return Ok(()) };

    // A persistent znode with such a name is a fencing counter of a nested prefix.
    if stat.ephemeral_owner == 0 {
        return Ok(());
    }

    match client.delete(&path, None).await {
        Ok(()) | Err(Error::NoNode) => Ok(()),
        Err(error) => Err(error),
    }
}
