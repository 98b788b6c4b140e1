//! The fixture of a check: clients, names of its own, and time.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use super::check::{TestResult, Violation, ensure};
use super::client::{Claim, Client, fence};
use super::stage::Stage;
use crate::env::fresh_owner;
use crate::id::{Instant, LockName, Ttl};
use crate::node::{AcquireRequest, IdStatus, MemoryStatus, QueuePlace};

/// The time for which a check confirms that nothing changes.
pub(super) const MOMENT: Duration = Duration::from_millis(60);
/// The TTL of a lock whose end is awaited, unless the node keeps time more coarsely.
const SHORT: Duration = Duration::from_millis(200);
/// The TTL of a lock that no check outlives.
const LONG: Duration = Duration::from_secs(60);

/// The fixture of one check.
#[derive(Clone)]
pub(super) struct Fixture {
    pub(super) stage: Arc<Stage>,
    check: &'static str,
    names: Arc<AtomicU64>,
}

impl Fixture {
    pub(super) fn new(stage: &Arc<Stage>, check: &'static str) -> Self {
        Self { stage: Arc::clone(stage), check, names: Arc::default() }
    }

    pub(super) fn one(&self) -> &Client {
        &self.stage.one
    }

    pub(super) fn other(&self) -> &Client {
        &self.stage.other
    }

    /// A name that nobody has had, and an owner for it.
    pub(super) fn claim(&self) -> TestResult<Claim> {
        let number = self.names.fetch_add(1, Ordering::Relaxed);
        self.claim_to(format!("{}-{number}", self.check))
    }

    pub(super) fn claim_to(&self, name: impl AsRef<[u8]>) -> TestResult<Claim> {
        let name = LockName::new(name).map_err(|why| Violation::new("a name", why.to_string()))?;
        let owner =
            fresh_owner(&*self.one().env).map_err(|why| Violation::new("an owner", why.to_string()))?;
        Ok(Claim { name, owner })
    }

    /// A claim to the same name by another owner.
    pub(super) fn rival(&self, of: &Claim) -> TestResult<Claim> {
        self.claim_to(of.name.as_bytes())
    }

    /// A claim that was granted to `client` with this TTL.
    pub(super) async fn held_by(&self, client: &Client, ttl: Ttl) -> TestResult<(Claim, Instant)> {
        let claim = self.claim()?;
        let sent = client.acquire(&claim, ttl).await?.granted("a free name")?.sent;
        Ok((claim, sent))
    }

    /// A claim that was granted with this TTL, and its fencing counter.
    pub(super) async fn counted(&self, ttl: Ttl) -> TestResult<(Claim, u64)> {
        let claim = self.claim()?;
        let reply = self.one().send_acquire(self.fenced(&claim, ttl)).await?;
        let counter = reply.granted("a free name")?.counter()?;
        Ok((claim, counter))
    }

    /// An acquisition with a fence where there are counters.
    pub(super) fn fenced(&self, claim: &Claim, ttl: Ttl) -> AcquireRequest {
        let mut request = self.one().acquisition(claim, ttl);
        if self.stage.abilities.fencing {
            let (now, _) = self.one().node_micros();
            request.fence = Some(fence(now, 1));
        }
        request
    }

    pub(super) async fn sleep(&self, duration: Duration) {
        self.one().sleep(duration).await;
    }

    pub(super) fn now(&self) -> Instant {
        self.one().env.now()
    }

    pub(super) fn short(&self) -> Ttl {
        self.ttl(SHORT.max(self.stage.abilities.ttl_granularity))
    }

    pub(super) fn long(&self) -> Ttl {
        self.ttl(LONG)
    }

    /// The nearest TTL that the node accepts.
    pub(super) fn ttl(&self, wanted: Duration) -> Ttl {
        let longest = self.stage.abilities.longest_ttl.unwrap_or(Ttl::MAX);
        let ttl = wanted.min(longest).clamp(Ttl::MIN, Ttl::MAX);
        Ttl::new(ttl).unwrap_or_else(|_| Ttl::from_const(Ttl::MIN))
    }

    /// Until when a grant of `ttl` that was asked for at `sent` must last, with the drift that the
    /// quorum allows for.
    pub(super) fn lasts_until(&self, sent: Instant, ttl: Ttl) -> Instant {
        let drift = ttl.get() / 100 + Duration::from_millis(2);
        sent.saturating_add(ttl.get().saturating_sub(drift))
    }

    /// Whether an entry that joined a wait queue at `since`, with a long TTL, may have expired by
    /// now.
    pub(super) fn may_have_left_queue(&self, since: Instant) -> bool {
        self.now() >= self.lasts_until(since, self.ttl(QueuePlace::lifetime(self.long())))
    }

    /// The name is free, and stays so for a moment.
    pub(super) async fn stays_free(&self, claim: &Claim, when: &str) -> TestResult {
        self.stays(claim, false, &format!("{when}, the name is free and stays so")).await
    }

    /// The name is held, and stays so for a moment.
    pub(super) async fn stays_held(&self, claim: &Claim, when: &str) -> TestResult {
        self.stays(claim, true, &format!("{when}, the name is held and stays so")).await
    }

    async fn stays(&self, claim: &Claim, held: bool, expected: &str) -> TestResult {
        for _ in 0..4 {
            for client in [self.one(), self.other()] {
                let inspection = client.inspect(&claim.name).await?.value;
                ensure!(inspection.held == held, expected; "an inspection shows {inspection:?}");
            }
            self.sleep(MOMENT / 4).await;
        }
        Ok(())
    }

    /// Checks that each inspection before `until` finds the name held.
    pub(super) async fn held_until(&self, claim: &Claim, until: Instant, expected: &str) -> TestResult {
        let started = self.now();
        let step = until.saturating_since(started) / 24;

        loop {
            let inspection = self.other().inspect(&claim.name).await?;
            // An inspection whose reply came later says nothing of the time before.
            if inspection.received >= until {
                return Ok(());
            }

            let early = until.saturating_since(inspection.received);
            ensure!(inspection.value.held, expected; "it was free {early:?} too early");
            self.sleep(step.max(Duration::from_millis(1))).await;
        }
    }

    /// Checks that the name is held at least until the distant time `until`, by its remaining TTL.
    /// If the node reports none, checks only that the name outlasts shorter TTLs.
    pub(super) async fn held_for_long(&self, claim: &Claim, until: Instant, expected: &str) -> TestResult {
        let inspection = self.other().inspect(&claim.name).await?;
        if inspection.value.held
            && let Some(left) = inspection.value.remaining
        {
            let end = self.latest_end(inspection.received, left);
            ensure!(end >= until, expected; "an inspection shows that {left:?} are left");
            return Ok(());
        }

        let rounding = 4 * self.stage.abilities.ttl_granularity;
        let short = self.now().saturating_add(self.short().get()).saturating_add(rounding);
        self.held_until(claim, short.min(until), expected).await
    }

    /// Whether a reply has a remaining time that is possible for a long TTL that was requested at
    /// `sent`.
    pub(super) fn fits_long_ttl(
        &self,
        remaining: Option<Duration>,
        received: Instant,
        sent: Instant,
    ) -> bool {
        let Some(remaining) = remaining else { return false };

        let ttl = self.long();
        let lasts_long_enough = self.latest_end(received, remaining) >= self.lasts_until(sent, ttl);
        let max_remaining = 2 * ttl.get().max(Duration::from_secs(5));
        lasts_long_enough && remaining <= max_remaining
    }

    /// The latest expiry that a reply can mean, since a node may round the remaining time down.
    fn latest_end(&self, received: Instant, remaining: Duration) -> Instant {
        let slack = self.stage.abilities.ttl_granularity.saturating_add(Duration::from_millis(5));
        received.saturating_add(remaining).saturating_add(slack)
    }

    /// Polls until the name is free.
    pub(super) async fn becomes_free(&self, claim: &Claim, expected: &str) -> TestResult {
        self.eventually(expected, async || {
            let inspection = self.other().inspect(&claim.name).await?.value;
            Ok(if inspection.held { Err(format!("an inspection shows {inspection:?}")) } else { Ok(()) })
        })
        .await
    }

    /// Repeats a check until it succeeds. `Ok(Err(_))` describes the state that it has found
    /// instead.
    pub(super) async fn eventually(
        &self,
        expected: &str,
        condition: impl AsyncFnMut() -> TestResult<Result<(), String>>,
    ) -> TestResult {
        self.one().eventually(expected, condition).await
    }

    /// Waits until both clients can use the store, and it grants.
    pub(super) async fn be_ready(&self) -> TestResult {
        self.one().until_ok("a store that answers both clients", async || self.prepare_store().await).await
    }

    async fn prepare_store(&self) -> TestResult {
        for client in [&self.stage.one, &self.stage.other, &self.stage.elsewhere] {
            // A new etcd or ZooKeeper has a quarantine, but no marker.
            if client.probe().await?.id_status.is_some_and(IdStatus::is_quarantined) {
                self.stage.init(client).await?;
            }
        }

        for client in [&self.stage.one, &self.stage.elsewhere] {
            if self.stage.is_guarded() && !is_admitted(client.node.memory_status()) {
                let status = self.stage.init(client).await?;
                return Err(Violation::new("an admitted node", format!("{status:?}")));
            }
        }

        self.expect_same_marker()
    }

    /// Waits until both clients know the marker that is there.
    pub(super) async fn agree(&self) -> TestResult {
        let check = async || {
            self.one().probe().await?;
            self.other().probe().await?;
            self.expect_same_marker()
        };
        self.one().until_ok("both clients see the same marker", check).await
    }

    fn expect_same_marker(&self) -> TestResult {
        let one = self.one().node.memory_status();
        let other = self.other().node.memory_status();
        ensure!(one == other, "the same marker"; "{one:?} and {other:?}");
        Ok(())
    }
}

fn is_admitted(status: MemoryStatus) -> bool {
    matches!(status, MemoryStatus::Marked(marker) if marker.floor.is_some())
}
