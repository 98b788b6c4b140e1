//! Flow control: keeps a client's own traffic from delaying its renewals.
//!
//! Each node has an outbox and a window. A call or a renewal starts when a quorum of nodes has capacity. A slower node
//! skips the requests that expire in its outbox, and a later renewal restores the lock there. A skipped request is
//! a missing vote, so nothing here can grant a lock.

mod outbox;
#[cfg(test)]
mod tests;
mod window;

use std::ops::Range;
use std::time::Duration;

use smallvec::SmallVec;

use super::absences::Absences;
use crate::compact::SortFew as _;
use crate::id::{Instant, LockName, nanos};
use crate::protocol::Quorum;
use outbox::Outbox;
pub(crate) use outbox::{Departures, Envelope, RequestKind, Sent};

/// A node whose vote did not count adds no capacity for this long.
const ABSTENTION_TIME: Duration = Duration::from_secs(1);
/// A node cannot keep up if it still skips requests after this time. Before, its window may just be growing.
const MIN_LAG_TIME: Duration = Duration::from_secs(1);
/// A lag is over after this time without a skipped request.
const LAG_RESET_TIME: Duration = Duration::from_secs(60);
/// The shortest time between two early renewals of all locks.
const RESTORE_PAUSE: Duration = Duration::from_secs(10);
/// The number of waiting callers from which one without time for a round is shed.
pub(crate) const CROWD: usize = 8;

/// The end of a request that was sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RequestEnd {
    Replied,
    TimedOut,
    Failed,
}

/// The state of a node, by its latest request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Link {
    Replying,
    /// Requests fail at once, so the outbox is empty and says nothing.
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
}

/// A period in which a node skips requests.
#[derive(Clone, Copy)]
struct Lag {
    first: Instant,
    latest: Instant,
    is_reported: bool,
}

struct NodeFlow<T> {
    outbox: Outbox<T>,
    link: Link,
    replied_at: Instant,
    /// The time at which the first request was sent that has timed out since then.
    unanswered_at: Option<Instant>,
    /// The end of the latest gap: a period in which the node owed a reply, and sent none for unusually long.
    gap_ended_at: Instant,
    /// That gap, unless another one came just before it.
    stall: Range<Instant>,
    abstains_until: Instant,
    lag: Option<Lag>,
}

pub(crate) struct Flow<T> {
    quorum: Quorum,
    nodes: Vec<NodeFlow<T>>,
    absences: Absences,
    /// A fixed limit for the open calls on a node, for tests.
    pub(crate) max_calls: usize,
    /// The time of the latest early renewal.
    restored_at: Instant,
}

impl<T> Flow<T> {
    pub(crate) fn new(quorum: Quorum) -> Self {
        let never = Instant::default();
        let node = |_| NodeFlow {
            outbox: Outbox::new(),
            link: Link::Replying,
            replied_at: never,
            unanswered_at: None,
            gap_ended_at: never,
            stall: never..never,
            abstains_until: never,
            lag: None,
        };
        Self {
            quorum,
            nodes: (0..quorum.nodes()).map(node).collect(),
            absences: Absences::new(quorum.nodes()),
            max_calls: usize::MAX,
            restored_at: never,
        }
    }

    /// Counts a request as sent, unless it must wait. [`push`](Self::push) it then.
    pub(crate) fn try_send(&mut self, node: usize, envelope: &Envelope, now: Instant) -> Option<Sent> {
        self.nodes[node].outbox.try_send(envelope, now)
    }

    /// Stores a request. Returns the requests that are dropped instead.
    pub(crate) fn push(
        &mut self,
        node: usize,
        name: &LockName,
        envelope: Envelope,
        request: T,
    ) -> Departures<T> {
        let cancelled = self.nodes[node].outbox.push(name, envelope, request);
        cancelled.into_iter().flatten().map(|request| (request, None)).collect()
    }

    /// Takes the requests that have expired, and those that have capacity now.
    pub(crate) fn advance(&mut self, node: usize, now: Instant) -> Departures<T> {
        let (outbox, mut departures) = (&mut self.nodes[node].outbox, Vec::new());
        outbox.drop_expired(now, &mut departures);
        outbox.send_next(now, &mut departures);
        departures
    }

    /// The time by which [`advance`](Self::advance) is due. `None` if no request waits.
    pub(crate) fn next_expiry(&self) -> Option<Instant> {
        self.nodes.iter().filter_map(|node| node.outbox.next_expiry()).min()
    }

    /// Frees the capacity of a request. Returns the releases of a silent node, whose callers would wait for a TTL.
    pub(crate) fn on_end(&mut self, node: usize, sent: Sent, end: RequestEnd, now: Instant) -> Departures<T> {
        match end {
            RequestEnd::Replied => self.absences.on_reply(node, now),
            RequestEnd::TimedOut | RequestEnd::Failed => self.absences.on_failure(node, sent.at),
        }
        let (node, mut dropped) = (&mut self.nodes[node], Vec::new());
        let (took, in_flight) = (now.nanos_since(sent.at), node.outbox.in_flight());
        node.outbox.on_end(&sent);
        match end {
            RequestEnd::Replied => {
                let silent_since = node.unanswered_at.take().unwrap_or(sent.at).max(node.replied_at);
                if node.outbox.window.is_gap(now.nanos_since(silent_since)) {
                    // Gaps that repeat come from the requests of other processes.
                    let is_first = silent_since.nanos_since(node.gap_ended_at) > sent.node_timeout;
                    node.stall = if is_first { silent_since..now } else { Range::default() };
                    node.gap_ended_at = now;
                }
                (node.link, node.replied_at) = (Link::Replying, now);
                node.outbox.window.on_reply(&sent, in_flight, sent.at < node.stall.end, now);
            }
            RequestEnd::TimedOut => {
                node.unanswered_at.get_or_insert(sent.at);
                node.outbox.window.on_timeout(&sent, in_flight, now);
                // A wait limit may have left the node no time.
                if node.replied_at <= sent.at && took >= sent.node_timeout / 2 {
                    node.outbox.window.on_silence(&sent, in_flight);
                    if now.nanos_since(node.replied_at) >= node.outbox.window.timeout() / 2 {
                        node.link = Link::Silent;
                        node.outbox.drop_releases(&mut dropped);
                    }
                }
            }
            RequestEnd::Failed => {
                node.link = Link::Failing;
                node.outbox.window.on_outage();
            }
        }
        dropped
    }

    /// Records the reply to a probe. A node without a clock shows no round trip.
    pub(crate) fn on_probe(&mut self, node: usize, round_trip: Option<Duration>, now: Instant) {
        self.absences.on_reply(node, now);
        if let Some(round_trip) = round_trip {
            self.nodes[node].outbox.window.on_probe(nanos(round_trip), now);
        }
    }

    pub(crate) fn on_failed_probe(&mut self, node: usize, sent: Instant) {
        self.absences.on_failure(node, sent);
    }

    /// The time from which all these nodes count as dead. `None` if one of them replies, or no quorum does.
    pub(crate) fn dead_at(&self, nodes: &[usize]) -> Option<Instant> {
        let latest = nodes.iter().try_fold(Instant::default(), |latest, &node| {
            let round_trip = Duration::from_nanos(self.nodes[node].outbox.window.typical());
            Some(latest.max(self.absences.dead_at(node, round_trip)?))
        });
        latest.filter(|_| !self.has_outage())
    }

    /// Records a reply whose vote does not count, such as that of a node in quarantine.
    pub(crate) fn on_abstention(&mut self, node: usize, now: Instant) {
        self.nodes[node].abstains_until = now.saturating_add(ABSTENTION_TIME);
    }

    /// Records a skipped request. Returns `true` once for each lag, when it shows that the node cannot keep up.
    pub(crate) fn on_skip(&mut self, node: usize, now: Instant) -> bool {
        let lag = &mut self.nodes[node].lag;
        let running = lag.filter(|lag| now.saturating_since(lag.latest) < LAG_RESET_TIME);
        let was_reported = running.is_some_and(|lag| lag.is_reported);
        // Separate short bursts do not add up.
        let unbroken = running.filter(|lag| now.saturating_since(lag.latest) <= MIN_LAG_TIME);
        let first = unbroken.map_or(now, |lag| lag.first);
        let is_long = now.saturating_since(first) >= MIN_LAG_TIME;
        *lag = Some(Lag { first, latest: now, is_reported: was_reported || is_long });
        is_long && !was_reported
    }

    /// Whether all locks are to be renewed now, because this node has failed and another one has skipped some.
    pub(crate) fn must_restore(&mut self, failed: usize, now: Instant) -> bool {
        let since = self.restored_at.max(now.saturating_sub(LAG_RESET_TIME));
        let lacks_locks = |node: &NodeFlow<T>| {
            node.link == Link::Replying && node.lag.is_some_and(|lag| lag.latest > since)
        };
        let must = self.nodes[failed].link != Link::Replying
            && now.saturating_since(self.restored_at) >= RESTORE_PAUSE
            && self.nodes.iter().any(lacks_locks);
        if must {
            self.restored_at = now;
        }
        must
    }

    pub(crate) fn link(&self, node: usize) -> Link {
        self.nodes[node].link
    }

    pub(crate) fn has_replied_since(&self, node: usize, since: Instant) -> bool {
        self.nodes[node].link == Link::Replying && self.nodes[node].replied_at >= since
    }

    /// The part of the node's latest stall that lies after `since`.
    pub(crate) fn stalled_since(&self, node: usize, since: Instant) -> Duration {
        let stall = &self.nodes[node].stall;
        stall.end.saturating_since(stall.start.max(since))
    }

    /// Whether the node owes a reply, and got the request by this time.
    pub(crate) fn owes_reply(&self, node: usize, sent_by: Instant) -> bool {
        let NodeFlow { outbox, unanswered_at, .. } = &self.nodes[node];
        outbox.in_flight() > 0 && unanswered_at.unwrap_or(outbox.busy_since) <= sent_by
    }

    /// Whether too few nodes reply for a quorum.
    pub(crate) fn has_outage(&self) -> bool {
        self.quorum.blocked_by(self.nodes.iter().filter(|node| node.link != Link::Replying).count())
    }

    /// The number of acquires and queries that may start now.
    pub(crate) fn room_for_calls(&self, now: Instant) -> usize {
        let capacity = |outbox: &Outbox<T>| {
            outbox.capacity_for_calls().min(self.max_calls.saturating_sub(outbox.open_calls()))
        };
        self.of_quorum(|node| node.link != Link::Failing && node.abstains_until <= now, capacity)
            .or_else(|| self.of_quorum(|_| true, capacity))
            .unwrap_or(0)
    }

    /// The number of renewals that may start now. In an outage all do, so that every holder learns of it.
    pub(crate) fn room_for_renewals(&self, now: Instant) -> usize {
        let capacity = Outbox::capacity_for_renewals;
        self.of_quorum(|node| node.link == Link::Replying && node.abstains_until <= now, capacity)
            .or_else(|| self.of_quorum(|node| node.link == Link::Replying, capacity))
            .unwrap_or(usize::MAX)
    }

    /// Whether a call has too little time left for its rounds.
    ///
    /// The first of a long line is always close to its deadline. If each asked the nodes, none would get a reply in time.
    pub(crate) fn is_too_late(&self, Budget { started, deadline, locks }: Budget, now: Instant) -> bool {
        let speed = |outbox: &Outbox<T>| std::cmp::Reverse(Duration::from_nanos(outbox.window.typical()));
        let round = self.of_quorum(|node| node.link == Link::Replying, speed).unwrap_or_default().0;
        let parts = locks.saturating_add(1);
        let needed = round.saturating_mul(2).saturating_add(Duration::from_millis(1)).saturating_mul(parts);
        let limit = deadline.saturating_since(started);
        deadline.saturating_since(now) < needed.min(limit - limit / 2 / locks.max(1))
    }

    /// The highest value that a quorum of the eligible nodes reaches. `None` if they are too few.
    fn of_quorum<V: Ord + Copy>(
        &self,
        is_eligible: impl Fn(&NodeFlow<T>) -> bool,
        value: impl Fn(&Outbox<T>) -> V,
    ) -> Option<V> {
        let eligible = self.nodes.iter().filter(|node| is_eligible(node));
        let mut values: SmallVec<[V; 8]> = eligible.map(|node| value(&node.outbox)).collect();
        values.sort_few();
        values.len().checked_sub(self.quorum.size()).map(|index| values[index])
    }
}
