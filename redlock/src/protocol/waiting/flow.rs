//! Flow control: keeps a client's own traffic from delaying its renewals.
//!
//! Each node has an outbox and a window. A call or a renewal starts when a quorum of nodes has
//! capacity. A slower node skips the requests that expire in its outbox, and a later renewal
//! restores the lock there. A skipped request is a missing vote, so nothing here can grant a lock.
//!
//! A round that fails because of skipped requests does not count as an attempt.
//!
//! **Limit:** a busy client starts by sending a whole window of requests: 32 to a nearby node, and
//! up to 200 to one that is 80 ms away. The node must answer these requests from all busy clients
//! within one node timeout. A process that saturates the nodes delays all others by about an eighth
//! of its node timeout.

mod outbox;
#[cfg(test)]
mod tests;
mod window;

use std::cmp::Reverse;
use std::ops::Range;
use std::time::Duration;

use smallvec::SmallVec;

use super::absences::Absences;
use crate::id::{Instant, LockName, nanos};
use crate::protocol::Quorum;
use outbox::Outbox;
pub(crate) use outbox::{Departures, Envelope, RequestKind, Sent};

/// How long a node's capacity is ignored after one of its votes was rejected.
const ABSTENTION_TIME: Duration = Duration::from_secs(1);
/// A node counts as too slow once it has been skipping requests for this long. Until then, its
/// window may still be growing.
const MIN_LAG_TIME: Duration = Duration::from_secs(1);
/// After this long without skipping a request, a node counts as having caught up.
const LAG_RESET_TIME: Duration = Duration::from_secs(60);
/// The shortest time between two early renewals of all locks.
const RESTORE_PAUSE: Duration = Duration::from_secs(10);
/// Callers that lack the time for a round are shed only if at least this many are waiting.
pub(crate) const MIN_WAITERS_TO_SHED: usize = 8;
/// How many task wake-ups a call must have time for, in addition to its rounds. Shedding a caller
/// costs one wake-up, so this allows for several callers being shed in a row.
const WAKEUPS_IN_RESERVE: u32 = 16;

/// How a sent request ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RequestEnd {
    /// The node has replied.
    Replied,
    /// No reply has come in time.
    TimedOut,
    /// The request failed with an error other than a timeout.
    Failed,
}

/// The state of the connection to a node, based on its latest request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Link {
    /// The node replies, or has not failed yet.
    Replying,
    /// Requests fail immediately, so an empty outbox does not mean that the node has capacity.
    Failing,
    /// A request has timed out, and no other one got a reply meanwhile.
    Silent,
}

/// The wait limit of a call.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Budget {
    pub(crate) started: Instant,
    pub(crate) deadline: Instant,
    /// The number of locks that the call has yet to acquire.
    pub(crate) locks: u32,
}

impl Budget {
    fn for_each_lock(self) -> Duration {
        self.deadline.saturating_since(self.started) / self.locks.max(1)
    }

    /// Whether the call has too little time left to get its locks. `round` is the typical duration
    /// of a round, and `lag` is the runtime's delay in waking a task.
    pub(crate) fn is_too_late(self, round: Duration, lag: Duration, now: Instant) -> bool {
        // Estimate generously: allow twice the typical round for each lock, and add one extra lock
        // as a margin.
        let per_lock = round.saturating_mul(2).saturating_add(Duration::from_millis(1));
        let for_rounds = per_lock.saturating_mul(self.locks.saturating_add(1));
        let needed = for_rounds.saturating_add(lag.saturating_mul(WAKEUPS_IN_RESERVE));

        // Cap the estimate, so that slow nodes cannot make a call late from the start. For example,
        // a call for two locks within 1 s is never late in its first 250 ms.
        let wait_limit = self.deadline.saturating_since(self.started);
        let max_needed = wait_limit - wait_limit / 2 / self.locks.max(1);

        self.deadline.saturating_since(now) < needed.min(max_needed)
    }
}

/// A period in which a node skips requests.
#[derive(Clone, Copy)]
struct Lag {
    first: Instant,
    latest: Instant,
    is_reported: bool,
}

/// The traffic to one node.
struct NodeFlow<T> {
    outbox: Outbox<T>,
    link: Link,
    replied_at: Instant,
    /// The send time of the first request that timed out after the latest reply.
    unanswered_at: Option<Instant>,
    /// When a request last timed out while the node was silent.
    timed_out_at: Instant,
    /// When the node last replied after an unusually long silence with requests outstanding.
    gap_ended_at: Instant,
    /// The latest unusually long silence of the node. The range is empty if that silence closely
    /// followed another, because repeated silences suggest load rather than a stall.
    stall: Range<Instant>,
    abstains_until: Instant,
    lag: Option<Lag>,
}

/// The flow control of one client. `T` is a request.
pub(crate) struct Flow<T> {
    quorum: Quorum,
    nodes: Vec<NodeFlow<T>>,
    absences: Absences,
    /// A fixed limit for the open calls on a node, for tests.
    pub(crate) max_calls: usize,
    /// When all locks were last renewed early, to restore their keys on a node that had skipped
    /// requests.
    restored_at: Instant,
}

impl<T> Flow<T> {
    pub(crate) fn new(quorum: Quorum) -> Self {
        Self {
            quorum,
            nodes: (0..quorum.nodes()).map(|_| NodeFlow::new()).collect(),
            absences: Absences::new(quorum.nodes()),
            max_calls: usize::MAX,
            restored_at: Instant::default(),
        }
    }

    /// Counts a request as sent if it can go out now. On `None`, the caller must
    /// [`push`](Self::push) it.
    pub(crate) fn try_send(&mut self, node: usize, envelope: &Envelope, now: Instant) -> Option<Sent> {
        self.nodes[node].outbox.try_send(envelope, now)
    }

    /// Queues a request. If it is a release and the matching acquire has not been sent yet, neither
    /// is needed, so both are returned as dropped.
    pub(crate) fn push(
        &mut self,
        node: usize,
        name: &LockName,
        envelope: Envelope,
        request: T,
    ) -> Departures<T> {
        self.nodes[node].outbox.push(name, envelope, request)
    }

    /// Removes and returns the requests that have expired or can be sent now.
    pub(crate) fn advance(&mut self, node: usize, now: Instant) -> Departures<T> {
        let outbox = &mut self.nodes[node].outbox;

        let mut departures = Vec::new();
        outbox.drop_expired(now, &mut departures);
        outbox.send_next(now, &mut departures);
        departures
    }

    /// The time by which [`advance`](Self::advance) is due. `None` if no request waits.
    pub(crate) fn next_expiry(&self) -> Option<Instant> {
        self.nodes.iter().filter_map(|node| node.outbox.next_expiry()).min()
    }

    /// Frees the capacity of a request. If the node has gone silent, returns its unsent releases as
    /// dropped, so that their callers do not wait for a whole TTL.
    pub(crate) fn on_end(&mut self, node: usize, sent: Sent, end: RequestEnd, now: Instant) -> Departures<T> {
        let flow = &mut self.nodes[node];
        let mut dropped = Vec::new();
        match end {
            RequestEnd::Replied => self.on_reply(node, sent, now),
            RequestEnd::TimedOut => {
                let in_flight = flow.outbox.on_end(&sent);
                self.absences.on_failure(node, sent.at);
                flow.on_timeout(&sent, in_flight, now, &mut dropped);
            }
            RequestEnd::Failed => {
                flow.outbox.on_end(&sent);
                self.absences.on_failure(node, sent.at);
                flow.link = Link::Failing;
                flow.outbox.window.on_outage();
            }
        }

        dropped
    }

    /// Frees the capacity of a request that got a reply.
    #[inline]
    pub(crate) fn on_reply(&mut self, node: usize, sent: Sent, now: Instant) {
        let flow = &mut self.nodes[node];
        let in_flight = flow.outbox.on_end(&sent);
        self.absences.on_reply(node, now);
        flow.on_reply(&sent, in_flight, now);
    }

    /// Records the reply to a probe. `round_trip` is `None` for a node that does not report its
    /// clock.
    pub(crate) fn on_probe(&mut self, node: usize, round_trip: Option<Duration>, now: Instant) {
        self.absences.on_reply(node, now);
        if let Some(round_trip) = round_trip {
            self.nodes[node].outbox.window.on_probe(nanos(round_trip), now);
        }
    }

    pub(crate) fn on_failed_probe(&mut self, node: usize, sent: Instant) {
        self.absences.on_failure(node, sent);
    }

    /// The time from which all of `nodes` count as dead. Returns `None` if one of them is replying,
    /// or if the fleet has too few replying nodes for a quorum.
    pub(crate) fn dead_at(&self, nodes: &[usize]) -> Option<Instant> {
        if self.has_outage() {
            return None;
        }

        let mut latest = Instant::default();
        for &node in nodes {
            let round_trip = Duration::from_nanos(self.nodes[node].outbox.window.typical());
            let dead_at = self.absences.dead_at(node, round_trip)?;
            latest = latest.max(dead_at);
        }

        Some(latest)
    }

    /// Records a reply whose vote does not count, such as that of a node in quarantine.
    pub(crate) fn on_abstention(&mut self, node: usize, now: Instant) {
        self.nodes[node].abstains_until = now.saturating_add(ABSTENTION_TIME);
    }

    /// Records a skipped request. Returns `true` when it becomes clear that the node cannot keep
    /// up, once for each period of lag.
    pub(crate) fn on_skip(&mut self, node: usize, now: Instant) -> bool {
        let lag = self.nodes[node].lag.get_or_insert(Lag { first: now, latest: now, is_reported: false });
        let since_last_skip = now.saturating_since(lag.latest);
        lag.latest = now;

        // Restart the timing after a quiet spell, so that separate short bursts do not add up.
        if since_last_skip > MIN_LAG_TIME {
            lag.first = now;
        }
        if since_last_skip >= LAG_RESET_TIME {
            lag.is_reported = false;
        }

        if lag.is_reported || now.saturating_since(lag.first) < MIN_LAG_TIME {
            return false;
        }

        lag.is_reported = true;
        true
    }

    /// Whether to renew all locks now. This is needed if node `failed` has stopped replying, and
    /// another node may lack some keys because it recently skipped requests. A renewal restores
    /// those keys.
    pub(crate) fn must_restore(&mut self, failed: usize, now: Instant) -> bool {
        if self.nodes[failed].is_replying() || now.saturating_since(self.restored_at) < RESTORE_PAUSE {
            return false;
        }

        // Only recent skips count, and only those after the latest early renewal.
        let since = self.restored_at.max(now.saturating_sub(LAG_RESET_TIME));
        let may_lack_locks =
            self.nodes.iter().any(|node| node.is_replying() && node.has_skipped_since(since));
        if !may_lack_locks {
            return false;
        }

        self.restored_at = now;
        true
    }

    pub(crate) fn link(&self, node: usize) -> Link {
        self.nodes[node].link
    }

    /// Whether the node's next reply is not worth waiting for, because a request has just timed out
    /// there, and nothing was answered since.
    ///
    /// An older timeout says little about the next request. During an outage this is never true,
    /// because no round can succeed unless such a node returns.
    pub(crate) fn keeps_timing_out(&self, node: usize, node_timeout: Duration, now: Instant) -> bool {
        let NodeFlow { link, timed_out_at, .. } = self.nodes[node];

        // The next timeout is a pause and another node timeout away.
        let is_recent = now.saturating_since(timed_out_at) <= node_timeout.saturating_mul(2);
        link == Link::Silent && is_recent && !self.has_outage()
    }

    pub(crate) fn has_replied_since(&self, node: usize, since: Instant) -> bool {
        self.nodes[node].link == Link::Replying && self.nodes[node].replied_at >= since
    }

    /// How much of the node's latest stall happened after `since`.
    pub(crate) fn stalled_since(&self, node: usize, since: Instant) -> Duration {
        let stall = &self.nodes[node].stall;
        stall.end.saturating_since(stall.start.max(since))
    }

    /// Whether the node has yet to answer a request that was sent at or before `sent_by`.
    pub(crate) fn owes_reply(&self, node: usize, sent_by: Instant) -> bool {
        let NodeFlow { outbox, unanswered_at, .. } = &self.nodes[node];
        outbox.in_flight() > 0 && unanswered_at.unwrap_or(outbox.busy_since) <= sent_by
    }

    /// Whether too few nodes reply for a quorum.
    pub(crate) fn has_outage(&self) -> bool {
        self.quorum.blocked_by(self.nodes.iter().filter(|node| node.link != Link::Replying).count())
    }

    /// The number of acquires and queries that may start now.
    pub(crate) fn capacity_for_calls(&self, now: Instant) -> usize {
        let of_voters = self.of_quorum(|node| node.votes(now), |outbox| self.limited_capacity(outbox));
        if let Some(capacity) = of_voters {
            return capacity;
        }

        // Without a quorum of voters, still let calls start, so that they fail with a useful error.
        self.of_quorum(|_| true, |outbox| self.limited_capacity(outbox)).unwrap_or(0)
    }

    /// Whether [`capacity_for_calls`](Self::capacity_for_calls) exceeds `reserved`. Every call asks
    /// this, and on a healthy day it takes no sorting.
    pub(crate) fn has_capacity_beyond(&self, reserved: usize, now: Instant) -> bool {
        let has_room =
            |node: &&NodeFlow<T>| node.votes(now) && self.limited_capacity(&node.outbox) > reserved;
        let has_quorum = self.nodes.iter().filter(has_room).nth(self.quorum.size() - 1).is_some();
        has_quorum || self.capacity_for_calls(now) > reserved
    }

    /// The capacity of one node for calls, within `max_calls`.
    fn limited_capacity(&self, outbox: &Outbox<T>) -> usize {
        outbox.capacity_for_calls().min(self.max_calls.saturating_sub(outbox.open_calls()))
    }

    /// The number of renewals that may start now. There is no limit during an outage, so that every
    /// holder finds out about it.
    pub(crate) fn capacity_for_renewals(&self, now: Instant) -> usize {
        let of_voters =
            self.of_quorum(|node| node.is_replying() && !node.abstains(now), Outbox::capacity_for_renewals);
        if let Some(capacity) = of_voters {
            return capacity;
        }

        // Fall back on all nodes that reply, because quarantined nodes still accept renewals.
        self.of_quorum(NodeFlow::is_replying, Outbox::capacity_for_renewals).unwrap_or(usize::MAX)
    }

    /// Whether a call has too little time left for its rounds.
    ///
    /// The head of a long queue is always close to its deadline. If every head sent its round
    /// anyway, none would get a reply in time.
    pub(crate) fn is_too_late(&self, budget: Budget, now: Instant) -> bool {
        budget.is_too_late(self.typical_round(), Duration::ZERO, now)
    }

    /// The time in which the fastest quorum typically replies. Zero in an outage.
    pub(crate) fn typical_round(&self) -> Duration {
        let round_trip = self.of_quorum(NodeFlow::is_replying, |outbox| Reverse(outbox.window.typical()));
        round_trip.map_or(Duration::ZERO, |Reverse(nanos)| Duration::from_nanos(nanos))
    }

    /// The highest `value` that at least a quorum of the eligible nodes reaches. For example, the
    /// values 9, 5 and 2 give 5 if the quorum is two. Returns `None` if fewer than a quorum are
    /// eligible.
    fn of_quorum<V: Ord + Copy>(
        &self,
        is_eligible: impl Fn(&NodeFlow<T>) -> bool,
        value: impl Fn(&Outbox<T>) -> V,
    ) -> Option<V> {
        let eligible = self.nodes.iter().filter(|node| is_eligible(node));
        let mut values: SmallVec<V, 8> = eligible.map(|node| value(&node.outbox)).collect();
        values.sort_unstable();

        let lowest_in_best_quorum = values.len().checked_sub(self.quorum.size())?;
        Some(values[lowest_in_best_quorum])
    }
}

impl<T> NodeFlow<T> {
    fn new() -> Self {
        let never = Instant::default();
        Self {
            outbox: Outbox::new(),
            link: Link::Replying,
            replied_at: never,
            unanswered_at: None,
            timed_out_at: never,
            gap_ended_at: never,
            stall: never..never,
            abstains_until: never,
            lag: None,
        }
    }

    fn is_replying(&self) -> bool {
        self.link == Link::Replying
    }

    /// Whether the node can complete a quorum. One that is failing, or whose votes do not count, may
    /// have capacity but cannot.
    fn votes(&self, now: Instant) -> bool {
        self.link != Link::Failing && !self.abstains(now)
    }

    /// Whether a recent vote of this node did not count.
    fn abstains(&self, now: Instant) -> bool {
        now < self.abstains_until
    }

    fn has_skipped_since(&self, since: Instant) -> bool {
        self.lag.is_some_and(|lag| lag.latest > since)
    }

    /// Records a reply. If the node had been silent for unusually long, also records that as a
    /// stall.
    fn on_reply(&mut self, sent: &Sent, in_flight: usize, now: Instant) {
        let silent_since = self.unanswered_at.unwrap_or(sent.at).max(self.replied_at);
        if self.outbox.window.is_gap(now.nanos_since(silent_since)) {
            // Repeated gaps indicate load from other processes rather than a stall.
            let is_first_gap = silent_since.nanos_since(self.gap_ended_at) > sent.node_timeout;
            self.stall = if is_first_gap { silent_since..now } else { Range::default() };
            self.gap_ended_at = now;
        }

        self.link = Link::Replying;
        self.replied_at = now;
        self.unanswered_at = None;

        let was_stalled = sent.at < self.stall.end;
        self.outbox.window.on_reply(sent, in_flight, was_stalled, now);
    }

    /// Records a timeout. If the node has become silent, its unsent releases move to `dropped`.
    fn on_timeout(&mut self, sent: &Sent, in_flight: usize, now: Instant, dropped: &mut Departures<T>) {
        self.unanswered_at.get_or_insert(sent.at);
        self.outbox.window.on_timeout(sent, in_flight, now);

        // Do not treat the node as silent if the request timed out early, for example because of a
        // short wait limit.
        let had_time = now.nanos_since(sent.at) >= sent.node_timeout / 2;
        let has_replied_meanwhile = self.replied_at > sent.at;
        if !had_time || has_replied_meanwhile {
            return;
        }

        self.outbox.window.on_silence(sent, in_flight);
        if now.nanos_since(self.replied_at) >= self.outbox.window.timeout() / 2 {
            self.link = Link::Silent;
            self.timed_out_at = now;
            self.outbox.drop_releases(dropped);
        }
    }
}
