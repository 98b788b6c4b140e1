//! One session at the ensemble: its client, its marker, and until when it is certain to live.

#[cfg(all(test, feature = "testing"))]
mod tests;

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::future::join4;
use tokio::sync::{Notify, OnceCell, watch};
use zookeeper_client::{Acls, Client, CreateMode, CreateOptions, Error, MultiWriter, SessionState, Stat};

use super::clash::Above;
use super::connect::{Connection, Target};
use super::heartbeats::Heartbeats;
use super::paths::{NamePaths, Tree};
use super::record::{Counter, Holder};
use crate::backend::common::task::within;
use crate::env::{Env, lock};
use crate::id::Instant;

/// The version of a marker whose session may write.
const UNFENCED: i32 = 0;

pub(super) struct Session {
    pub(super) client: Client,
    /// The index of the configured address that it uses.
    pub(super) member: usize,
    pub(super) target: Target,
    env: Arc<dyn Env>,
    /// The path of the session's marker, an ephemeral znode. Every write checks its version. Once that has
    /// changed, earlier requests of the session can no longer take effect.
    pub(super) marker: String,
    /// The last part of the marker's path.
    pub(super) id: String,
    /// The session timeout that the servers have granted.
    pub(super) timeout: Duration,
    acls: Acls<'static>,
    heartbeats: Mutex<Heartbeats>,
    /// Another heartbeat was confirmed.
    heartbeat_confirmed: Notify,
    /// Set once the marker exists. A reader creates it only before its first write.
    pub(super) registered: OnceCell<()>,
    /// Each running request has a receiver.
    interruption: watch::Sender<()>,
    replies: AtomicU64,
    closing: Mutex<Closing>,
}

/// When a dropped session is closed. That frees its locks.
#[derive(Clone, Copy)]
enum Closing {
    /// Holders may rely on its locks until then.
    NotBefore(Instant),
    /// The node was dropped, so no holder is left.
    AtOnce,
}

/// The stored state of a name.
pub(super) struct NameState {
    /// The counter and its version; `None`: there is no such znode.
    pub(super) counter: Option<(Counter, i32)>,
    pub(super) lock: Option<StoredLock>,
    /// The name's znode belongs to a session: it is a lock of another prefix.
    pub(super) is_anothers_lock: bool,
    /// Read only where the name could be taken for a lock.
    pub(super) above: Option<Above>,
}

impl NameState {
    /// The value of the counter. A znode with the value 0 has none.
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
    /// `None`: no lock has written it.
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

    /// Keeps the session open until then, also if another one replaces it.
    pub(super) fn keep_open_until(&self, end: Instant) {
        if let Closing::NotBefore(time) = &mut *lock(&self.closing) {
            *time = end.max(*time);
        }
    }

    /// Records that all of its locks so far have ended.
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

    /// Whether requests are sent at once. Without a connection the client would keep them and send them
    /// later.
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

    /// Reads a name. The member catches up with its leader first. So the read shows everything that this
    /// session has requested before.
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

        // Data that no lock has written counts as no counter, and is overwritten.
        let counter = name.map(|(data, stat)| (Counter::parse(&data).unwrap_or_default(), stat.version));

        let lock = found(lock)?.map(|(data, stat)| StoredLock {
            holder: Holder::parse(&data),
            version: stat.version,
            written: stat.mtime,
        });
        let above = above?.map(|(data, stat)| Above::new(&data, stat.version));
        Ok(NameState { counter, lock, is_anothers_lock, above })
    }

    /// Until when the session lives if a write that is sent now succeeds.
    pub(super) fn lives_until(&self, sent: Instant) -> Instant {
        lock(&self.heartbeats).lives_until(sent)
    }

    /// Whether a gap between heartbeats is about to hold up grants with this TTL.
    pub(super) fn has_heartbeat_gap(&self, ttl: Duration) -> bool {
        lock(&self.heartbeats).has_gap(self.env.now(), ttl)
    }

    /// Waits until a write that is sent now would prove that the session lives for this long.
    pub(super) async fn wait_until_outlasts(&self, lasts: Duration) {
        loop {
            let heartbeat_confirmed = self.heartbeat_confirmed.notified();
            let now = self.env.now();
            if self.lives_until(now) >= now.saturating_add(lasts) {
                return;
            }
            // An earlier heartbeat may begin to count without another one being sent.
            within(&*self.env, Duration::from_millis(20), heartbeat_confirmed).await;
        }
    }

    /// Sends a heartbeat. Fails if the session can never write again, because its marker was deleted.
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

        // The last handle of the client closes the session.
        let client = self.client.clone();
        let ended = self.env.sleep_until(time);
        self.env.spawn(Box::pin(async move {
            ended.await;
            drop(client);
        }));
    }
}

/// Turns the error for a missing znode into `None`.
pub(super) fn found(reply: Result<(Vec<u8>, Stat), Error>) -> Result<Option<(Vec<u8>, Stat)>, Error> {
    match reply {
        Ok(found) => Ok(Some(found)),
        Err(Error::NoNode) => Ok(None),
        Err(error) => Err(error),
    }
}
