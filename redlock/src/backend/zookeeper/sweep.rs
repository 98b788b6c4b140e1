//! Removes ("sweeps") expired fencing counters, so that using many different names does not fill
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
use crate::backend::connection::task::sleep;
use crate::env::lock;
use crate::id::{Instant, LockName};

/// The maximum number of used names to remember. Any others are found by the periodic listing.
const MAX_NAMES: usize = 100_000;
/// How many names are checked in one round.
const BATCH_SIZE: usize = 200;
/// The pause between two rounds.
const ROUND_INTERVAL: Duration = Duration::from_secs(1);
/// The pause after a removal, unless a full batch is due. Each removal forces the acquires in
/// flight to retry.
const REMOVAL_COOLDOWN: Duration = Duration::from_secs(15);
/// The delay until the next check of a name that is still in use.
const RECHECK_INTERVAL: Duration = Duration::from_secs(60);
/// The average interval at which a client lists all names, to find counters that other clients have
/// left behind.
const LISTING_INTERVAL: Duration = Duration::from_secs(600);
/// The periodic listing is skipped if there are more names than this.
const MAX_LISTED_NAMES: i32 = 10_000;
/// One in this many clients sweeps at startup.
const STARTS_PER_SWEEP: u16 = 16;
/// The limit on the listing at startup. It can be higher, because no lock request is queued behind
/// it.
const MAX_LISTED_AT_START: i32 = 100_000;
/// The sweep at startup does not begin another batch after this much time.
const MAX_START_DELAY: Duration = Duration::from_millis(250);

/// The names that this client has used, and when their counters may be removed.
#[derive(Debug, Default)]
pub(super) struct UsedNames {
    names: Mutex<HashMap<String, Instant>>,
}

impl UsedNames {
    pub(super) fn note(&self, name: &LockName, now: Instant, ttl: Duration, keep: Duration) {
        // Use the escaped name, as it appears in the tree.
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

/// Picks a random time for the next listing, so that clients do not all list at once.
fn next_listing(shared: &ZooKeeperState) -> Instant {
    let spread = u64::try_from(LISTING_INTERVAL.as_millis()).unwrap_or(u64::MAX).max(1);
    let wait = LISTING_INTERVAL / 2 + Duration::from_millis(shared.env.jitter() % spread);
    shared.env.now().saturating_add(wait)
}

/// Removes counters that other clients have left behind, if this session is one of those selected
/// to sweep.
///
/// This is needed because a short-lived client exits before its own counters expire, and before
/// [`sweep`] lists any others.
pub(super) async fn sweep_at_start(shared: &ZooKeeperState, session: &Session) -> Result<(), Error> {
    if !has_turn(session.client.session_id().0) {
        return Ok(());
    }

    let max_delay = MAX_START_DELAY.min(shared.config.server.access.connect_timeout / 8);
    let deadline = shared.env.now().saturating_add(max_delay);
    let parts = stored_names(shared, session, MAX_LISTED_AT_START).await?;

    for batch in parts.chunks(BATCH_SIZE) {
        let removed = remove_expired(shared, session, batch.to_vec()).await?;

        // Continue only if this batch suggests a large backlog, and there is time left.
        if removed < BATCH_SIZE / 2 || shared.env.now() >= deadline {
            break;
        }
    }
    Ok(())
}

/// Whether a session sweeps at startup. This uses the low bits of the session id, in which a server
/// counts its sessions.
///
/// Fibonacci hashing spreads the turns evenly, even if other programs open every second session.
fn has_turn(session_id: i64) -> bool {
    /// 2^16 divided by the golden ratio.
    const MULTIPLIER: u16 = 40_503;

    let number = (session_id as u16).wrapping_add(1);
    number.wrapping_mul(MULTIPLIER) <= u16::MAX / STARTS_PER_SWEEP
}

/// Schedules a batch of existing names for checking, no matter which client used them. Clients that
/// crash never remove their own counters.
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

/// Lists all names, starting at a random one. Returns nothing if there are more than `limit`,
/// because ZooKeeper cannot paginate.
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

/// Removes the expired counters among `due`, except those of names that are held or waited for.
/// Returns how many it removed.
async fn remove_expired(
    shared: &ZooKeeperState,
    session: &Session,
    due: Vec<String>,
) -> Result<usize, Error> {
    /// The index of the first deletion in the transaction, after the session check and the write of
    /// [`Swept`].
    const FIRST_DELETION: usize = 2;

    let swept = Swept::read(shared, session);
    let counters = try_join_all(due.into_iter().map(|part| read_expired(shared, session, part))).await?;
    let expired: Vec<_> = counters.into_iter().flatten().collect();
    let Some(highest) = expired.iter().map(|counter| counter.value).max() else { return Ok(0) };

    // Delete all counters in one transaction, because each such transaction forces the acquires in
    // flight to retry.
    let mut writer = swept.await?.advance(shared, session, highest)?;
    for counter in &expired {
        writer.add_delete(&counter.path, Some(counter.version))?;
    }

    if let Err(error) = writer.commit().await {
        // Postpone the name that failed, so that it does not block the others in the next round.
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

/// Reads a counter, and returns it if it can be removed. Otherwise forgets the name if the counter
/// is gone, or schedules another check.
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
        // The name is in use, and ZooKeeper does not delete a znode that has children.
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

    // An ephemeral znode is not a counter. It is a lock or a waiter of an outer prefix in which
    // ours is nested.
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
