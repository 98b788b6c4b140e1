//! Waiters for a name form a queue, so that a release wakes only one of them. Each has an ephemeral
//! sequential znode below the name. Each watches the one before it, and the first one watches the lock.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::future::{Either, select};
use tokio::sync::oneshot;
use zookeeper_client::{CreateMode, Error, EventType, OneshotWatcher, SessionState};

use super::core::Core;
use super::paths::NamePaths;
use super::record::Counter;
use super::session::Session;
use crate::backend::common::reconnect::ConnectionState;
use crate::backend::common::task::{sleep, within};
use crate::env::lock;
use crate::id::LockName;
use crate::node::{NodeError, NodeErrorKind, Watch};

/// How long a woken waiter keeps its place without asking for the lock.
const KEEPS_PLACE: Duration = Duration::from_millis(500);

/// Woken waiters, which keep their places until their client's next acquire for the name has got its reply.
#[derive(Debug, Default)]
pub(super) struct WokenWaiters {
    woken: Mutex<HashMap<LockName, Vec<oneshot::Sender<()>>>>,
}

impl WokenWaiters {
    /// An acquire for the name has got its reply, so its woken waiters may leave the queue.
    pub(super) fn replied(&self, name: &LockName) {
        // Dropping the senders tells the waiters.
        drop(lock(&self.woken).remove(name));
    }

    fn wake(&self, name: &LockName) -> oneshot::Receiver<()> {
        let (sender, replied) = oneshot::channel();
        lock(&self.woken).entry(name.clone()).or_default().push(sender);
        replied
    }

    fn tidy(&self, name: &LockName) {
        let mut woken = lock(&self.woken);
        if let Some(places) = woken.get_mut(name) {
            places.retain(|waiter| !waiter.is_closed());
            if places.is_empty() {
                woken.remove(name);
            }
        }
    }
}

/// Takes a place in the queue. Completes once no release can be missed.
pub(super) async fn watch(core: Arc<Core>, name: LockName) -> Result<Watch, NodeError> {
    let (watching, watches) = oneshot::channel();
    let (tell, told) = oneshot::channel();
    let gone = {
        let node = Arc::clone(&core.address);
        move || NodeError::without_effect(&node, NodeErrorKind::Disconnected, "the session has ended")
    };
    let task = Arc::clone(&core);
    core.env.spawn(Box::pin(async move {
        let mut waiter = Waiter { core: task, name, watching: Some(watching), tell };
        if let Err(error) = waiter.wait().await {
            waiter.fail(error);
        }
    }));
    // Dropping this future also drops `told`, which ends the task.
    watches.await.unwrap_or_else(|_| Err(gone()))?;
    Ok(Box::pin(async move { told.await.unwrap_or_else(|_| Err(gone())) }))
}

struct Waiter {
    core: Arc<Core>,
    name: LockName,
    /// Signals that the waiter has joined the queue, and that its watch is active.
    watching: Option<oneshot::Sender<Result<(), NodeError>>>,
    /// Closed when nobody waits any more.
    tell: oneshot::Sender<Result<(), NodeError>>,
}

/// The event that came first.
enum Turn {
    Changed,
    /// Nobody waits any more.
    Dropped,
    /// The session has ended, and the place with it.
    Ended,
}

impl Waiter {
    async fn wait(&mut self) -> Result<(), NodeError> {
        let session = self.core.session().await?;
        let paths = self.core.tree.name(&self.name);
        let mine = self.line_up(&session, &paths).await.map_err(|error| self.core.failed(error))?;
        let path = paths.child(&mine);
        let turn = self.until_first(&session, &paths, &mine).await;
        match turn {
            Ok(Turn::Changed) => {
                let replied = self.core.woken.wake(&self.name);
                let tell = std::mem::replace(&mut self.tell, oneshot::channel().0);
                if tell.send(Ok(())).is_ok() {
                    within(&*self.core.env, KEEPS_PLACE, replied).await;
                }
                self.core.woken.tidy(&self.name);
            }
            Ok(Turn::Dropped) => {}
            Ok(Turn::Ended) => {
                let detail = "the session has ended, and the place in the queue with it";
                return Err(self.core.error(NodeErrorKind::Disconnected, detail));
            }
            Err(error) => {
                remove(&self.core, session, path).await;
                return Err(self.core.failed(error));
            }
        }
        remove(&self.core, session, path).await;
        Ok(())
    }

    fn fail(&mut self, error: NodeError) {
        match self.watching.take() {
            Some(watching) => drop(watching.send(Err(error))),
            None => {
                let tell = std::mem::replace(&mut self.tell, oneshot::channel().0);
                drop(tell.send(Err(error)));
            }
        }
    }

    /// Joins the queue's end; returns the last part of the path.
    async fn line_up(&self, session: &Session, paths: &NamePaths) -> Result<String, Error> {
        let options = session.options(CreateMode::EphemeralSequential);
        loop {
            match session.client.create(&paths.waiter(), b"", &options).await {
                Ok((_, number)) => return Ok(format!("{}{number}", NamePaths::WAITER)),
                // The next acquire creates the name, after a check of its parent.
                Err(Error::NoNode) if paths.above.is_some() => return Err(Error::NoNode),
                Err(Error::NoNode) => {
                    let (text, lasting) =
                        (Counter::default().text(), session.options(CreateMode::Persistent));
                    match session.client.create(&paths.name, text.as_bytes(), &lasting).await {
                        Ok(_) => {
                            let now = self.core.env.now();
                            self.core.used.note(&self.name, now, Duration::ZERO, Duration::ZERO);
                        }
                        Err(Error::NodeExists) => {}
                        Err(error) => return Err(error),
                    }
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Waits until this waiter is the first, and the lock is free.
    async fn until_first(
        &mut self,
        session: &Arc<Session>,
        paths: &NamePaths,
        mine: &str,
    ) -> Result<Turn, Error> {
        loop {
            let children = session.client.list_children(&paths.name).await?;
            let before = before(&children, mine);
            let watched = before.map_or_else(|| paths.lock.clone(), |child| paths.child(child));
            let (stat, watcher) = session.client.check_and_watch_stat(&watched).await?;
            match (stat, before) {
                // The lock is free, and it is our turn.
                (None, None) => {
                    self.confirm();
                    return Ok(Turn::Changed);
                }
                // The waiter before us has just left.
                (None, Some(_)) => continue,
                (Some(_), _) => self.confirm(),
            }
            match self.event(session, watcher).await {
                // The lock was extended or is gone. The next look shows which.
                Turn::Changed => {}
                turn => return Ok(turn),
            }
        }
    }

    fn confirm(&mut self) {
        if let Some(watching) = self.watching.take() {
            drop(watching.send(Ok(())));
        }
    }

    async fn event(&mut self, session: &Arc<Session>, watcher: OneshotWatcher) -> Turn {
        let replaced = std::pin::pin!(self.core.state.wait_for(|state| !is_of(state, session)));
        let changed = std::pin::pin!(watcher.changed());
        let ended = select(changed, replaced);
        match select(ended, std::pin::pin!(self.tell.closed())).await {
            Either::Left((Either::Left((event, _)), _)) if event.event_type != EventType::Session => {
                Turn::Changed
            }
            Either::Left(_) => Turn::Ended,
            Either::Right(_) => Turn::Dropped,
        }
    }
}

/// Whether this session is the present one.
fn is_of(state: &ConnectionState<Session>, session: &Arc<Session>) -> bool {
    state.session().is_some_and(|now| Arc::ptr_eq(now, session))
}

/// The waiter before `mine`: the last one with a lower number.
fn before<'a>(children: &'a [String], mine: &str) -> Option<&'a String> {
    let number = |child: &str| child.strip_prefix(NamePaths::WAITER)?.parse::<i64>().ok();
    let own = number(mine)?;
    let lower = children.iter().filter_map(|child| Some((number(child)?, child)));
    lower.filter(|&(number, _)| number < own).max().map(|(_, child)| child)
}

/// Leaves the queue as soon as there is a connection. Without the session the place is gone anyway.
async fn remove(core: &Core, session: Arc<Session>, path: String) {
    loop {
        match session.client.delete(&path, None).await {
            Err(Error::ConnectionLoss | Error::Timeout | Error::Custom(_)) => {}
            _ => return,
        }
        if !is_of(&core.state.now(), &session) || session.client.state() == SessionState::Expired {
            return;
        }
        sleep(&*core.env, Duration::from_millis(200)).await;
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
