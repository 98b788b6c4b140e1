//! Tries the features that can fail although a plain lock works.
//!
//! A client hides such failures: waiters poll, and a quorum outvotes one node. So each node gets
//! the requests directly.

use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::time::Duration;

use redlock::node::{
    AcquireRequest, Blocker, ExtendRequest, Fence, Grant, LockMode, Node, NodeError, NodeFuture, QueuePlace,
    Raise, RefusalReason, ReleaseRequest, Reply, Ticket, Watch,
};
use redlock::preflight::{Finding, Severity};
use redlock::{Instant, LockName, OwnerToken, Ttl};

use super::codes;

/// The longest wait for a reply or a notification.
const TIMEOUT: Duration = Duration::from_secs(10);

/// A feature that is tried.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Feature {
    /// A holder extends its lock.
    Renewal,
    /// A waiter is notified of a release.
    Wakeups,
    /// Waiters keep their order.
    Queue,
    /// Two readers hold one lock.
    Shared,
}

impl Feature {
    pub(super) const ALL: [Self; 4] = [Self::Renewal, Self::Wakeups, Self::Queue, Self::Shared];

    /// The name in JSON.
    pub(super) fn key(self) -> &'static str {
        match self {
            Self::Renewal => "renewal",
            Self::Wakeups => "wakeups",
            Self::Queue => "queue",
            Self::Shared => "shared",
        }
    }

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Renewal => "renewal",
            Self::Wakeups => "wake-ups",
            Self::Queue => "the wait queue",
            Self::Shared => "shared locks",
        }
    }

    fn is_offered_by(self, node: &dyn Node) -> bool {
        match self {
            Self::Renewal => true,
            Self::Wakeups => node.abilities().notification,
            Self::Queue => node.abilities().has_queue,
            Self::Shared => node.abilities().can_share,
        }
    }
}

/// The result of one feature on one node.
pub(super) struct Outcome {
    pub(super) feature: Feature,
    node: Arc<str>,
    pub(super) result: Result<(), String>,
}

impl Outcome {
    /// The finding for a failure.
    pub(super) fn finding(&self) -> Option<Finding> {
        let why = self.result.as_ref().err()?;
        let (code, severity, effect, otherwise) = match self.feature {
            Feature::Renewal => (
                codes::RENEWAL_FAILS,
                Severity::Error,
                "a renewal failed, so holders can lose their locks",
                "replace the node",
            ),
            Feature::Wakeups => (
                codes::WAKEUPS_FAIL,
                Severity::Warning,
                "wake-ups failed, so waiters poll",
                "expect waiters to get the lock later, and in any order",
            ),
            Feature::Queue => (
                codes::QUEUE_FAILS,
                Severity::Warning,
                "the wait queue failed, so waiters can fail or lose their turn",
                "set waitQueue = false and ignore this warning",
            ),
            Feature::Shared => (
                codes::SHARED_LOCK_FAILS,
                Severity::Error,
                "the test of a shared lock failed, so readers can lose their locks",
                "avoid shared locks",
            ),
        };
        let advice =
            format!("check the user's permissions, the server and any proxy in front of it, or {otherwise}");
        Some(codes::finding(code, severity, Some(&self.node), format!("{effect}: {why}"), Some(&advice)))
    }
}

/// Tries all features of a node, under names that begin with `lock`. Tries none if the node is down
/// or in quarantine, which the report says already.
pub(super) async fn run(node: Arc<dyn Node>, lock: String, ttl: Duration) -> Vec<Outcome> {
    // The entries on a node with a queue must outlast a slow trial. Other stores may refuse such a
    // TTL.
    let ttl = if node.abilities().has_queue { TIMEOUT * 3 } else { ttl };
    let mut outcomes = Vec::new();
    for feature in Feature::ALL.into_iter().filter(|feature| feature.is_offered_by(&*node)) {
        let Ok(name) = LockName::new(format!("{lock}:{}", feature.key())) else { break };
        let Ok(ttl) = Ttl::new(ttl) else { break };
        let owners = std::array::from_fn(|_| random_owner());
        let trial = Trial { node: Arc::clone(&node), name, ttl, owners };

        let result = match trial.hold().await {
            Ok(true) => trial.run(feature).await,
            Ok(false) if outcomes.is_empty() => break,
            Ok(false) => Err("the node stopped granting locks".to_owned()),
            Err(error) => Err(error.detail),
        };
        trial.clean_up(feature).await;
        outcomes.push(Outcome { feature, node: node.address().into(), result });
    }
    outcomes
}

/// One name on one node. The first owner holds it at the start.
struct Trial {
    node: Arc<dyn Node>,
    name: LockName,
    ttl: Ttl,
    owners: [OwnerToken; 3],
}

impl Trial {
    /// Gives the name to the first owner. `false`: the node cannot grant now.
    async fn hold(&self) -> Result<bool, NodeError> {
        match tokio::time::timeout(TIMEOUT, self.node().acquire(self.request(0))).await {
            Ok(Err(error)) if !error.kind.is_transient() => Err(error),
            reply => Ok(matches!(reply, Ok(Ok(Reply::Granted(_))))),
        }
    }

    async fn run(&self, feature: Feature) -> Result<(), String> {
        match feature {
            Feature::Renewal => self.renewal().await,
            Feature::Wakeups => self.wakeups().await,
            Feature::Queue => self.queue().await,
            Feature::Shared => self.shared().await,
        }
    }

    async fn renewal(&self) -> Result<(), String> {
        // A node skips a renewal that would not add a millisecond.
        tokio::time::sleep(Duration::from_millis(5)).await;
        let renewal = ExtendRequest::new(self.name.clone(), self.owners[0], self.ttl, deadline());
        granted("the renewal", reply(self.node().extend(renewal)).await?).map(drop)
    }

    async fn wakeups(&self) -> Result<(), String> {
        let released = reply(self.node().watch(self.name.clone())).await?;
        self.release(0, LockMode::Exclusive).await?;
        notification(released).await?;
        if !self.node.abilities().has_queue {
            return Ok(());
        }
        // The watch of a lock also polls, so only this one shows that notifications arrive.
        let left = reply(self.node().watch_blocker(Blocker::Waiter(self.place(1)))).await?;
        reply(self.node().leave_queue(self.place(1))).await?;
        notification(left).await
    }

    async fn queue(&self) -> Result<(), String> {
        // Both are sent at once, because an entry expires soon.
        let (first, second) = tokio::join!(biased; reply(self.enqueue(1)), reply(self.enqueue(2)));
        let first = first?;
        let second = second?;

        let is_first_waiting =
            matches!(first, Reply::Refused(refusal) if refusal.reason == RefusalReason::Held);
        let is_second_behind =
            matches!(second, Reply::Refused(refusal) if refusal.ahead == Some(self.place(1).ticket));
        if !is_first_waiting || !is_second_behind {
            return Err("the second waiter was not placed behind the first".to_owned());
        }

        for owner in [1, 2] {
            reply(self.node().leave_queue(self.place(owner))).await?;
        }
        Ok(())
    }

    /// Requests the lock with a place in its wait queue.
    fn enqueue(&self, owner: usize) -> NodeFuture<Reply> {
        let mut request = self.request(owner);
        request.place = Some(self.place(owner));
        self.node().acquire(request)
    }

    async fn shared(&self) -> Result<(), String> {
        self.release(0, LockMode::Exclusive).await?;
        for owner in [1, 2] {
            let mut request = self.request(owner);
            request.mode = LockMode::Shared;
            request.fence = self.node.abilities().fencing.then(|| Fence::new(0, 1, Duration::ZERO));
            let grant = granted("a reader", reply(self.node().acquire(request)).await?)?;
            let mut renewal = ExtendRequest::new(self.name.clone(), self.owners[owner], self.ttl, deadline());
            renewal.mode = LockMode::Shared;
            renewal.fence = grant.counter.map(|counter| Raise::new(counter, Duration::ZERO));
            granted("the renewal", reply(self.node().extend(renewal)).await?)?;
        }
        for owner in [1, 2] {
            if !self.release(owner, LockMode::Shared).await? {
                return Err("a reader was gone after its renewal".to_owned());
            }
        }
        Ok(())
    }

    /// Releases what a trial may have left. Whatever stays expires.
    async fn clean_up(&self, feature: Feature) {
        let others = if feature == Feature::Shared { LockMode::Shared } else { LockMode::Exclusive };
        let _ = tokio::join!(
            self.release(0, LockMode::Exclusive),
            self.release(1, others),
            self.release(2, others)
        );
    }

    /// Returns whether the owner had the name.
    async fn release(&self, owner: usize, mode: LockMode) -> Result<bool, String> {
        let mut request = ReleaseRequest::new(self.name.clone(), self.owners[owner], None);
        request.mode = mode;
        Ok(reply(self.node().release(request)).await?.was_held)
    }

    fn request(&self, owner: usize) -> AcquireRequest {
        AcquireRequest::new(self.name.clone(), self.owners[owner], self.ttl, deadline())
    }

    fn place(&self, owner: usize) -> QueuePlace {
        QueuePlace::new(self.name.clone(), Ticket::new(owner as u64, 0))
    }

    fn node(&self) -> Arc<dyn Node> {
        Arc::clone(&self.node)
    }
}

fn random_owner() -> OwnerToken {
    let state = RandomState::new();
    OwnerToken::from_bytes(std::array::from_fn(|index| state.hash_one(index) as u8))
}

fn deadline() -> Instant {
    Instant::now().saturating_add(TIMEOUT)
}

async fn reply<T>(request: NodeFuture<T>) -> Result<T, String> {
    let reply = tokio::time::timeout(TIMEOUT, request).await;
    reply.map_err(|_| format!("no reply within {TIMEOUT:?}"))?.map_err(|error| error.detail)
}

async fn notification(watch: Watch) -> Result<(), String> {
    let notified = tokio::time::timeout(TIMEOUT, watch).await;
    notified.map_err(|_| format!("no notification within {TIMEOUT:?}"))?.map_err(|error| error.detail)
}

fn granted(what: &str, reply: Reply) -> Result<Grant, String> {
    match reply {
        Reply::Granted(grant) => Ok(grant),
        Reply::Refused(refusal) => Err(format!("{what} was refused: {}", refusal.reason)),
    }
}
