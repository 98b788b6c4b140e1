//! Removes the counters of names that were not used for long enough, so that many different names do not fill
//! the store.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::future::try_join_all;
use zookeeper_client::{Error, MultiWriteError, Stat};

use super::record::Counter;
use super::session::Session;
use super::state::ZooKeeperState;
use super::swept::Swept;
use crate::backend::common::task::sleep;
use crate::env::lock;
use crate::id::{Instant, LockName};

/// How many names are remembered. The listing finds the others.
const MAX_NAMES: usize = 100_000;
/// How many names are checked in one round.
const BATCH_SIZE: usize = 200;
/// The pause between two rounds.
const ROUND_INTERVAL: Duration = Duration::from_secs(1);
/// The pause after a removal, unless a full round is due. Each removal costs the acquires in flight an attempt.
const REMOVAL_COOLDOWN: Duration = Duration::from_secs(15);
/// When a name that is in use is checked again.
const RECHECK_INTERVAL: Duration = Duration::from_secs(60);
/// About how often a client lists what other clients may have left.
const LISTING_INTERVAL: Duration = Duration::from_secs(600);
/// With more names than this, that listing is skipped.
const MAX_LISTED_NAMES: i32 = 10_000;
/// One of this many clients sweeps when it starts.
const STARTS_PER_SWEEP: u16 = 16;
/// No lock request waits behind that listing, so it may be longer.
const MAX_LISTED_AT_START: i32 = 100_000;
/// That sweep begins no further round after this time.
const MAX_START_DELAY: Duration = Duration::from_millis(250);

/// The names that this client has used, and when their counters may be removed.
#[derive(Debug, Default)]
pub(super) struct UsedNames {
    names: Mutex<HashMap<String, Instant>>,
}

impl UsedNames {
    pub(super) fn note(&self, name: &LockName, now: Instant, ttl: Duration, keep: Duration) {
        // The name is noted as it stands in the tree.
        let key = super::paths::escape(name.as_bytes());
        self.put(key, now.saturating_add(keep.max(ttl)).saturating_add(ROUND_INTERVAL));
    }

    fn put(&self, part: String, due: Instant) {
        let mut names = lock(&self.names);
        if names.len() < MAX_NAMES || names.contains_key(&part) {
            names.insert(part, due);
        }
    }

    fn forget(&self, part: &str) {
        lock(&self.names).remove(part);
    }

    fn due(&self, now: Instant) -> Vec<String> {
        let names = lock(&self.names);
        names.iter().filter(|&(_, &due)| due <= now).take(BATCH_SIZE).map(|(part, _)| part.clone()).collect()
    }
}

/// Runs until the node is dropped.
pub(super) async fn sweep(shared: Arc<ZooKeeperState>) {
    let mut listing_at = next_listing(&shared);
    let mut cooldown_until = shared.env.now();

    loop {
        sleep(&*shared.env, ROUND_INTERVAL).await;

        let due = shared.used.due(shared.env.now());
        let is_listing_due = !shared.config.for_reader && shared.env.now() >= listing_at;
        let min_batch = if shared.env.now() < cooldown_until { BATCH_SIZE } else { 1 };
        if due.len() < min_batch && !is_listing_due {
            continue;
        }

        // A step that fails is tried again in a later round.
        let Ok(session) = shared.session().await else { continue };
        if is_listing_due {
            listing_at = next_listing(&shared);
            drop(list(&shared, &session).await);
        }

        let removed = remove_expired(&shared, &session, due).await.unwrap_or(0);
        if removed > 0 {
            cooldown_until = shared.env.now().saturating_add(REMOVAL_COOLDOWN);
        }
    }
}

/// Draws the time of the next listing, so that clients do not list together.
fn next_listing(shared: &ZooKeeperState) -> Instant {
    let spread = u64::try_from(LISTING_INTERVAL.as_millis()).unwrap_or(u64::MAX).max(1);
    let wait = LISTING_INTERVAL / 2 + Duration::from_millis(shared.env.jitter() % spread);
    shared.env.now().saturating_add(wait)
}

/// Removes counters that earlier clients have left, if it is the turn of this session.
///
/// A short-lived client ends before its own counters expire, and before [`sweep`] lists any others.
pub(super) async fn sweep_at_start(shared: &ZooKeeperState, session: &Session) -> Result<(), Error> {
    if !has_turn(session.client.session_id().0) {
        return Ok(());
    }

    let max_delay = MAX_START_DELAY.min(shared.config.access.connect_timeout / 8);
    let deadline = shared.env.now().saturating_add(max_delay);
    let parts = stored_names(shared, session, MAX_LISTED_AT_START).await?;

    for batch in parts.chunks(BATCH_SIZE) {
        let removed = remove_expired(shared, session, batch.to_vec()).await?;

        // Only a backlog is worth a further round.
        if removed < BATCH_SIZE / 2 || shared.env.now() >= deadline {
            break;
        }
    }
    Ok(())
}

/// Whether a session sweeps at its start. A server counts its sessions in the low bits of their ids.
///
/// Fibonacci hashing spreads the turns evenly, also if other programs open every second session.
fn has_turn(session_id: i64) -> bool {
    /// 2^16 divided by the golden ratio.
    const MULTIPLIER: u16 = 40_503;

    let number = (session_id as u16).wrapping_add(1);
    number.wrapping_mul(MULTIPLIER) <= u16::MAX / STARTS_PER_SWEEP
}

/// Notes some of the existing names, whoever has used them: clients that crash remove nothing.
async fn list(shared: &ZooKeeperState, session: &Session) -> Result<(), Error> {
    let parts = stored_names(shared, session, MAX_LISTED_NAMES).await?;

    let now = shared.env.now();
    for part in parts.into_iter().take(BATCH_SIZE) {
        if !lock(&shared.used.names).contains_key(&part) {
            shared.used.put(part, now);
        }
    }
    Ok(())
}

/// Lists all names, beginning at a random one. ZooKeeper has no pages, so this lists none above `limit`.
async fn stored_names(shared: &ZooKeeperState, session: &Session, limit: i32) -> Result<Vec<String>, Error> {
    let root = shared.tree.shown_root();
    let stat = session.client.check_stat(root).await?;
    if stat.is_none_or(|stat| stat.num_children > limit) {
        return Ok(Vec::new());
    }

    let mut parts = session.client.list_children(root).await?;
    let first = (shared.env.jitter() as usize).checked_rem(parts.len()).unwrap_or(0);
    parts.rotate_left(first);
    Ok(parts)
}

/// Removes the counters whose time is up, unless somebody has the name or waits for it. Returns their number.
async fn remove_expired(
    shared: &ZooKeeperState,
    session: &Session,
    due: Vec<String>,
) -> Result<usize, Error> {
    /// The check of the session and the write of [`Swept`] precede the deletions.
    const FIRST_DELETION: usize = 2;

    let swept = Swept::read(shared, session);
    let counters = try_join_all(due.into_iter().map(|part| read_expired(shared, session, part))).await?;
    let expired: Vec<_> = counters.into_iter().flatten().collect();
    let Some(highest) = expired.iter().map(|counter| counter.value).max() else { return Ok(0) };

    // Each transaction makes the acquires in flight start over. So there is one for all counters.
    let mut writer = swept.await?.advance(shared, session, highest)?;
    for counter in &expired {
        writer.add_delete(&counter.path, Some(counter.version))?;
    }

    if let Err(error) = writer.commit().await {
        // One name must not keep the others from being removed in the next round.
        if let MultiWriteError::OperationFailed { index, .. } = &error
            && let Some(deletion) = index.checked_sub(FIRST_DELETION)
            && let Some(counter) = expired.get(deletion)
        {
            shared.used.put(counter.part.clone(), shared.env.now().saturating_add(RECHECK_INTERVAL));
        }
        return Err(error.into());
    }

    for counter in &expired {
        shared.used.forget(&counter.part);
    }
    Ok(expired.len())
}

/// A counter whose time is up, and its znode.
struct Expired {
    part: String,
    path: String,
    version: i32,
    value: u64,
}

/// Reads a counter. Forgets its name if it is gone, and postpones it if it must stay.
async fn read_expired(
    shared: &ZooKeeperState,
    session: &Session,
    part: String,
) -> Result<Option<Expired>, Error> {
    let Some((path, Counter { value, keep_until }, stat)) = read_counter(shared, session, &part).await?
    else {
        shared.used.forget(&part);
        return Ok(None);
    };

    let now_millis = shared.leader_micros() / 1_000;
    let wait = match keep_until.checked_sub(now_millis) {
        Some(left) => Duration::from_millis(left).saturating_add(ROUND_INTERVAL),
        // The name is in use. ZooKeeper removes no znode that has children.
        None if stat.num_children > 0 => RECHECK_INTERVAL,
        None => return Ok(Some(Expired { part, path, version: stat.version, value })),
    };
    shared.used.put(part, shared.env.now().saturating_add(wait));
    Ok(None)
}

/// Reads a counter with its path. `None`: the znode is gone, or belongs to another user or program.
async fn read_counter(
    shared: &ZooKeeperState,
    session: &Session,
    part: &str,
) -> Result<Option<(String, Counter, Stat)>, Error> {
    let Some(paths) = shared.tree.listed(part) else { return Ok(None) };
    let (data, stat) = match session.client.get_data(&paths.name).await {
        Err(Error::NoNode | Error::NoAuth) => return Ok(None),
        reply => reply?,
    };

    // An ephemeral znode is no counter. It is a lock or a waiter of a prefix that this one continues.
    if stat.ephemeral_owner != 0 {
        return Ok(None);
    }

    Ok(Counter::parse(&data).map(|counter| (paths.name, counter, stat)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn turns_are_even_beside_sessions_of_other_programs() {
        for stride in 1..=32 {
            let sessions = (0..1_600).map(|run| 0x0100_0abc_def0_0000 + run * stride);
            let turns = sessions.filter(|id| has_turn(*id)).count();
            assert!((85..=115).contains(&turns), "{turns} turns with a stride of {stride}");
        }
    }
}
