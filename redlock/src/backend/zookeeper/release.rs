//! Releases locks, and removes those whose TTL has expired.

use std::sync::Arc;
use std::time::Duration;

use futures::future::select;
use zookeeper_client::{Error, MultiWriter};

use super::change::{MAX_ATTEMPTS, check_holder, remaining, too_many_conflicts, wrong_type};
use super::clash;
use super::failure::is_conflict;
use super::paths::NamePaths;
use super::record::Holder;
use super::restart_guard;
use super::session::{NameState, Session, StoredLock};
use super::state::ZooKeeperState;
use crate::backend::fault::Fault;
use crate::compact::join_all;
use crate::id::{Instant, LockName, OwnerToken};
use crate::node::{Cause, Inspection, NodeError, OwnerId, Released};

/// The pause before another attempt to remove an expired lock.
const RETRY_DELAY: Duration = Duration::from_millis(500);
/// How many expired locks are removed at a time.
const BATCH_SIZE: usize = 64;

impl ZooKeeperState {
    /// Releases the lock if `owner` holds it.
    ///
    /// None of the owner's earlier requests can take effect afterwards. Those sent in this session
    /// run in order before our read, and earlier sessions were fenced off before this one came into
    /// use.
    pub(super) async fn release(&self, name: &LockName, owner: OwnerToken) -> Result<Released, NodeError> {
        self.release_if(name, owner, |_| true).await
    }

    /// Removes the owner's lock if its record also passes `is_meant`.
    async fn release_if(
        &self,
        name: &LockName,
        owner: OwnerToken,
        is_meant: impl Fn(&Holder) -> bool,
    ) -> Result<Released, NodeError> {
        let session = self.session().await?;
        let paths = self.tree.name(name);

        for _ in 0..MAX_ATTEMPTS {
            let seen = session.read(&paths).await.map_err(|error| self.failed(error))?;
            let may_remove =
                seen.holder().is_some_and(|holder| is_meant(holder) && self.is_owner(holder, owner));
            let lock = match &seen.lock {
                Some(lock) if may_remove => lock,
                _ => {
                    self.leases.forget(name, owner);
                    return Ok(Released::new(false, true));
                }
            };

            let mut writer =
                self.deletion(&session, &paths, &seen, lock).map_err(|error| self.failed(error))?;
            match writer.commit().await.map_err(Error::from) {
                Ok(_) => {
                    self.leases.forget(name, owner);
                    return Ok(Released::new(true, true));
                }
                Err(error) if is_conflict(&error) => {}
                Err(error) => return Err(Fault::from(error).to_error(&self.address)),
            }
        }

        Err(too_many_conflicts(self))
    }

    /// Whether `owner` may release this holder's lock.
    fn is_owner(&self, holder: &Holder, owner: OwnerToken) -> bool {
        holder.owner == owner.to_hex() || !self.protections.release_owner_check()
    }

    /// Builds a transaction that deletes the lock only if it is still the one that was read.
    fn deletion<'a>(
        &self,
        session: &'a Session,
        paths: &NamePaths,
        seen: &NameState,
        lock: &StoredLock,
    ) -> Result<MultiWriter<'a>, Error> {
        let mut writer = session.begin()?;
        check_holder(&mut writer, self, session, lock)?;

        // A lock that moves to another session restarts at version 0, so also check the name's
        // version, which changes with every move.
        if let Some((_, version)) = seen.counter {
            writer.add_check_version(&paths.name, version)?;
        }

        writer.add_delete(&paths.lock, Some(lock.version))?;
        Ok(writer)
    }

    pub(super) async fn inspect(&self, name: &LockName) -> Result<Inspection, NodeError> {
        let session = self.session().await?;
        let paths = self.tree.name(name);
        let seen = session.read(&paths).await.map_err(|error| self.failed(error))?;

        let counter = seen.counter_value();
        let Some(lock) = &seen.lock else {
            restart_guard::validate_vacancy(self).await?;

            // No client could acquire such a name, so it is not free.
            let foreign_data = || seen.has_foreign_data.then(|| wrong_type(self, &paths.name));
            if let Some(refusal) = clash::refusal(self, &paths, &seen).or_else(foreign_data) {
                return Err(refusal.with_cause(Cause::ForeignName));
            }
            return Ok(Inspection::new(false, None).with_counter(counter));
        };

        let inspection = Inspection::new(true, remaining(self, lock)).with_counter(counter);
        let Some(holder) = lock.holder.clone() else { return Err(wrong_type(self, &paths.lock)) };
        Ok(inspection.of_owner(OwnerId::of_stored(holder.owner.as_bytes()), holder.description))
    }

    /// The deadline for a request that does not have its own.
    pub(super) fn default_deadline(&self) -> Instant {
        let connected_by = self.env.now().saturating_add(self.config.server.access.connect_timeout * 2);
        connected_by.saturating_add(Duration::from_secs(5))
    }

    /// Removes an expired lock, unless it has been extended in the meantime.
    async fn end(&self, name: &LockName, owner: OwnerToken) -> Result<(), NodeError> {
        let Some(end) = self.leases.end(name, owner) else { return Ok(()) };
        if end > self.env.now() {
            return Ok(());
        }

        // If another client has extended the lock, it now belongs to that client's session, and
        // that client is responsible for removing it.
        self.release_if(name, owner, |holder| self.leases.is_own_session(&holder.session)).await?;
        Ok(())
    }
}

/// Removes locks that were neither extended nor released in time, until the node is dropped.
/// Without this they would live as long as the session.
///
/// This is safe because the holder's validity counts from before its request was sent, on the same
/// clock, and so has already ended.
pub(super) async fn end_in_time(shared: Arc<ZooKeeperState>) {
    loop {
        let now = shared.env.now();
        let (mut due, next) = shared.leases.due(now);
        if due.is_empty() {
            let next = next.unwrap_or(Instant::from_nanos(u64::MAX));
            select(shared.env.sleep_until(next), std::pin::pin!(shared.leases.changed())).await;
            continue;
        }

        due.truncate(BATCH_SIZE);
        let removals = due.into_iter().map(|(name, owner)| end_or_postpone(&shared, name, owner));
        join_all(removals).await;
    }
}

/// Queues the removal of an expired lock behind the other requests for its name. If the removal
/// fails, it is retried later.
fn end_or_postpone(
    shared: &Arc<ZooKeeperState>,
    name: LockName,
    owner: OwnerToken,
) -> impl Future<Output = ()> {
    let removal = {
        let shared = Arc::clone(shared);
        let name = name.clone();
        async move { shared.in_session(shared.end(&name, owner)).await }
    };
    let ended = shared.dispatch.run(Some(name.clone()), shared.default_deadline(), removal);

    async move {
        if ended.await.is_err() {
            let retry_at = shared.env.now().saturating_add(RETRY_DELAY);
            shared.leases.postpone(&name, owner, retry_at);
        }
    }
}
