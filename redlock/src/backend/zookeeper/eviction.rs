//! Evicts waiters that block the queue by not taking a free lock.
//!
//! The znode of a waiter that has crashed or exited stays until its session expires, so nobody
//! behind it would be woken. The waiters behind it therefore delete that znode. This is harmless if
//! the waiter is merely slow: it keeps its number and its watch, and the only effect is that one
//! extra waiter is woken.

use std::time::Duration;

use futures::future::try_join_all;
use zookeeper_client::{Client, Error};

use super::paths::NamePaths;
use super::queue::{WOKEN_TIMEOUT, next_event, waiters_ahead};
use super::session::found;
use crate::backend::connection::task::{sleep, within};
use crate::env::Env;

/// The pause before each check. If the queue moves faster than this, eviction sends no requests.
const CHECK_PAUSE: Duration = Duration::from_millis(400);
/// How long the first waiter has to leave the queue once the lock is free.
const HEAD_TIMEOUT: Duration = WOKEN_TIMEOUT.saturating_add(Duration::from_millis(100));
/// How long the other waiters then have to take the lock, before they are evicted too. These three
/// durations add up to well below the promised 2 s.
const REST_TIMEOUT: Duration = Duration::from_millis(400);

/// Evicts stalled waiters until none is ahead of `mine`. Sends no requests while the lock stays
/// held.
pub(super) async fn evict_stalled(
    env: &dyn Env,
    client: &Client,
    paths: &NamePaths,
    mine: &str,
) -> Result<(), Error> {
    loop {
        sleep(env, CHECK_PAUSE).await;

        // Watch the lock's children. It never has any, so the watch fires on its deletion but not
        // on its renewals.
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

        // Start by evicting only the first waiter, so that the live waiters behind it are woken one
        // by one.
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

    // Waiters are ephemeral. A persistent znode at this path is a fencing counter of a client whose
    // prefix is nested in ours, so keep it.
    if stat.ephemeral_owner == 0 {
        return Ok(());
    }

    found(client.delete(&path, None).await).map(drop)
}
