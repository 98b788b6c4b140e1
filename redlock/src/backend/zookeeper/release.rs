//! Release, and the end of locks whose time is up.

use std::sync::Arc;
use std::time::Duration;

use futures::future::{join_all, select};
use zookeeper_client::Error;

use super::change::{check_holder, left, wrong_type};
use super::core::Core;
use super::failure::is_conflict;
use super::record::Holder;
use super::session::StoredLock;
use crate::backend::common::failure::Failure;
use crate::id::{Instant, LockName, OwnerToken};
use crate::node::{Inspection, NodeError, NodeErrorKind, OwnerId, Released};

/// How often a release is tried when others change the name in between.
const TRIES: usize = 8;
/// How many expired locks are removed at a time.
const AT_ONCE: usize = 64;

impl Core {
    /// Takes the name from `owner`. Nothing that the owner has requested before can take effect afterwards:
    /// requests of this session run in order, before the look, and earlier sessions were fenced off before
    /// this one was opened.
    pub(super) async fn release(&self, name: &LockName, owner: OwnerToken) -> Result<Released, NodeError> {
        self.release_if(name, owner, |_| true).await
    }

    async fn release_if(
        &self,
        name: &LockName,
        owner: OwnerToken,
        is_meant: impl Fn(&Holder) -> bool,
    ) -> Result<Released, NodeError> {
        let session = self.session().await?;
        let paths = self.tree.name(name);
        for _ in 0..TRIES {
            let seen = session.look(&paths).await.map_err(|error| self.failed(error))?;
            let is_owners = |lock: &&StoredLock| match &lock.holder {
                Some(holder) if is_meant(holder) => {
                    holder.owner == owner.to_hex() || !self.protections.release_owner_check()
                }
                _ => false,
            };
            let Some(lock) = seen.lock.as_ref().filter(is_owners) else {
                self.leases.forget(name, owner);
                return Ok(Released::new(false, true));
            };
            let transaction = || {
                let mut writer = session.begin()?;
                check_holder(&mut writer, self, &session, lock)?;
                if let Some((_, version)) = seen.counter {
                    writer.add_check_version(&paths.name, version)?;
                }
                writer.add_delete(&paths.lock, Some(lock.version))?;
                Ok(writer)
            };
            let mut writer = transaction().map_err(|error| self.failed(error))?;
            match writer.commit().await.map_err(Error::from) {
                Ok(_) => {
                    self.leases.forget(name, owner);
                    return Ok(Released::new(true, true));
                }
                Err(error) if is_conflict(&error) => {}
                Err(error) => return Err(Failure::from(error).to_error(&self.address)),
            }
        }
        let detail = format!("gave up after {TRIES} write conflicts on the lock's znode; try again");
        Err(self.error(NodeErrorKind::NotReady, detail))
    }

    pub(super) async fn inspect(&self, name: &LockName) -> Result<Inspection, NodeError> {
        let session = self.session().await?;
        let paths = self.tree.name(name);
        let seen = session.look(&paths).await.map_err(|error| self.failed(error))?;
        let remaining = match &seen.lock {
            Some(StoredLock { holder: None, .. }) => return Err(wrong_type(self, &paths)),
            Some(lock) => left(self, lock),
            None => None,
        };
        let counter = seen.counter.map(|(counter, _)| counter.value).filter(|&value| value > 0);
        let look = Inspection::new(seen.lock.is_some(), remaining).with_counter(counter);
        Ok(match seen.lock.and_then(|lock| lock.holder) {
            Some(holder) => look.of_owner(OwnerId::of_stored(holder.owner.as_bytes()), holder.description),
            None => look,
        })
    }

    /// When a request without a deadline of its own is given up.
    pub(super) fn patience(&self) -> Instant {
        self.env
            .now()
            .saturating_add(self.config.access.connect_timeout * 2)
            .saturating_add(Duration::from_secs(5))
    }

    /// Ends a lock whose time is up, unless it was extended meanwhile.
    async fn end(&self, name: &LockName, owner: OwnerToken) -> Result<(), NodeError> {
        // Another client that extends the lock moves it to its own session, and sees to its end.
        let is_ours = |holder: &Holder| self.leases.is_own_session(&holder.session);
        match self.leases.end(name, owner) {
            Some(end) if end <= self.env.now() => self.release_if(name, owner, is_ours).await.map(drop),
            _ => Ok(()),
        }
    }
}

/// Removes locks that were neither extended nor released in time, until the node is dropped. Without this
/// they would live as long as the session.
///
/// The holder's validity counts from before its request was sent, on the same clock. So it is over by then.
pub(super) async fn end_in_time(core: Arc<Core>) {
    loop {
        let now = core.env.now();
        let (mut due, next) = core.leases.due(now);
        if due.is_empty() {
            let next = next.unwrap_or(Instant::from_nanos(u64::MAX));
            select(core.env.sleep_until(next), std::pin::pin!(core.leases.changed())).await;
            continue;
        }
        due.truncate(AT_ONCE);
        let ends = due.into_iter().map(|(name, owner)| {
            let (work, same) = (Arc::clone(&core), name.clone());
            let ended = core
                .dispatch
                .run(Some(name.clone()), core.patience(), async move { work.end(&same, owner).await });
            let core = &core;
            async move {
                if ended.await.is_err() {
                    let again = core.env.now().saturating_add(Duration::from_millis(500));
                    core.leases.put_off(&name, owner, again);
                }
            }
        });
        join_all(ends).await;
    }
}
