//! One client of the store: every operation, with the times of its request and reply.

use std::sync::Arc;
use std::time::Duration;

use futures::future::{Either, select};

use super::check::{TestResult, Violation, ensure};
use crate::env::Env;
use crate::id::{Instant, LockName, OwnerToken, Ttl};
use crate::node::{
    AcquireRequest, Blocker, ExtendRequest, Fence, Grant, Identity, Inspection, MarkRequest, MemoryStatus,
    Node, NodeFuture, Raise, RaiseRequest, Refusal, RefusalReason, ReleaseRequest, Released, Reply, Watch,
};

/// The timeout for an expected event. It is long because test machines are busy.
pub(super) const EVENT_TIMEOUT: Duration = Duration::from_secs(20);
/// For how long counters are kept after their locks.
const RETENTION: Duration = Duration::from_secs(600);

/// A name, and the owner that wants it.
#[derive(Debug, Clone)]
pub(super) struct Claim {
    pub(super) name: LockName,
    pub(super) owner: OwnerToken,
}

/// A reply, with the times of request and arrival. The node acted in between.
#[derive(Debug, Clone)]
pub(super) struct Timed<T> {
    pub(super) sent: Instant,
    pub(super) received: Instant,
    pub(super) value: T,
}

#[derive(Clone)]
pub(super) struct Client {
    pub(super) node: Arc<dyn Node>,
    pub(super) env: Arc<dyn Env>,
}

pub(super) fn fence(hint: u64, span: u64) -> Fence {
    Fence::new(hint, span, RETENTION)
}

pub(super) fn to(counter: u64) -> Raise {
    Raise::new(counter, RETENTION)
}

impl Client {
    pub(super) fn new(node: Arc<dyn Node>, env: Arc<dyn Env>) -> Self {
        Self { node, env }
    }

    pub(super) fn node(&self) -> Arc<dyn Node> {
        Arc::clone(&self.node)
    }

    pub(super) async fn sleep(&self, duration: Duration) {
        self.env.sleep_until(self.env.now().saturating_add(duration)).await;
    }

    /// Repeats a check until it succeeds. `Ok(Err(_))` describes the state that it has found
    /// instead.
    pub(super) async fn eventually(
        &self,
        expected: &str,
        mut condition: impl AsyncFnMut() -> TestResult<Result<(), String>>,
    ) -> TestResult {
        // Allow for the node's rounding of TTLs.
        let timeout = EVENT_TIMEOUT.saturating_add(4 * self.node.abilities().ttl_granularity);
        let end = self.env.now().saturating_add(timeout);
        let mut pause = Duration::from_millis(2);

        loop {
            let Err(found) = condition().await? else { return Ok(()) };
            ensure!(self.env.now() < end, expected; "{found}, still so after {timeout:?}");

            self.sleep(pause).await;
            pause = (2 * pause).min(Duration::from_millis(50));
        }
    }

    /// As [`eventually`](Self::eventually), for a store that may not work yet. A violation then
    /// only describes its state.
    pub(super) async fn until_ok(
        &self,
        expected: &str,
        mut check: impl AsyncFnMut() -> TestResult,
    ) -> TestResult {
        self.eventually(expected, async || Ok(check().await.map_err(|violation| violation.found))).await
    }

    /// A deadline that is late enough for any request.
    pub(super) fn in_time(&self) -> Instant {
        self.env.now().saturating_add(EVENT_TIMEOUT)
    }

    /// The node's own time in microseconds, as far as it is known, and how far it may be wrong.
    pub(super) fn node_micros(&self) -> (u64, u64) {
        match self.node.clock() {
            Some(reading) => (reading.at(self.env.now()), reading.most.abs_diff(reading.least) + 10_000),
            None => (self.env.wall_micros(), 1_000_000),
        }
    }

    /// Waits for a reply. Fails on an error or a timeout.
    pub(super) async fn reply<T>(&self, to: &str, future: NodeFuture<T>) -> TestResult<Timed<T>> {
        let sent = self.env.now();
        let timeout = self.env.sleep_until(sent.saturating_add(EVENT_TIMEOUT));

        let found = match select(future, timeout).await {
            Either::Left((Ok(value), _)) => return Ok(Timed { sent, received: self.env.now(), value }),
            Either::Left((Err(error), _)) => {
                format!("the error \"{error}\" ({:?}, effect: {:?})", error.kind, error.effect)
            }
            Either::Right(_) => format!("none after {EVENT_TIMEOUT:?}"),
        };
        Err(Violation::new(format!("an answer to {to}"), found))
    }

    pub(super) async fn probe(&self) -> TestResult<Identity> {
        Ok(self.reply("a probe", self.node().probe()).await?.value)
    }

    /// Probes until the node replies.
    pub(super) async fn connect(&self) -> TestResult {
        self.until_ok("a node that can be probed", async || self.probe().await.map(drop)).await
    }

    pub(super) fn acquisition(&self, claim: &Claim, ttl: Ttl) -> AcquireRequest {
        AcquireRequest::new(claim.name.clone(), claim.owner, ttl, self.in_time())
    }

    pub(super) async fn acquire(&self, claim: &Claim, ttl: Ttl) -> TestResult<Timed<Reply>> {
        self.send_acquire(self.acquisition(claim, ttl)).await
    }

    pub(super) async fn acquire_fenced(
        &self,
        claim: &Claim,
        ttl: Ttl,
        fence: Fence,
    ) -> TestResult<Timed<Reply>> {
        let request = AcquireRequest { fence: Some(fence), ..self.acquisition(claim, ttl) };
        self.send_acquire(request).await
    }

    pub(super) async fn send_acquire(&self, request: AcquireRequest) -> TestResult<Timed<Reply>> {
        let sent = self.env.now();
        let reply = self.reply("an acquire", self.node().acquire(request.clone())).await;

        // A store that stalls for a whole TTL may rightly fail, because its grant could have ended.
        let elapsed = self.env.now().saturating_since(sent);
        let has_stalled = (request.ttl.get()..EVENT_TIMEOUT).contains(&elapsed);
        if reply.is_err() && has_stalled {
            let request = AcquireRequest { ttl: self.ttl_after_stall(request.ttl), ..request };
            return self.reply("an acquire", self.node().acquire(request)).await;
        }
        reply
    }

    /// A TTL that a slow store can still grant. A check still sees its end within
    /// [`EVENT_TIMEOUT`].
    fn ttl_after_stall(&self, ttl: Ttl) -> Ttl {
        let longest = self.node.abilities().longest_ttl.unwrap_or(Ttl::MAX);
        Ttl::new((EVENT_TIMEOUT / 2).min(longest).max(ttl.get())).unwrap_or(ttl)
    }

    pub(super) fn extension(&self, claim: &Claim, ttl: Ttl) -> ExtendRequest {
        ExtendRequest::new(claim.name.clone(), claim.owner, ttl, self.in_time())
    }

    pub(super) async fn extend(&self, claim: &Claim, ttl: Ttl) -> TestResult<Timed<Reply>> {
        self.send_extend(self.extension(claim, ttl)).await
    }

    pub(super) async fn restore(&self, claim: &Claim, ttl: Ttl) -> TestResult<Timed<Reply>> {
        self.send_extend(ExtendRequest { restore: true, ..self.extension(claim, ttl) }).await
    }

    pub(super) async fn send_extend(&self, request: ExtendRequest) -> TestResult<Timed<Reply>> {
        self.reply("an extension", self.node().extend(request)).await
    }

    pub(super) async fn raise(&self, claim: &Claim, ttl: Ttl, counter: u64) -> TestResult<Timed<Reply>> {
        self.send_raise(self.raising(claim, ttl, counter)).await
    }

    pub(super) fn raising(&self, claim: &Claim, ttl: Ttl, counter: u64) -> RaiseRequest {
        RaiseRequest::new(claim.name.clone(), claim.owner, ttl, self.in_time(), to(counter))
    }

    pub(super) async fn send_raise(&self, request: RaiseRequest) -> TestResult<Timed<Reply>> {
        self.reply("a raise", self.node().raise(request)).await
    }

    pub(super) async fn release(&self, claim: &Claim) -> TestResult<Released> {
        self.release_behind(claim, None).await
    }

    /// Releases the claim, and checks that the reply has this value of `was_held`.
    pub(super) async fn expect_release(&self, claim: &Claim, was_held: bool, what: &str) -> TestResult {
        let released = self.release(claim).await?;
        ensure!(released.was_held == was_held, what; "{released:?}");
        Ok(())
    }

    pub(super) async fn release_behind(
        &self,
        claim: &Claim,
        unsettled: Option<Instant>,
    ) -> TestResult<Released> {
        let request = ReleaseRequest::new(claim.name.clone(), claim.owner, unsettled);
        Ok(self.reply("a release", self.node().release(request)).await?.value)
    }

    pub(super) async fn inspect(&self, name: &LockName) -> TestResult<Timed<Inspection>> {
        self.reply("an inspection", self.node().inspect(name.clone())).await
    }

    pub(super) async fn watch_blocker(&self, blocker: Blocker) -> TestResult<Watch> {
        Ok(self.reply("a watch", self.node().watch_blocker(blocker)).await?.value)
    }

    pub(super) async fn mark(&self, request: MarkRequest) -> TestResult<MemoryStatus> {
        Ok(self.reply("a change of the marker", self.node().mark(request)).await?.value)
    }

    pub(super) async fn roster(&self) -> TestResult<Option<Vec<u8>>> {
        Ok(self.probe().await?.roster)
    }

    /// `None` if the node keeps no roster.
    pub(super) async fn swap_roster(&self, expected: &[u8], new: &[u8]) -> TestResult<Option<Vec<u8>>> {
        let swap = self.node().swap_roster(expected.to_vec(), new.to_vec());
        let optional = Box::pin(async move {
            match swap.await {
                Err(error) if error.kind == crate::node::NodeErrorKind::Unsupported => Ok(None),
                stored => stored.map(Some),
            }
        });
        Ok(self.reply("a change of the roster", optional).await?.value)
    }
}

impl Timed<Reply> {
    /// Returns the grant. Fails on a refusal.
    pub(super) fn granted(self, what: &str) -> TestResult<Timed<Grant>> {
        let Self { sent, received, value } = self;
        match value {
            Reply::Granted(grant) => Ok(Timed { sent, received, value: grant }),
            Reply::Refused(refusal) => Err(Violation::new(
                format!("{what} is granted"),
                format!("refused: {} ({:?} left)", refusal.reason, refusal.remaining),
            )),
        }
    }

    /// Returns the refusal. Fails unless it has this reason.
    pub(super) fn refused(self, reason: RefusalReason, what: &str) -> TestResult<Timed<Refusal>> {
        let Self { sent, received, value } = self;
        let found = match value {
            Reply::Refused(refusal) if refusal.reason == reason => {
                return Ok(Timed { sent, received, value: refusal });
            }
            Reply::Refused(refusal) => format!("refused: {}", refusal.reason),
            Reply::Granted(grant) => format!("granted: {grant:?}"),
        };
        Err(Violation::new(format!("{what} is refused: {reason}"), found))
    }
}

impl Timed<Grant> {
    /// Returns the fencing counter. Fails if the grant has none.
    pub(super) fn counter(&self) -> TestResult<u64> {
        match self.value.counter {
            Some(counter) => Ok(counter),
            None => {
                Err(Violation::new("a grant that says where the counter stands", "the grant has no counter"))
            }
        }
    }
}
