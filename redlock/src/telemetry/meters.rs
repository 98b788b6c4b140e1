//! The metrics of one `Locks`. All handles are created when it is built, so recording a value needs
//! no formatting or lookup.

use std::sync::Arc;
use std::time::Duration;

use super::facade::{Counter, Gauge, Histogram, Metric};
use super::{Outcome, Purpose, ReleaseEnd, RenewalEnd, StepEnd, names};
use crate::env::Env;
use crate::id::Instant;
use crate::node::{NodeError, NodeErrorKind, RefusalReason, Reply};
use crate::protocol::LostReason;

/// Cheap to clone.
#[derive(Debug, Clone)]
pub(crate) struct Meters(Arc<Handles>);

#[derive(Debug)]
struct Handles {
    acquire: Vec<Histogram>,
    acquire_wait: Histogram,
    acquire_rounds: Histogram,
    lock_acquire: Histogram,
    lock_wait: Histogram,
    waiters: Gauge,
    throttled: Gauge,
    locks_held: Gauge,
    hold: Vec<Histogram>,
    handoffs: Counter,
    losses: Vec<Counter>,
    steps: Vec<Counter>,
    renewal: Vec<Histogram>,
    releases: Vec<Counter>,
    unsettled: Gauge,
    raise_rounds: Counter,
    own_clock_jumps: Counter,
    nodes: Vec<NodeHandles>,
}

#[derive(Debug)]
struct NodeHandles {
    votes: Vec<Counter>,
    skipped: Counter,
    restores: Counter,
    quarantines: Counter,
    admissions: Counter,
    clock_jumps: Counter,
}

/// Defines an enum with a label for each variant. The label values index the lists of handles.
macro_rules! labels {
    ($(#[doc = $doc:literal])+ $name:ident { $($variant:ident $label:literal,)+ }) => {
        $(#[doc = $doc])+
        #[derive(Clone, Copy)]
        enum $name { $($variant,)+ }

        impl $name {
            const LABELS: &[&str] = &[$($label,)+];
        }
    };
}

labels! {
    /// How a hold ended.
    EndLabel {
        Released "released",
        Expired "expired",
        Superseded "superseded",
        Missing "missing",
        ClockMoved "clock_moved",
        RenewLimit "renew_limit",
        Revoked "revoked",
        Stalled "stalled",
    }
}

labels! {
    /// The reply of a node.
    VoteLabel {
        Granted "granted",
        Held "held",
        Missing "missing",
        Stale "stale",
        Exhausted "exhausted",
        Quarantined "quarantined",
        Unreachable "unreachable",
        Timeout "timeout",
        Disconnected "disconnected",
        Overloaded "overloaded",
        Denied "denied",
        Tls "tls",
        Protocol "protocol",
        Unsupported "unsupported",
        ReadOnly "read_only",
        WrongType "wrong_type",
        NotReady "not_ready",
        Clock "clock",
        Foreign "foreign",
    }
}

/// The labels for the end of a hold or a leadership.
pub(super) const END_LABELS: &[&str] = EndLabel::LABELS;

/// The index of this end in [`END_LABELS`].
pub(super) fn end_of(lost: Option<LostReason>) -> usize {
    EndLabel::of(lost) as usize
}

impl Meters {
    /// Registers all metrics with the recorder that is currently installed.
    pub(crate) fn new(nodes: &[Arc<str>]) -> Self {
        names::describe();

        // The first end is a release, and all others are losses.
        let loss_labels = &EndLabel::LABELS[1..];

        Self(Arc::new(Handles {
            acquire: histograms(&names::ACQUIRE, "outcome", &Outcome::LABELS),
            acquire_wait: names::ACQUIRE_WAIT.histogram([]),
            acquire_rounds: names::ACQUIRE_ROUNDS.histogram([]),
            lock_acquire: names::LOCK_ACQUIRE.histogram([]),
            lock_wait: names::LOCK_WAIT.histogram([]),
            waiters: names::WAITERS.gauge([]),
            throttled: names::THROTTLED.gauge([]),
            locks_held: names::LOCKS_HELD.gauge([]),
            hold: histograms(&names::HOLD, "end", EndLabel::LABELS),
            handoffs: names::HANDOFFS.counter([]),
            losses: counters(&names::LOSSES, "reason", loss_labels),
            steps: counters(&names::STEPS, "end", StepEnd::LABELS),
            renewal: histograms(&names::RENEWAL, "outcome", RenewalEnd::LABELS),
            releases: counters(&names::RELEASES, "outcome", ReleaseEnd::LABELS),
            unsettled: names::UNSETTLED.gauge([]),
            raise_rounds: names::RAISE_ROUNDS.counter([]),
            own_clock_jumps: names::OWN_CLOCK_JUMPS.counter([]),
            nodes: nodes.iter().map(|node| NodeHandles::of(node)).collect(),
        }))
    }

    fn count_for_node(&self, node: usize, count: impl FnOnce(&NodeHandles) -> Option<&Counter>) {
        if let Some(counter) = self.0.nodes.get(node).and_then(count) {
            counter.increment(1);
        }
    }

    /// The current time, to measure a duration later. Without the feature the clock is not read.
    pub(crate) fn now(&self, env: &dyn Env) -> Option<Instant> {
        cfg!(feature = "metrics").then(|| env.now())
    }

    pub(super) fn waiting(&self) {
        self.0.waiters.increment(1);
    }

    pub(super) fn waited(&self) {
        self.0.waiters.decrement(1);
    }

    /// A call begins to wait for capacity on the nodes.
    pub(crate) fn throttled(&self) {
        self.0.throttled.increment(1);
    }

    pub(crate) fn unthrottled(&self) {
        self.0.throttled.decrement(1);
    }

    pub(super) fn acquisition(
        &self,
        purpose: Purpose,
        outcome: Outcome,
        took: Duration,
        idle: Duration,
        rounds: u32,
    ) {
        record(&self.0.acquire, outcome as usize, took);
        self.0.acquire_wait.record(idle);
        self.0.acquire_rounds.record(rounds);

        // A campaign waits as long as another candidate leads, which is no latency.
        if purpose == Purpose::Lock {
            self.0.lock_wait.record(idle);
            if matches!(outcome, Outcome::Acquired) {
                self.0.lock_acquire.record(took);
            }
        }
    }

    pub(crate) fn voted(&self, node: usize, reply: &Result<Reply, NodeError>) {
        let vote = VoteLabel::of(reply);
        self.count_for_node(node, |handles| handles.votes.get(vote as usize));
    }

    /// Counts a grant that cannot be validated yet, through no fault of its node.
    pub(crate) fn voted_too_early(&self, node: usize) {
        self.count_for_node(node, |handles| handles.votes.get(VoteLabel::NotReady as usize));
    }

    pub(crate) fn skipped(&self, node: usize) {
        self.count_for_node(node, |handles| Some(&handles.skipped));
    }

    pub(crate) fn raise_round(&self) {
        self.0.raise_rounds.increment(1);
    }

    pub(crate) fn restored(&self, node: usize) {
        self.count_for_node(node, |handles| Some(&handles.restores));
    }

    /// A lock was acquired.
    pub(crate) fn held(&self) {
        self.0.locks_held.increment(1);
    }

    /// A holder has handed the lock to the next one in this process, after this time.
    pub(crate) fn handed_off(&self, held_for: Duration) {
        self.0.handoffs.increment(1);
        record(&self.0.hold, EndLabel::of(None) as usize, held_for);
    }

    /// A lock is no longer held: it was released (`None`), or lost for this reason.
    pub(crate) fn ended(&self, lost: Option<LostReason>, held_for: impl FnOnce() -> Duration) {
        self.0.locks_held.decrement(1);
        if cfg!(feature = "metrics") {
            record(&self.0.hold, end_of(lost), held_for());
        }
    }

    /// A lock was lost, or its holder has stopped before it would have been.
    pub(crate) fn lost(&self, reason: LostReason) {
        // The list of losses lacks the first label, which is a release.
        if let Some(losses) = end_of(Some(reason)).checked_sub(1).and_then(|loss| self.0.losses.get(loss)) {
            losses.increment(1);
        }
    }

    pub(crate) fn step_ended(&self, end: StepEnd) {
        if let Some(steps) = self.0.steps.get(end as usize) {
            steps.increment(1);
        }
    }

    /// An extension that began at this time has ended.
    pub(crate) fn extended(&self, began: Option<Instant>, env: &dyn Env, end: RenewalEnd) {
        let Some(began) = began else { return };
        record(&self.0.renewal, end as usize, env.now().saturating_since(began));
    }

    pub(crate) fn released(&self, end: ReleaseEnd) {
        if let Some(releases) = self.0.releases.get(end as usize) {
            releases.increment(1);
        }
    }

    pub(crate) fn unsettled(&self) {
        self.0.unsettled.increment(1);
    }

    pub(crate) fn settled(&self) {
        self.0.unsettled.decrement(1);
    }

    pub(crate) fn quarantined(&self, node: usize) {
        self.count_for_node(node, |handles| Some(&handles.quarantines));
    }

    pub(crate) fn admitted(&self, node: usize) {
        self.count_for_node(node, |handles| Some(&handles.admissions));
    }

    pub(crate) fn clock_moved(&self, node: usize) {
        self.count_for_node(node, |handles| Some(&handles.clock_jumps));
    }

    pub(crate) fn own_clock_moved(&self) {
        self.0.own_clock_jumps.increment(1);
    }
}

/// Registers a histogram for each value of a label.
fn histograms(metric: &Metric, label: &'static str, values: &[&str]) -> Vec<Histogram> {
    values.iter().map(|&value| metric.histogram([(label, value)])).collect()
}

/// Registers a counter for each value of a label.
fn counters(metric: &Metric, label: &'static str, values: &[&str]) -> Vec<Counter> {
    values.iter().map(|&value| metric.counter([(label, value)])).collect()
}

fn record(histograms: &[Histogram], label: usize, duration: Duration) {
    if let Some(histogram) = histograms.get(label) {
        histogram.record(duration);
    }
}

impl NodeHandles {
    fn of(node: &str) -> Self {
        let vote = |vote: &&'static str| names::VOTES.counter([("node", node), ("vote", vote)]);
        Self {
            votes: VoteLabel::LABELS.iter().map(vote).collect(),
            skipped: names::SKIPPED.counter([("node", node)]),
            restores: names::RESTORES.counter([("node", node)]),
            quarantines: names::QUARANTINES.counter([("node", node)]),
            admissions: names::ADMISSIONS.counter([("node", node)]),
            clock_jumps: names::CLOCK_JUMPS.counter([("node", node)]),
        }
    }
}

impl EndLabel {
    fn of(lost: Option<LostReason>) -> Self {
        match lost {
            None => Self::Released,
            // Nothing is reported in a forked child, so the label does not matter.
            Some(LostReason::Expired | LostReason::Forked) => Self::Expired,
            Some(LostReason::Superseded) => Self::Superseded,
            Some(LostReason::Missing | LostReason::MaxTtlLowered | LostReason::OtherFleet) => Self::Missing,
            Some(LostReason::ClockMoved) => Self::ClockMoved,
            Some(LostReason::RenewLimit) => Self::RenewLimit,
            Some(LostReason::Revoked) => Self::Revoked,
            Some(LostReason::Stalled) => Self::Stalled,
        }
    }
}

impl VoteLabel {
    fn of(reply: &Result<Reply, NodeError>) -> Self {
        match reply {
            Ok(Reply::Granted(_)) => Self::Granted,
            Ok(Reply::Refused(refusal)) => match refusal.reason {
                RefusalReason::Held | RefusalReason::Queued => Self::Held,
                RefusalReason::Missing => Self::Missing,
                RefusalReason::Stale => Self::Stale,
                RefusalReason::Exhausted => Self::Exhausted,
                RefusalReason::Quarantined => Self::Quarantined,
            },
            Err(error) => match error.kind {
                NodeErrorKind::Unreachable => Self::Unreachable,
                NodeErrorKind::Timeout => Self::Timeout,
                NodeErrorKind::Disconnected => Self::Disconnected,
                NodeErrorKind::Overloaded => Self::Overloaded,
                NodeErrorKind::Denied => Self::Denied,
                NodeErrorKind::Tls => Self::Tls,
                NodeErrorKind::Protocol => Self::Protocol,
                NodeErrorKind::Unsupported => Self::Unsupported,
                NodeErrorKind::ReadOnly => Self::ReadOnly,
                NodeErrorKind::WrongType => Self::WrongType,
                NodeErrorKind::NotReady | NodeErrorKind::Moved => Self::NotReady,
                NodeErrorKind::Clock => Self::Clock,
                NodeErrorKind::Foreign => Self::Foreign,
            },
        }
    }
}
