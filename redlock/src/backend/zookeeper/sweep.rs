//! Removes the counters of names that were not used for long enough, so that many different names do not fill
//! the store.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use zookeeper_client::Error;

use super::core::Core;
use super::failure::is_conflict;
use super::opening::number;
use super::paths::NamePaths;
use super::record::Counter;
use super::session::Session;
use crate::backend::common::lock;
use crate::backend::common::task::sleep;
use crate::env::jitter;
use crate::id::{Instant, LockName};

/// How many names are remembered. The listing finds the others.
const MOST_NAMES: usize = 100_000;
/// How many names are checked in one round, and the pause between two rounds.
const A_ROUND: usize = 200;
const PAUSE: Duration = Duration::from_secs(1);
/// When a name that is in use is checked again.
const AGAIN: Duration = Duration::from_secs(60);
/// About how often a client lists what other clients may have left, and the largest number of names that it
/// lists.
const LISTING: Duration = Duration::from_secs(600);
const MOST_LISTED: i32 = 10_000;

/// The names that this client has used, and when their counters may be removed.
#[derive(Debug, Default)]
pub(super) struct UsedNames {
    names: Mutex<HashMap<String, Instant>>,
}

impl UsedNames {
    pub(super) fn note(&self, name: &LockName, now: Instant, ttl: Duration, keep: Duration) {
        // The name is noted as it stands in the tree.
        let key = super::paths::escape(name.as_bytes());
        self.put(key, now.saturating_add(keep.max(ttl)).saturating_add(PAUSE));
    }

    fn put(&self, part: String, due: Instant) {
        let mut names = lock(&self.names);
        if names.len() < MOST_NAMES || names.contains_key(&part) {
            names.insert(part, due);
        }
    }

    fn due(&self, now: Instant) -> Vec<String> {
        let names = lock(&self.names);
        names.iter().filter(|&(_, &due)| due <= now).take(A_ROUND).map(|(part, _)| part.clone()).collect()
    }
}

/// Runs until the node is dropped.
pub(super) async fn sweep(core: Arc<Core>) {
    let soon = || {
        let spread = u64::try_from(LISTING.as_millis()).unwrap_or(u64::MAX).max(1);
        let wait = LISTING / 2 + Duration::from_millis(jitter(&*core.env) % spread);
        core.env.now().saturating_add(wait)
    };
    let mut listing = soon();
    loop {
        sleep(&*core.env, PAUSE).await;
        let due = core.used.due(core.env.now());
        let is_time = !core.config.for_reader && core.env.now() >= listing;
        if due.is_empty() && !is_time {
            continue;
        }
        // A step that fails is tried again in the next round.
        let Ok(session) = core.session().await else { continue };
        if is_time {
            listing = soon();
            drop(list(&core, &session).await);
        }
        for part in due {
            if look_after(&core, &session, part).await.is_err() {
                break;
            }
        }
    }
}

/// Notes some of the existing names, whoever has used them: clients that crash remove nothing.
async fn list(core: &Core, session: &Session) -> Result<(), Error> {
    let root = core.tree.shown_root();
    let stat = session.client.check_stat(root).await?;
    if stat.is_none_or(|stat| stat.num_children > MOST_LISTED) {
        return Ok(());
    }
    let parts = session.client.list_children(root).await?;
    let now = core.env.now();
    let begin = usize::try_from(jitter(&*core.env)).unwrap_or(0).checked_rem(parts.len()).unwrap_or(0);
    for part in parts.iter().cycle().skip(begin).take(A_ROUND.min(parts.len())) {
        if core.tree.listed(part).is_some() && !lock(&core.used.names).contains_key(part) {
            core.used.put(part.clone(), now);
        }
    }
    Ok(())
}

/// Removes a counter if its time is up and nobody has the name, nor waits for it.
async fn look_after(core: &Core, session: &Session, part: String) -> Result<(), Error> {
    let Some(paths) = core.tree.listed(&part) else {
        lock(&core.used.names).remove(&part);
        return Ok(());
    };
    let now = core.env.now();
    let (counter, version) = match session.client.get_data(&paths.name).await {
        Ok((data, stat)) => (Counter::parse(&data).unwrap_or_default(), stat.version),
        Err(Error::NoNode) => {
            lock(&core.used.names).remove(&part);
            return Ok(());
        }
        Err(error) => return Err(error),
    };
    let leader = core.leader_micros() / 1_000;
    if leader <= counter.keep_until {
        let left = Duration::from_millis(counter.keep_until - leader);
        core.used.put(part, now.saturating_add(left).saturating_add(PAUSE));
        return Ok(());
    }
    match remove(core, session, &paths, counter, version).await {
        Ok(()) => drop(lock(&core.used.names).remove(&part)),
        // The name is in use: ZooKeeper removes no znode that has children.
        Err(error) if is_conflict(&error) => core.used.put(part, now.saturating_add(AGAIN)),
        Err(error) => return Err(error),
    }
    Ok(())
}

/// Removes a counter and notes its value in one transaction, so that a new counter begins above it.
async fn remove(
    core: &Core,
    session: &Session,
    paths: &NamePaths,
    counter: Counter,
    version: i32,
) -> Result<(), Error> {
    let (data, swept) = session.client.get_data(&core.tree.swept()).await?;
    let highest = number(&data).max(counter.value);
    let mut writer = session.begin()?;
    writer.add_set_data(&core.tree.swept(), highest.to_string().as_bytes(), Some(swept.version))?;
    writer.add_delete(&paths.name, Some(version))?;
    writer.commit().await.map_err(Error::from).map(drop)
}
