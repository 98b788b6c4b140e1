//! Observes who leads.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::future::{BoxFuture, Either, select};
use futures::stream::{BoxStream, FuturesUnordered};
use futures::{Stream, StreamExt};
use tokio::sync::watch;

use super::Election;
use super::feeds::{self, Feed};
use super::view::{Disconnected, Leader, LeaderStatus};
use crate::id::debug_as_message;
use crate::node::{NodeFuture, OwnerId};
use crate::{Instant, InvalidName, LockName, LockView, Locks};

/// The pause before the first query after a change. It doubles with every further query.
const FIRST_PAUSE: Duration = Duration::from_millis(4);

/// An observer reports a disconnection after this many inconclusive queries in a row. A single one
/// may just have coincided with a change of leader.
const MAX_UNCLEAR_QUERIES: u32 = 2;
/// [`Election::leader`] stops retrying after this many queries if the result is inconclusive, or if
/// the holder is not a candidate.
const MAX_LEADER_QUERIES: u32 = 3;
/// The number of queries to wait for a winner's announcement, which takes a round trip. After that,
/// the leader is reported as unknown.
const MAX_WINNER_QUERIES: u32 = 8;

/// After this many notifications without a change, the observer accepts only one more per regular
/// poll. Otherwise a faulty node could cause a busy loop of queries.
const MAX_IDLE_NOTIFICATIONS: u32 = 8;

/// The current state of an election.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub enum Observation {
    /// A majority of nodes names this leader.
    Leader(Leader),
    /// Nobody leads: no owner has a majority of the nodes, or the owner is not a candidate.
    NoLeader,
    /// The leader is unknown, because no majority of nodes confirms either a leader or a vacancy.
    /// The last known leader may still lead.
    Disconnected(Disconnected),
}

impl Observation {
    /// Whether both observations report the same state.
    fn is_same(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Leader(one), Self::Leader(other)) => {
                (one.epoch, &one.candidate, &one.value) == (other.epoch, &other.candidate, &other.value)
            }
            (Self::NoLeader, Self::NoLeader) | (Self::Disconnected(_), Self::Disconnected(_)) => true,
            _ => false,
        }
    }
}

/// A stream of changes in who leads an election, created by [`Election::observe`]. It never ends.
/// [`next`](Observer::next) can be used without importing a `Stream` trait.
///
/// An observer contacts the nodes only while it is polled. It holds nothing on them, so dropping it
/// leaves nothing behind.
#[must_use = "an observer does nothing until it is polled"]
pub struct Observer(BoxStream<'static, Observation>);

impl Observer {
    /// The next observation: first the current state, then every change.
    ///
    /// Cancel safe: if the future is dropped, the next call returns the observation that this one
    /// would have returned.
    pub async fn next(&mut self) -> Observation {
        match self.0.next().await {
            Some(observation) => observation,
            // The stream never ends.
            None => std::future::pending().await,
        }
    }
}

impl Stream for Observer {
    type Item = Observation;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Observation>> {
        self.0.poll_next_unpin(context)
    }
}

impl fmt::Debug for Observer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Observer").finish_non_exhaustive()
    }
}

/// The leader is unknown.
#[derive(Clone, thiserror::Error)]
#[non_exhaustive]
pub enum LeaderError {
    /// The name cannot be used.
    #[error(transparent)]
    InvalidName(#[from] InvalidName),
    /// The leader is unknown, because no majority of nodes confirms either a leader or a vacancy.
    #[error(transparent)]
    Disconnected(#[from] Disconnected),
}

debug_as_message!(LeaderError);

impl Election {
    /// The current leader, on which a majority of nodes agrees. `None` if nobody leads.
    ///
    /// Queries every node, as [`Locks::look`] does, and asks again if the query coincides with a
    /// change of leader. It waits for an unresponsive node only if that node's reply could change
    /// the result. The result may be outdated when it is returned. A leader that has just died is
    /// still reported until its lock has expired on the nodes.
    ///
    /// Cancel safe: it changes nothing.
    ///
    /// # Errors
    /// * [`LeaderError::Disconnected`] if too few nodes replied, if none of the replies has the
    ///   winner's announcement, or if the leader is being revoked.
    /// * [`LeaderError::InvalidName`] if the name is not a valid lock name.
    pub fn leader(&self) -> impl Future<Output = Result<Option<Leader>, LeaderError>> + Send + use<> {
        let election = self.clone();
        async move { election.find_leader().await }
    }

    fn find_leader(&self) -> BoxFuture<'_, Result<Option<Leader>, LeaderError>> {
        Box::pin(async move {
            let env = self.locks.env();

            for attempt in 1.. {
                let view = self.locks.look(self.name.clone()?.as_bytes()).await?;
                match LeaderStatus::of(&view) {
                    LeaderStatus::Leader { leader, .. } => return Ok(Some(*leader)),
                    LeaderStatus::Nobody => return Ok(None),
                    LeaderStatus::NoCandidate(_) if attempt >= MAX_LEADER_QUERIES => return Ok(None),
                    LeaderStatus::Winner(_) if attempt >= MAX_WINNER_QUERIES => {
                        return Err(Disconnected { view }.into());
                    }
                    LeaderStatus::Unclear if attempt >= MAX_LEADER_QUERIES || self.is_forked() => {
                        return Err(Disconnected { view }.into());
                    }
                    // Try again, because the query may have coincided with a change of leader.
                    LeaderStatus::Winner(_) | LeaderStatus::NoCandidate(_) | LeaderStatus::Unclear => {}
                }

                env.sleep_until(env.now().saturating_add(FIRST_PAUSE * attempt)).await;
            }

            Ok(None)
        })
    }

    /// Observes who leads, whether this candidate campaigns or not. The stream begins with the
    /// current state. After that it reports every change of the leader or of its
    /// [value](crate::Term::proclaim).
    ///
    /// Within one stream, neither epochs nor the values of one leader go backwards. A leadership
    /// that is shorter than a query of the nodes may be missed.
    ///
    /// ZooKeeper does not notify observers, so they see its changes only when they poll.
    ///
    /// The observer queries the nodes when a node reports that the leader's lock is free, and every
    /// [`poll_interval`](Election::poll_interval) in any case. If a `Locks` has more than 8
    /// observers of one election, the later ones share their queries.
    ///
    /// **Expect a new leader to be reported up to one poll interval late.** On Redis, a standby
    /// often takes the lock before the observer has seen that it was free.
    ///
    /// # Errors
    /// [`InvalidName`] if the name is not a valid lock name.
    pub fn observe(&self) -> Result<Observer, InvalidName> {
        let name = self.name.clone()?;
        if self.is_forked() {
            // A forked child has neither connections nor a timer, so report a single disconnection
            // and nothing after it.
            let locks = self.locks.clone();
            let only =
                async move { Observation::Disconnected(Disconnected { view: locks.inspect(name).await }) };
            return Ok(Observer(futures::stream::once(only).chain(futures::stream::pending()).boxed()));
        }

        let (feed, is_surplus) = self.locks.feeds.join(&name, self.poll_interval);

        let mut state = ObserverState::new(self.locks.clone(), name.clone(), self.poll_interval);
        if is_surplus {
            state.followed = Some(feed.subscribe(|sender| self.start_feed(name, sender)));
        }
        state._feed = Some(feed);

        let stream = futures::stream::unfold(state, |mut state| async move {
            let observation = state.next().await;
            Some((observation, state))
        });
        Ok(Observer(stream.boxed()))
    }

    /// Spawns the task that queries the nodes on behalf of all observers that follow the shared
    /// feed.
    fn start_feed(&self, name: LockName, sender: watch::Sender<feeds::Latest>) {
        let publisher = ObserverState::new(self.locks.clone(), name, self.poll_interval);
        self.locks.supervised_env().spawn(Box::pin(publisher.publish(sender)));
    }
}

/// The latest leader that the observer has seen.
struct Latest {
    /// The owner token of its lock, which identifies one leadership.
    owner: OwnerId,
    /// The number of values that this leader has proclaimed.
    revision: u64,
    leader: Leader,
}

/// The state of an observer.
struct ObserverState {
    locks: Locks,
    name: LockName,
    poll: Duration,
    /// The latest leader that was seen.
    latest: Option<Latest>,
    reported: Option<Observation>,
    /// How many queries in a row were unclear.
    unclear_queries: u32,
    /// The pause before the next query, unless a node notifies earlier.
    pause: Duration,
    /// The time of the latest query.
    queried_at: Option<Instant>,
    /// The number of notifications since the last change. Each regular poll decrements it.
    idle_notifications: u32,
    /// The nodes that sent a notification and have not shown the leader's key since. They are not
    /// watched, because they would notify again immediately.
    unwatched: Vec<usize>,
    /// The shared feed, if this name has too many observers for each to query the nodes. It is used
    /// after this observer's first query.
    followed: Option<watch::Receiver<feeds::Latest>>,
    /// Held only so that this observer is counted among the observers of its name.
    _feed: Option<Arc<Feed>>,
}

impl ObserverState {
    fn new(locks: Locks, name: LockName, poll: Duration) -> Self {
        Self {
            locks,
            name,
            poll,
            latest: None,
            reported: None,
            unclear_queries: 0,
            pause: FIRST_PAUSE,
            queried_at: None,
            idle_notifications: 0,
            unwatched: Vec::new(),
            followed: None,
            _feed: None,
        }
    }

    async fn next(&mut self) -> Observation {
        loop {
            let view = self.next_view().await;
            if let Some(found) = self.on_view(&view) {
                return found;
            }
        }
    }

    /// Queries the nodes and sends each result to the observers that follow the feed, until none of
    /// them is left.
    async fn publish(mut self, sender: watch::Sender<feeds::Latest>) {
        loop {
            let view = tokio::select! {
                biased;
                () = sender.closed() => return,
                view = self.next_view() => view,
            };
            // Process the result here too, because it determines how soon the next query is made.
            self.on_view(&view);
            sender.send_replace(self.queried_at.map(|at| (at, view)));
        }
    }

    /// The next state of the lock: from the feed if this observer follows one, and otherwise from
    /// the nodes.
    async fn next_view(&mut self) -> Arc<LockView> {
        if let Some(view) = self.next_view_from_feed().await {
            return view;
        }

        // The first query starts at once.
        let notifier = if self.queried_at.is_some() { self.wait().await } else { None };

        let started = self.locks.env().now();
        let view = self.locks.inspect(self.name.clone()).await;
        self.update_watches(notifier, &view);

        // An observer that follows the feed records the end of its query instead of the start. That
        // way it skips shared queries that overlapped this one, which may show an older state.
        self.queried_at = Some(if self.followed.is_some() { self.locks.env().now() } else { started });
        Arc::new(view)
    }

    /// Chooses the nodes to watch after a query. `notifier` is the node whose notification
    /// triggered the query, if any.
    fn update_watches(&mut self, notifier: Option<usize>, view: &LockView) {
        let Some(latest) = &self.latest else { return };
        self.unwatched.retain(|&node| !shows_key(view, node, latest.owner));

        // Stop watching the notifier if it did not show the leader's key. Query again soon, because
        // the release may be about to reach the other nodes.
        if let Some(node) = notifier
            && !shows_key(view, node, latest.owner)
        {
            self.unwatched.push(node);
            self.pause = FIRST_PAUSE;
        }
    }

    /// Waits for a result from the feed that is newer than this observer's last one. Returns `None`
    /// if the observer must query the nodes itself.
    async fn next_view_from_feed(&mut self) -> Option<Arc<LockView>> {
        let queried_at = self.queried_at?;
        let feed = self.followed.as_mut()?;

        let later = feed.wait_for(|latest| latest.as_ref().is_some_and(|(at, _)| *at > queried_at));
        let (at, view) = later.await.ok()?.clone()?;

        self.queried_at = Some(at);
        Some(view)
    }

    /// Processes the result of a query, and returns an observation if it differs from the last one
    /// reported.
    fn on_view(&mut self, view: &LockView) -> Option<Observation> {
        let found = self.interpret(view)?;
        if self.reported.as_ref().is_some_and(|reported| reported.is_same(&found)) {
            return None;
        }

        // Query often again, because more changes may follow soon.
        self.idle_notifications = 0;
        self.unwatched.clear();
        self.pause = FIRST_PAUSE;
        self.reported = Some(found.clone());
        Some(found)
    }

    /// Turns a view into an observation, making sure that it is never older than an earlier one.
    /// Returns `None` if there is nothing to report yet.
    fn interpret(&mut self, view: &LockView) -> Option<Observation> {
        let latest = self.latest.as_ref();

        match LeaderStatus::of(view) {
            // These nodes are outdated: a later leader was seen already.
            LeaderStatus::Leader { leader, .. }
                if latest.is_some_and(|latest| leader.epoch < latest.leader.epoch) =>
            {
                self.on_unclear_view(view, MAX_UNCLEAR_QUERIES)
            }
            LeaderStatus::Leader { owner, revision, leader } => {
                self.unclear_queries = 0;
                Some(self.on_leader(Latest { owner, revision, leader: *leader }))
            }
            // This is still the same leader, but the nodes that have its announcement did not reply
            // this time.
            LeaderStatus::Winner(owner) | LeaderStatus::NoCandidate(owner)
                if latest.is_some_and(|latest| latest.owner == owner) =>
            {
                None
            }
            LeaderStatus::Winner(_) => self.on_unclear_view(view, MAX_WINNER_QUERIES),
            LeaderStatus::Unclear => self.on_unclear_view(view, MAX_UNCLEAR_QUERIES),
            LeaderStatus::NoCandidate(_) | LeaderStatus::Nobody => {
                self.unclear_queries = 0;
                Some(Observation::NoLeader)
            }
        }
    }

    /// Reports a disconnection once `limit` views in a row have left the leader unknown.
    fn on_unclear_view(&mut self, view: &LockView, limit: u32) -> Option<Observation> {
        self.unclear_queries = self.unclear_queries.saturating_add(1);
        if self.unclear_queries < limit {
            return None;
        }

        Some(Observation::Disconnected(Disconnected { view: view.clone() }))
    }

    /// Records a leader, and reports it with its latest known value.
    fn on_leader(&mut self, seen: Latest) -> Observation {
        // Still the same leader, but these nodes have an earlier value.
        if let Some(latest) = &self.latest
            && latest.owner == seen.owner
            && seen.revision < latest.revision
        {
            return Observation::Leader(latest.leader.clone());
        }

        let leader = seen.leader.clone();
        self.latest = Some(seen);
        Observation::Leader(leader)
    }

    /// Waits until it is time for the next query. Returns the node whose notification ended the
    /// wait, if any.
    async fn wait(&mut self) -> Option<usize> {
        let env = self.locks.env();

        // Add jitter by sleeping for between half and all of the pause.
        let half = self.pause / 2;
        let spread = u64::try_from(half.as_nanos()).unwrap_or(u64::MAX).max(1);
        let pause = half.saturating_add(Duration::from_nanos(env.jitter() % spread));
        let timer = env.sleep_until(env.now().saturating_add(pause));
        let is_regular_poll = self.pause >= self.poll;
        self.pause = (self.pause * 2).min(self.poll);

        let mut watches = self.start_watches();
        if is_regular_poll {
            watches.extend(self.unwatched.iter().filter_map(|&node| self.start_key_check(node)));
        }

        let notification = std::pin::pin!(first_notification(watches, &mut self.unwatched));
        if let Either::Left((node, _)) = select(notification, timer).await {
            self.idle_notifications += 1;
            return Some(node);
        }

        if is_regular_poll {
            self.idle_notifications = self.idle_notifications.saturating_sub(1);
        }
        None
    }

    fn start_watches(&self) -> Watches {
        let watches = Watches::new();

        // Rely on polling if there is no leader, because a watch on a free lock completes
        // immediately. Do the same after too many notifications without a change.
        let has_leader = matches!(self.reported, Some(Observation::Leader(_)));
        if !has_leader || self.idle_notifications >= MAX_IDLE_NOTIFICATIONS {
            return watches;
        }

        for (index, node) in self.locks.nodes().iter().enumerate() {
            if self.unwatched.contains(&index) {
                continue;
            }

            // Skip nodes on which a watch joins the wait queue. That costs writes, and delays the
            // candidates behind it.
            if node.abilities().watch_joins_queue {
                continue;
            }

            let armed = Arc::clone(node).watch(self.name.clone());
            watches.push(Box::pin(async move { armed.await?.await.map(|()| NodeEvent::Notified(index)) }));
        }
        watches
    }

    /// Checks whether an unwatched node has the leader's key again. Regular queries may never show
    /// that, because they do not wait for the slowest nodes.
    fn start_key_check(&self, index: usize) -> Option<NodeFuture<NodeEvent>> {
        let owner = self.latest.as_ref()?.owner;
        let reply = Arc::clone(self.locks.nodes().get(index)?).inspect(self.name.clone());

        Some(Box::pin(async move {
            let has_key = reply.await?.owner == Some(owner);
            Ok(if has_key { NodeEvent::HasKey(index) } else { NodeEvent::LacksKey })
        }))
    }
}

/// An event from a node between two queries. The `usize` is the node's index.
enum NodeEvent {
    Notified(usize),
    HasKey(usize),
    LacksKey,
}

/// The running watches, and the checks of the unwatched nodes.
type Watches = FuturesUnordered<NodeFuture<NodeEvent>>;

/// Whether a node replied with this owner's key. A slow node may have the key without showing it,
/// because a query does not wait for every node.
fn shows_key(view: &LockView, node: usize, owner: OwnerId) -> bool {
    let Some(node) = view.nodes.get(node) else { return false };
    node.answer.as_ref().is_ok_and(|reply| reply.owner == Some(owner))
}

/// Returns the index of the first node that sends a notification. While waiting, removes nodes from
/// `unwatched` if they turn out to have the leader's key.
async fn first_notification(mut watches: Watches, unwatched: &mut Vec<usize>) -> usize {
    while let Some(result) = watches.next().await {
        match result {
            Ok(NodeEvent::Notified(node)) => return node,
            Ok(NodeEvent::HasKey(node)) => unwatched.retain(|&other| other != node),
            Ok(NodeEvent::LacksKey) | Err(_) => {}
        }
    }

    // All watches have ended without a notification, so leave it to the caller's timer.
    std::future::pending().await
}
