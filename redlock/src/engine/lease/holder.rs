//! The current holder of a lease, and the hand-over to the next one in this process.

use std::sync::Arc;
use std::time::Duration;

use super::{Hold, HoldOptions, Inner, Lease};
use crate::engine::holder::HolderInfo;
use crate::id::{FencingToken, Instant, Ttl};
use crate::protocol::LostReason;

/// For so long a lease is handed over from one holder to the next. When it has taken longer, the network's share of the time
/// does not matter any more, and other processes have waited long enough.
const LONGEST: Duration = Duration::from_millis(100);

/// A grant that is older than this has waited for something else.
const FRESH: Duration = Duration::from_millis(1);

#[derive(Debug)]
pub(super) struct CurrentHolder {
    /// The TTL of renewals.
    pub(super) ttl: Ttl,
    /// The last token of its span, which a quorum stores.
    pub(super) top: Option<FencingToken>,
    /// The token of the current hold.
    pub(super) token: Option<FencingToken>,
    /// When the nodes have granted it.
    began: Instant,
    /// How long a quorum took to do so.
    took: Duration,
    /// When the current hold has begun.
    pub(super) acquired_at: Instant,
    /// No renewal is started after this point.
    renew_until: Option<Instant>,
    /// The renewal limit that the current hold has asked for.
    renew_limit: Option<Duration>,
    /// Metadata of the current holder. Sent with the next renewal.
    pub(super) info: HolderInfo,
    /// How many more holds may follow; `None`: it is never handed over.
    left: Option<u32>,
    /// When the validity ended, as things stood, for each hold that has handed it over. The current hold is the next.
    pub(super) former: Vec<Instant>,
}

/// The result of an attempt to hand over.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum HandoverResult {
    /// The hold has ended; the lease waits for the next.
    Passed,
    /// It is the turn of other processes.
    Bound,
    /// There is nothing to hand over, or it is not wanted.
    Never,
}

impl CurrentHolder {
    /// Nobody yet.
    pub(super) fn new(options: &HoldOptions, info: HolderInfo, started: Instant) -> Self {
        Self {
            ttl: options.ttl,
            top: None,
            token: None,
            began: started,
            took: Duration::ZERO,
            acquired_at: started,
            renew_until: None,
            renew_limit: options.renew_limit,
            info,
            left: options.handoff,
            former: Vec::new(),
        }
    }

    /// The nodes have granted: the first hold begins. `top`: the last of the tokens that were asked for.
    pub(super) fn granted(&mut self, top: Option<FencingToken>, took: Duration, now: Instant) {
        // Above every token before: each node's counter has moved by the whole span (docs/protocol.md, "Handing over").
        let first = |top: FencingToken| FencingToken::new(top.get().checked_sub(self.left?.into())?);
        self.token = top.and_then(first);
        // A node that counts no spans has given one token, which is the top.
        if self.token.is_none() && top.is_some() {
            (self.token, self.left) = (top, None);
        }
        (self.top, self.took, self.began, self.acquired_at) = (top, took, now, now);
        self.restart_renew_limit(now);
    }

    fn restart_renew_limit(&mut self, now: Instant) {
        self.renew_until = self.renew_limit.map(|limit| now.saturating_add(limit));
    }

    /// Its token is `token` at least from now on; whether a quorum stores that already. Nobody follows: the tokens behind it may be
    /// another's.
    pub(super) fn raise_token(&mut self, token: FencingToken) -> bool {
        self.left = None;
        self.token = self.token.max(Some(token));
        let is_stored = self.top >= Some(token);
        self.top = self.top.max(Some(token));
        is_stored
    }

    /// The number of the current hold.
    pub(super) fn number(&self) -> usize {
        self.former.len()
    }

    fn is_past_renew_limit(&self, now: Instant) -> bool {
        self.renew_until.is_some_and(|limit| now >= limit)
    }

    pub(super) fn expiry_reason(&self, now: Instant) -> LostReason {
        if self.is_past_renew_limit(now) { LostReason::RenewLimit } else { LostReason::Expired }
    }
}

impl Lease {
    pub(crate) fn ttl(&self) -> Ttl {
        self.inner().holder.ttl
    }

    /// Since when the hold has lasted that has it now.
    pub(crate) fn held_since(&self) -> Instant {
        self.inner().holder.acquired_at
    }

    /// How long its nodes took to grant it.
    pub(crate) fn took(&self) -> Duration {
        self.inner().holder.took
    }

    /// Whether renewal has come to the limit that was set for it.
    pub(crate) fn is_past_renew_limit(&self) -> bool {
        self.inner().holder.is_past_renew_limit(self.now())
    }

    /// Counts the renewal limit and the minimum hold time from now. Returns whether the nodes must extend the lease
    /// for that: renewal had stopped, or they keep it for a time that began too long ago.
    pub(super) fn restart_times(&self) -> bool {
        self.restart_least_time();
        let mut inner = self.inner();
        let now = self.now();
        let holder = &mut inner.holder;
        // A round that outlasts its timeout was waiting for its caller.
        let is_old = now.saturating_since(holder.began) > FRESH || holder.took > self.node_timeout;
        let has_stopped = holder.is_past_renew_limit(now);
        holder.restart_renew_limit(now);
        has_stopped || (is_old && self.least_time.is_some())
    }

    /// The current hold.
    pub(crate) fn hold(self: &Arc<Self>) -> Hold {
        let inner = self.inner();
        self.hold_of(&inner)
    }

    /// The first hold of a lease that was just granted. `None` if its caller was polled so late that less than half
    /// of the TTL is left: the lease then waits for [`Lease::begin`], like one that was handed over.
    pub(crate) fn first_hold(self: &Arc<Self>) -> Option<Hold> {
        let mut inner = self.inner();
        let holder = &mut inner.holder;
        // A round may take a whole node timeout without any fault of the caller.
        let is_stale = holder.took > (holder.ttl.get() / 2).max(self.node_timeout);
        if is_stale && self.driver.protections.validity_check() {
            holder.renew_until = Some(holder.began.saturating_add(holder.ttl.get()));
            return None;
        }
        Some(self.hold_of(&inner))
    }

    fn hold_of(self: &Arc<Self>, inner: &Inner) -> Hold {
        let CurrentHolder { token, acquired_at, ttl, .. } = inner.holder;
        Hold { lease: Arc::clone(self), number: inner.holder.number(), token, acquired_at, ttl }
    }

    /// Ends `hold` in order, so that the next can begin, with the next token. Ending it, counting and making way is one step: a
    /// loss comes before it and ends this hold, or behind it and does not.
    pub(crate) fn pass_on(&self, hold: &Hold) -> HandoverResult {
        let protections = &self.driver.protections;
        let mut inner = self.inner();
        let now = self.now();
        let is_over = inner.session.end().is_some() || now >= self.lost_at_of(&inner);
        let valid_until = inner.session.valid_until();
        let holder = &mut inner.holder;
        let Some(left) = holder.left.filter(|_| !is_over && hold.number == holder.number()) else {
            return HandoverResult::Never;
        };
        let is_long = now.saturating_since(holder.began) >= LONGEST && protections.handoff_bound();
        let Some(left) = left.checked_sub(1).filter(|_| !is_long) else { return HandoverResult::Bound };
        holder.left = Some(left);
        if protections.handoff_token() {
            holder.token = holder.token.and_then(|token| FencingToken::new(token.get() + 1));
        }
        holder.former.push(valid_until);
        let held_for = now.saturating_since(std::mem::replace(&mut holder.acquired_at, now));
        // Whoever is to take it may not get to run: it must not be kept for ever.
        holder.renew_until = Some(now.saturating_add(holder.ttl.get()));
        drop(inner);
        self.driver.meters.handed_over(held_for);
        self.changed.notify_waiters();
        HandoverResult::Passed
    }

    /// Begins the next hold on its own terms; `None` if too little of the validity is left for it, or none.
    pub(crate) fn begin(self: &Arc<Self>, options: &HoldOptions) -> Option<Hold> {
        let info = options.info.now(&*self.driver.env);
        let mut inner = self.inner();
        let now = self.now();
        let is_over = inner.session.end().is_some() || now >= self.lost_at_of(&inner);
        let left = inner.session.valid_until().saturating_since(now);
        let holder = &mut inner.holder;
        let suits = !is_over && holder.ttl >= options.ttl && left >= options.ttl.get() / 2;
        if !suits && self.driver.protections.handoff_validity() {
            return None;
        }
        holder.ttl = options.ttl;
        holder.info = info;
        holder.acquired_at = now;
        holder.renew_limit = options.renew_limit;
        holder.restart_renew_limit(now);
        Some(self.hold_of(&inner))
    }

    /// Says this of the hold with that number, from the next extension on; not if it has been handed over.
    pub(super) fn introduce(&self, number: usize, text: Arc<str>) {
        let mut inner = self.inner();
        if number == inner.holder.number() {
            inner.holder.info = inner.holder.info.says(text);
        }
    }
}
