//! The restart guard, which keeps a new client from granting the locks that an emptied ZooKeeper
//! has forgotten.
//!
//! The first client of a prefix creates `#redlock:id`, and each new session reads it. Its age is
//! the leader's time minus its creation time. Only a write reveals the leader's time, so a
//! read-only client relies on the last change of `#redlock:top`. A client that has waited therefore
//! rewrites that znode.
//!
//! An id with a version above 0 is old enough, whatever the clocks say. `init` raises the version,
//! and so does a client that has waited, if the leader's clock does not show that wait.

use std::time::Duration;

use futures::future::join;
use zookeeper_client::{Client, Stat};

use super::opening::{create_if_missing, prepare_write};
use super::session::found;
use super::state::ZooKeeperState;
use crate::backend::fault::Fault;
use crate::env::fresh_owner;
use crate::node::{Effect, NodeError, NodeErrorKind};
use crate::protocol::safety::replacement::{ADMITTED, AgedId};

/// The data and the metadata of `#redlock:id`.
type IdZnode = (Vec<u8>, Stat);

/// Reads the id, and brings the quarantine up to date. The member must have caught up with its
/// leader.
pub(super) async fn read_id(shared: &ZooKeeperState, client: &Client) -> Result<Option<IdZnode>, Fault> {
    let (id, top) = read_id_and_top(shared, client).await?;
    record(shared, id.as_ref(), top);
    Ok(id)
}

/// As [`read_id`], but creates a missing id, and stores the end of its quarantine.
pub(super) async fn identify(shared: &ZooKeeperState, client: &Client) -> Result<IdZnode, Fault> {
    let (id, top) = loop {
        if let (Some(id), top) = read_id_and_top(shared, client).await? {
            break (id, top);
        }

        // Another client may create the id first, so the loop reads it again.
        let random = fresh_owner(&*shared.env)
            .map_err(|error| Fault::not_applied(NodeErrorKind::NotReady, error.to_string()))?;
        create_if_missing(shared, client, &shared.tree.identity(), random.to_hex().as_bytes()).await?;
    };
    record(shared, Some(&id), top);

    // Ignore a failure, because this client can grant regardless. The next check tries again.
    if shared.quarantine.should_store_age() {
        drop(store_age(shared, client, &id).await);
    }
    Ok(id)
}

/// Reads the id again if a quarantine runs, or has just ended.
pub(super) async fn check_id(shared: &ZooKeeperState) -> Result<(), NodeError> {
    if !shared.quarantine.needs_check() {
        return Ok(());
    }

    let session = shared.session().await?;
    let checked = if session.registered.initialized() {
        identify(shared, &session.client).await.map(drop)
    } else {
        read_id(shared, &session.client).await.map(drop)
    };
    checked.map_err(|failure| failure.with_effect(Effect::None).to_error(&shared.address))
}

/// Fails if a lock that the store lacks may have a holder.
pub(super) async fn validate_vacancy(shared: &ZooKeeperState) -> Result<(), NodeError> {
    check_id(shared).await?;
    shared.quarantine.validate_vacancy().map_err(|failure| failure.to_error(&shared.address))
}

/// Ends the quarantine for all clients of this prefix.
pub(super) async fn admit(shared: &ZooKeeperState) -> Result<(), NodeError> {
    prepare_write(shared).await?;
    let client = &shared.session().await?.client;

    let id = identify(shared, client).await.map_err(|failure| failure.to_error(&shared.address))?;
    raise_version(shared, client, &id).await.map_err(|failure| failure.to_error(&shared.address))?;
    shared.quarantine.end();
    Ok(())
}

async fn read_id_and_top(
    shared: &ZooKeeperState,
    client: &Client,
) -> Result<(Option<IdZnode>, Option<Stat>), Fault> {
    let (id, top) =
        join(client.get_data(&shared.tree.identity()), client.check_stat(&shared.tree.top())).await;
    Ok((found(id)?, top?))
}

fn record(shared: &ZooKeeperState, id: Option<&IdZnode>, top: Option<Stat>) {
    let Some((data, stat)) = id else { return shared.saw_id(None, Duration::ZERO) };

    let stored_age = match top {
        _ if stat.version != 0 => ADMITTED,
        Some(top) => age_at(stat, top.mtime),
        None => Duration::ZERO,
    };
    let age = shared.last_write_millis().map_or(Duration::ZERO, |time| age_at(stat, time));
    shared.saw_id(Some(AgedId { id: &String::from_utf8_lossy(data), age }), stored_age);
}

/// The age of a znode at this time of the leader. Zero if its clock was set back.
fn age_at(stat: &Stat, millis: i64) -> Duration {
    Duration::from_millis(u64::try_from(millis.saturating_sub(stat.ctime)).unwrap_or(0))
}

/// Lets every client see that the id is as old as this client's quarantine is long.
async fn store_age(shared: &ZooKeeperState, client: &Client, id: &IdZnode) -> Result<(), Fault> {
    let path = shared.tree.top();
    let (bound, top) = client.get_data(&path).await?;
    let top = client.set_data(&path, &bound, Some(top.version)).await?;

    // Prefer the time to the version, which also admits clients with a longer `maxExpiration`.
    let (_, stat) = id;
    if age_at(stat, top.mtime) < shared.quarantine.length() {
        return raise_version(shared, client, id).await;
    }

    record(shared, Some(id), Some(top));
    Ok(())
}

async fn raise_version(
    shared: &ZooKeeperState,
    client: &Client,
    (data, stat): &IdZnode,
) -> Result<(), Fault> {
    if stat.version == 0 {
        let stat = client.set_data(&shared.tree.identity(), data, None).await?;
        record(shared, Some(&(data.clone(), stat)), None);
    }
    Ok(())
}
