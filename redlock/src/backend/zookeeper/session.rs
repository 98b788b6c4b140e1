//! One ZooKeeper session: its client, its marker, and how long it is certain to stay alive.

#[cfg(all(test, feature = "testing"))]
mod tests;

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::future::join4;
use tokio::sync::{Notify, OnceCell, watch};
use zookeeper_client::{Acls, Client, CreateMode, CreateOptions, Error, MultiWriter, SessionState};

use super::clash::Above;
use super::connect::{Connection, Target};
use super::heartbeats::Heartbeats;
use super::paths::{NamePaths, Tree};
use super::record::{Counter, Holder};
use crate::backend::connection::task::within;
use crate::env::{Env, lock};
use crate::id::Instant;

/// The version of a session's marker until the session is fenced off.
const UNFENCED: i32 = 0;

pub(super) struct Session {
    pub(super) client: Client,
    /// The index of the configured member that the session is connected to.
    pub(super) member: usize,
    pub(super) target: Target,
    env: Arc<dyn Env>,
    /// The path of the session's marker, an ephemeral znode. Every write checks its version. Once
    /// that has changed, earlier requests of the session can no longer take effect.
    pub(super) marker: String,
    /// The session id in hex, which is also the name of the marker znode.
    pub(super) id: String,
    /// The session timeout that the servers have granted.
    pub(super) timeout: Duration,
    acls: Acls<'static>,
    heartbeats: Mutex<Heartbeats>,
    /// Notified whenever a heartbeat is confirmed.
    heartbeat_confirmed: Notify,
    /// Set once the marker exists. A read-only client creates it just before its first write.
    pub(super) registered: OnceCell<()>,
    /// Interrupts the running requests, each of which holds a receiver.
    interruption: watch::Sender<()>,
    replies: AtomicU64,
    closing: Mutex<Closing>,
}

/// When to close the session after it is dropped. Closing it frees its locks.
#[derive(Clone, Copy)]
enum Closing {
    /// Holders may rely on the session's locks until this time.
    NotBefore(Instant),
    /// The node was dropped, so no holder is left.
    AtOnce,
}

/// The stored state of a name.
pub(super) struct NameState {
    /// The counter and the version of its znode. `None` if the znode does not exist.
    pub(super) counter: Option<(Counter, i32)>,
    pub(super) lock: Option<StoredLock>,
    /// Whether the name's znode is ephemeral, which means that it is a lock or a waiter of another
    /// prefix.
    pub(super) is_anothers_lock: bool,
    /// Whether the name's znode has data that is not a counter, and so belongs to another program.
    pub(super) has_foreign_data: bool,
    /// The parent znode. It is read only if the name could be mistaken for another prefix's lock.
    pub(super) above: Option<Above>,
}

impl NameState {
    /// The counter's value, or `None` if there is no counter. A stored 0 means that there is none.
    pub(super) fn counter_value(&self) -> Option<u64> {
        let (counter, _) = self.counter?;
        if counter.value == 0 {
            return None;
        }

        Some(counter.value)
    }

    /// The holder. `None`: there is no lock, or its content is invalid.
    pub(super) fn holder(&self) -> Option<&Holder> {
        self.lock.as_ref()?.holder.as_ref()
    }
}

pub(super) struct StoredLock {
    /// The holder, or `None` if the znode's data is not a valid lock record.
    pub(super) holder: Option<Holder>,
    pub(super) version: i32,
    /// When it was last written, in milliseconds of the leader's clock.
    pub(super) written: i64,
}

impl Session {
    pub(super) fn new(
        connection: Connection,
        member: usize,
        env: Arc<dyn Env>,
        tree: &Tree,
        acls: Acls<'static>,
        heartbeats: Heartbeats,
    ) -> Self {
        let Connection { client, target, .. } = connection;
        let timeout = client.session_timeout();
        let id = format!("{:016x}", client.session_id().0);
        Self {
            client,
            member,
            target,
            closing: Mutex::new(Closing::NotBefore(env.now())),
            env,
            marker: tree.session(&id),
            id,
            timeout,
            acls,
            heartbeats: Mutex::new(heartbeats),
            heartbeat_confirmed: Notify::new(),
            registered: OnceCell::new(),
            interruption: watch::Sender::new(()),
            replies: AtomicU64::new(0),
        }
    }

    /// Keeps the session open until `end`, even if another session replaces it.
    pub(super) fn keep_open_until(&self, end: Instant) {
        if let Closing::NotBefore(time) = &mut *lock(&self.closing) {
            *time = end.max(*time);
        }
    }

    /// Records that none of the session's locks is held any more, so it can close as soon as it is
    /// dropped.
    pub(super) fn forget_locks(&self) {
        *lock(&self.closing) = Closing::NotBefore(self.env.now());
    }

    pub(super) fn close_on_drop(&self) {
        *lock(&self.closing) = Closing::AtOnce;
    }

    /// Fails the running requests.
    pub(super) fn interrupt(&self) {
        self.interruption.send_replace(());
    }

    pub(super) async fn until_interrupted(&self) {
        // The sender lives in `self`, so waiting cannot fail.
        let _ = self.interruption.subscribe().changed().await;
    }

    pub(super) fn has_running_requests(&self) -> bool {
        self.interruption.receiver_count() > 0
    }

    pub(super) async fn until_requests_end(&self) {
        self.interruption.closed().await;
    }

    pub(super) fn count_reply(&self) {
        self.replies.fetch_add(1, Ordering::Relaxed);
    }

    /// A number that grows while the member replies to requests.
    pub(super) fn replies(&self) -> u64 {
        self.replies.load(Ordering::Relaxed)
    }

    /// Whether the session is connected. While it is not, the client library would buffer requests
    /// and send them later.
    pub(super) fn is_connected(&self) -> bool {
        self.client.state() == SessionState::SyncConnected
    }

    pub(super) fn options(&self, mode: CreateMode) -> CreateOptions<'static> {
        mode.with_acls(self.acls)
    }

    /// Begins a transaction, which fails if a later session has fenced this one off.
    pub(super) fn begin(&self) -> Result<MultiWriter<'_>, Error> {
        let mut writer = self.client.new_multi_writer();
        writer.add_check_version(&self.marker, UNFENCED)?;
        Ok(writer)
    }

    /// Reads a name's znodes. A `sync` makes the member catch up with its leader first, so the
    /// result reflects all earlier requests of this session.
    pub(super) async fn read(&self, paths: &NamePaths) -> Result<NameState, Error> {
        // All requests are sent at once, and their replies come in order.
        let synced = self.client.sync(&paths.name);
        let name = self.client.get_data(&paths.name);
        let lock = self.client.get_data(&paths.lock);
        let above = async {
            match &paths.above {
                Some(path) => found(self.client.get_data(path).await),
                None => Ok(None),
            }
        };
        let (synced, name, lock, above) = join4(synced, name, lock, above).await;
        synced?;
        self.count_reply();

        let name = found(name)?;
        let is_anothers_lock = name.as_ref().is_some_and(|(_, stat)| stat.ephemeral_owner != 0);

        // An empty znode is a name without a counter, such as the folder of a nested prefix.
        let has_foreign_data =
            name.as_ref().is_some_and(|(data, _)| !data.is_empty() && Counter::parse(data).is_none());
        let counter = name.map(|(data, stat)| (Counter::parse(&data).unwrap_or_default(), stat.version));

        let lock = found(lock)?.map(|(data, stat)| StoredLock {
            holder: Holder::parse(&data),
            version: stat.version,
            written: stat.mtime,
        });
        let above = above?.map(|(data, stat)| Above::new(&data, stat.version));
        Ok(NameState { counter, lock, is_anothers_lock, has_foreign_data, above })
    }

    /// The time until which the session is certain to live, if a write sent at `sent` succeeds.
    pub(super) fn lives_until(&self, sent: Instant) -> Instant {
        lock(&self.heartbeats).lives_until(sent)
    }

    /// Whether the last heartbeat is so old that grants with this TTL are about to stall.
    pub(super) fn has_heartbeat_gap(&self, ttl: Duration) -> bool {
        lock(&self.heartbeats).has_gap(self.env.now(), ttl)
    }

    /// Waits until a successful write would prove that the session stays alive for at least
    /// `lasts`.
    pub(super) async fn wait_until_outlasts(&self, lasts: Duration) {
        loop {
            let heartbeat_confirmed = self.heartbeat_confirmed.notified();
            let now = self.env.now();
            if self.lives_until(now) >= now.saturating_add(lasts) {
                return;
            }
            // Poll as well, because an earlier heartbeat starts to count once its touch delay has
            // passed, without any notification.
            within(&*self.env, Duration::from_millis(20), heartbeat_confirmed).await;
        }
    }

    /// Sends a heartbeat. Fails if the session can never write again, because its marker was
    /// deleted.
    pub(super) async fn send_heartbeat(&self) -> Result<(), Error> {
        let sent = self.env.now();
        let had_marker = self.registered.initialized();

        // A heartbeat without a reply proves nothing, but the session may still live.
        let Ok(marker) = self.client.check_stat(&self.marker).await else { return Ok(()) };
        if had_marker && marker.is_none() {
            return Err(Error::NoNode);
        }

        lock(&self.heartbeats).confirmed(sent);
        self.heartbeat_confirmed.notify_waiters();
        Ok(())
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        let Closing::NotBefore(time) = *lock(&self.closing) else { return };
        if time <= self.env.now() {
            return;
        }

        // Dropping the client's last handle closes the session, so keep one until the locks have
        // expired.
        let client = self.client.clone();
        let ended = self.env.sleep_until(time);
        self.env.spawn(Box::pin(async move {
            ended.await;
            drop(client);
        }));
    }
}

/// An ephemeral znode that is deleted when this is dropped.
pub(super) struct Temporary<'a> {
    pub(super) session: &'a Session,
    pub(super) path: String,
}

impl Drop for Temporary<'_> {
    fn drop(&mut self) {
        // `delete` sends the request without being awaited. If it fails, the znode disappears with
        // the session.
        drop(self.session.client.delete(&self.path, None));
    }
}

/// Turns the error for a missing znode into `None`.
pub(super) fn found<T>(reply: Result<T, Error>) -> Result<Option<T>, Error> {
    match reply {
        Ok(found) => Ok(Some(found)),
        Err(Error::NoNode) => Ok(None),
        Err(error) => Err(error),
    }
}
