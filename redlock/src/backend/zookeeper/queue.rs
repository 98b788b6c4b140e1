//! The queue of waiters for a lock, which ensures that a release wakes only one of them.
//!
//! Each waiter has an ephemeral sequential znode below the lock's name, and watches the waiter
//! ahead of it. The first waiter watches the lock.

use std::collections::HashMap;
use std::panic::AssertUnwindSafe;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{Either, select};
use tokio::sync::oneshot;
use zookeeper_client::{CreateMode, Error, EventType, OneshotWatcher};

use super::eviction::evict_stalled;
use super::paths::{NamePaths, waiter_number};
use super::record::Counter;
use super::session::{Session, Temporary};
use super::state::ZooKeeperState;
use crate::backend::connection::reconnect::ConnectionState;
use crate::backend::connection::task::within;
use crate::env::lock;
use crate::id::LockName;
use crate::node::{NodeError, NodeErrorKind, Watch};

/// How long a woken waiter keeps its place without requesting the lock.
pub(super) const WOKEN_TIMEOUT: Duration = Duration::from_millis(500);

/// Waiters that have been woken. Each keeps its place in the queue until this client's next acquire
/// of that lock has been answered.
#[derive(Debug, Default)]
pub(super) struct WokenWaiters {
    woken: Mutex<HashMap<LockName, Vec<oneshot::Sender<()>>>>,
}

impl WokenWaiters {
    /// An acquire for the name has got its reply, so its woken waiters may leave the queue.
    pub(super) fn replied(&self, name: &LockName) {
        // Dropping the senders notifies the waiters.
        drop(lock(&self.woken).remove(name));
    }

    /// Records a woken waiter. The receiver completes when that waiter may leave the queue.
    fn wake(&self, name: &LockName) -> oneshot::Receiver<()> {
        let (sender, replied) = oneshot::channel();
        lock(&self.woken).entry(name.clone()).or_default().push(sender);
        replied
    }

    /// Forgets the waiters that have left.
    fn prune(&self, name: &LockName) {
        let mut woken = lock(&self.woken);
        let Some(places) = woken.get_mut(name) else { return };

        places.retain(|waiter| !waiter.is_closed());
        if places.is_empty() {
            woken.remove(name);
        }
    }
}

/// Joins the queue. Completes once the watch is in place, so that no release can be missed.
pub(super) async fn watch(shared: Arc<ZooKeeperState>, name: LockName) -> Result<Watch, NodeError> {
    let (watching, watches) = oneshot::channel();
    let (wake_sender, wake_receiver) = oneshot::channel();
    let address = Arc::clone(&shared.address);

    // Wait in a separate task, which can still leave the queue after the caller has gone.
    let task_state = Arc::clone(&shared);
    shared.env.spawn(Box::pin(async move {
        let mut waiter = Waiter { shared: task_state, name, watching: Some(watching), wake_sender };
        if let Err(error) = waiter.wait().await {
            waiter.fail(error);
        }
    }));

    // Dropping this future also drops `wake_receiver`, which ends the task.
    watches.await.unwrap_or_else(|_| Err(session_ended(&address)))?;
    Ok(Box::pin(async move { wake_receiver.await.unwrap_or_else(|_| Err(session_ended(&address))) }))
}

fn session_ended(address: &Arc<str>) -> NodeError {
    NodeError::not_applied(address, NodeErrorKind::Disconnected, "the session has ended")
}

struct Waiter {
    shared: Arc<ZooKeeperState>,
    name: LockName,
    /// Signals that the waiter has joined the queue, and that its watch is active.
    watching: Option<oneshot::Sender<Result<(), NodeError>>>,
    /// Wakes the caller. The channel closes when the caller stops waiting.
    wake_sender: oneshot::Sender<Result<(), NodeError>>,
}

/// The event that ended a wait.
enum Turn {
    /// The watched znode has changed, or is gone.
    Changed,
    /// The caller has stopped waiting.
    Dropped,
    /// The session has ended, so the place in the queue is lost.
    Ended,
}

impl Waiter {
    /// Joins the queue, notifies the caller when it is its turn, and leaves.
    async fn wait(&mut self) -> Result<(), NodeError> {
        let session = self.shared.session().await?;
        let shared = Arc::clone(&self.shared);
        let turn = tokio::select! {
            biased;
            _ = shared.state.wait_for(|state| !is_of(state, &session)) => Turn::Ended,
            turn = self.wait_in(&session) => turn.map_err(|error| shared.failed(error))?,
        };

        if matches!(turn, Turn::Ended) {
            let detail = "the session has ended, so its place in the queue is lost";
            return Err(shared.error(NodeErrorKind::Disconnected, detail));
        }
        Ok(())
    }

    async fn wait_in(&mut self, session: &Session) -> Result<Turn, Error> {
        let paths = self.shared.tree.name(&self.name);
        let mine = self.enqueue(session, &paths).await?;
        // If the deletion fails, the waiters behind this one evict it.
        let _place = Temporary { session, path: paths.child(&mine) };

        let env = Arc::clone(&self.shared.env);
        let turn = tokio::select! {
            biased;
            turn = self.until_first(session, &paths, &mine) => turn?,
            Err(error) = evict_stalled(&*env, &session.client, &paths, &mine) => return Err(error),
        };

        if matches!(turn, Turn::Changed) {
            self.wake_caller().await;
        }
        Ok(turn)
    }

    /// Wakes the caller, and stays in the queue until its acquire is answered. Leaving immediately
    /// would wake the next waiter too.
    async fn wake_caller(&mut self) {
        let replied = self.shared.woken.wake(&self.name);
        let is_delivered = self.take_sender().send(Ok(())).is_ok();
        if is_delivered {
            within(&*self.shared.env, WOKEN_TIMEOUT, replied).await;
        }

        self.shared.woken.prune(&self.name);
    }

    /// Sends an error to the caller, on whichever channel it is currently waiting on.
    fn fail(&mut self, error: NodeError) {
        let sender = match self.watching.take() {
            Some(watching) => watching,
            None => self.take_sender(),
        };
        drop(sender.send(Err(error)));
    }

    /// Takes `wake_sender`, and leaves a closed channel in its place.
    fn take_sender(&mut self) -> oneshot::Sender<Result<(), NodeError>> {
        let (closed, _) = oneshot::channel();
        std::mem::replace(&mut self.wake_sender, closed)
    }

    /// Joins the back of the queue, and returns the name of the new znode.
    async fn enqueue(&self, session: &Session, paths: &NamePaths) -> Result<String, Error> {
        let options = session.options(CreateMode::EphemeralSequential);
        loop {
            match session.client.create(&paths.waiter(), b"", &options).await {
                Ok((_, number)) => return Ok(format!("{}{number}", NamePaths::WAITER)),
                // This name could clash with another prefix, so leave its creation to an acquire,
                // which checks the parent first.
                Err(Error::NoNode) if paths.above.is_some() => return Err(Error::NoNode),
                Err(Error::NoNode) => self.create_name(session, paths).await?,
                Err(error) => return Err(error),
            }
        }
    }

    /// Creates the name's znode without a counter, and registers it for sweeping.
    async fn create_name(&self, session: &Session, paths: &NamePaths) -> Result<(), Error> {
        let text = Counter::default().text();
        let persistent = session.options(CreateMode::Persistent);

        match session.client.create(&paths.name, text.as_bytes(), &persistent).await {
            Ok(_) => self.shared.used.note(&self.name, self.shared.env.now(), Duration::ZERO, Duration::ZERO),
            Err(Error::NodeExists) => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Waits until this waiter is the first, and the lock is free.
    async fn until_first(&mut self, session: &Session, paths: &NamePaths, mine: &str) -> Result<Turn, Error> {
        loop {
            let children = session.client.list_children(&paths.name).await?;
            let before = before(&children, mine);
            let watched = match before {
                Some(waiter) => paths.child(waiter),
                None => paths.lock.clone(),
            };

            let (stat, watcher) = session.client.check_and_watch_stat(&watched).await?;
            if stat.is_none() && before.is_some() {
                // The waiter before us has just left.
                continue;
            }

            self.confirm();
            if stat.is_none() {
                // The lock is free, and it is our turn.
                return Ok(Turn::Changed);
            }

            match self.event(watcher).await {
                // The znode was written or is gone. The next read shows which.
                Turn::Changed => {}
                turn => return Ok(turn),
            }
        }
    }

    /// Reports to the caller, once, that no release can be missed from now on.
    fn confirm(&mut self) {
        if let Some(watching) = self.watching.take() {
            drop(watching.send(Ok(())));
        }
    }

    /// Waits for a change of the watched znode, the end of the session, or the caller's departure.
    async fn event(&mut self, watcher: OneshotWatcher) -> Turn {
        let changed = std::pin::pin!(next_event(watcher));
        let dropped = std::pin::pin!(self.wake_sender.closed());

        match select(changed, dropped).await {
            Either::Left((EventType::Session, _)) => Turn::Ended,
            Either::Left(_) => Turn::Changed,
            Either::Right(_) => Turn::Dropped,
        }
    }
}

/// Whether `session` is still the node's current session.
fn is_of(state: &ConnectionState<Session>, session: &Arc<Session>) -> bool {
    state.session().is_some_and(|now| Arc::ptr_eq(now, session))
}

/// The waiter before `mine`: the last one with a lower number.
fn before<'a>(children: &'a [String], mine: &str) -> Option<&'a String> {
    let (_, nearest) = waiters_ahead(children, mine).max()?;
    Some(nearest)
}

/// The waiters with a lower number than `mine`, each with its number.
pub(super) fn waiters_ahead<'a>(
    children: &'a [String],
    mine: &str,
) -> impl Iterator<Item = (i64, &'a String)> + use<'a> {
    let own = waiter_number(mine).unwrap_or(i64::MIN);
    let waiters = children.iter().filter_map(|child| Some((waiter_number(child)?, child)));
    waiters.filter(move |&(number, _)| number < own)
}

/// Waits for a watch to fire.
///
/// The client library panics here if the session's task has died, which happens when a logger
/// panics. That is treated as the end of the session.
pub(super) async fn next_event(watcher: OneshotWatcher) -> EventType {
    match AssertUnwindSafe(watcher.changed()).catch_unwind().await {
        Ok(event) => event.event_type,
        Err(_panic) => EventType::Session,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waiter_watches_its_predecessor() {
        let children = ["lock", "wait-0000000009", "wait-0000000011", "wait-x", "wait-0000000002"];
        let children = children.map(str::to_owned);
        let before = |mine| before(&children, mine).map(String::as_str);
        assert_eq!(before("wait-0000000011"), Some("wait-0000000009"));
        assert_eq!(before("wait-0000000009"), Some("wait-0000000002"));
        assert_eq!(before("wait-0000000002"), None);
    }
}
