//! The wording of the errors: why a lock was busy or unavailable, and what to do about it.

use std::fmt;
use std::time::Duration;

use super::AcquireError;
use crate::api::holder_text::Seconds;
use crate::engine::fleet::readiness::{ObstacleKind, Readiness};
use crate::engine::fleet::report::{NodeReport, NodeVote, Nodes, readiness_of};
use crate::engine::period::Period;
use crate::engine::query::inspect::Holding;
use crate::node::RefusalReason;
use crate::protocol::safety::restart::DEFAULT_MAX_TTL;

/// Advice for users who choose a TTL long enough to cover their work, as other libraries require.
pub(crate) const TTL_ADVICE: &str = "a held lock is renewed, so the work can take longer than the TTL: keep \
    the default TTL, and limit the work with renew_at_most (run --max-time), or its frequency with once_per \
    (run --once-per)";

/// Explains that a client has the list of nodes from before a change, and what to do about it.
pub(crate) struct OutdatedNodeSet {
    pub(crate) ours: u64,
    pub(crate) theirs: u64,
}

impl fmt::Display for OutdatedNodeSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { ours, theirs } = self;
        write!(
            f,
            "the node set was changed: this client has set {ours}, and its nodes have set {theirs}; \
             restart it with the list of nodes of set {theirs} and nodeSet = {theirs} (--node-set; see `redlock nodes status`)"
        )
    }
}

const GRANT_READ_LATE: &str =
    "the lock was granted, but had too little time left when this task read the replies";
const LATE_POLL_ADVICE: &str = "do not block its executor, and spawn a future that you cannot keep polling";

/// Explains that the caller's task was polled only after its wait limit had passed, so the votes
/// are outdated.
#[derive(Clone, Copy)]
pub(super) struct PolledLate(Duration);

impl PolledLate {
    pub(super) fn of(nodes: &[NodeReport], late_by: Option<Duration>) -> Option<Self> {
        // If a quorum granted the lock, the more precise explanation is `GRANT_READ_LATE`.
        // Without votes, nothing is outdated.
        if nodes.is_empty() || is_true_of_quorum(nodes, has_granted) {
            return None;
        }

        late_by.map(Self)
    }
}

impl fmt::Display for PolledLate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "this task was polled {:.1?} after its wait limit, too late for another attempt", self.0)
    }
}

fn is_true_of_quorum(nodes: &[NodeReport], condition: fn(&NodeReport) -> bool) -> bool {
    let Some(first) = nodes.first() else { return false };
    nodes.iter().filter(|node| condition(node)).count() >= first.quorum.size()
}

fn has_granted(node: &NodeReport) -> bool {
    node.vote == NodeVote::Granted
}

/// Whether the inspection after the last attempt found the lock free on this node.
fn is_free_now(node: &NodeReport) -> bool {
    node.free_in == Some(Duration::ZERO)
}

/// Why the nodes did not grant, derived from their votes.
pub(super) struct UnavailableCause<'a>(pub(super) &'a [NodeReport], pub(super) Option<PolledLate>);

impl fmt::Display for UnavailableCause<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self(nodes, late) = *self;
        if let Some(late) = late {
            return write!(f, "{late} ({LATE_POLL_ADVICE})");
        }
        if let Some(readiness) = readiness_of(nodes) {
            return write!(f, "{readiness}{}", QuarantineAdvice::of(&readiness));
        }

        if nodes.iter().any(NodeReport::is_silent) {
            return write!(f, "the nodes had too little time to reply; wait longer ({})", Nodes(nodes));
        }

        if is_true_of_quorum(nodes, has_granted) {
            return write!(f, "{GRANT_READ_LATE} ({})", Nodes(nodes));
        }

        write!(f, "no quorum of nodes agrees ({})", Nodes(nodes))
    }
}

/// The setting to change if a quarantine is unusually long, or blocks the only node.
#[derive(PartialEq, Eq)]
pub(super) enum QuarantineAdvice {
    None,
    ShortenTtls,
    TurnGuardOff,
}

impl QuarantineAdvice {
    pub(super) fn of(readiness: &Readiness) -> Self {
        /// More than the drift allowance that is added to a quarantine with the default settings.
        const MARGIN: Duration = Duration::from_secs(2);
        let quarantines = readiness.obstacles.iter().filter_map(|obstacle| match obstacle.kind {
            ObstacleKind::Quarantined { left, .. } => Some(left),
            _ => None,
        });
        match quarantines.max() {
            Some(left) if left > DEFAULT_MAX_TTL.get() + MARGIN => Self::ShortenTtls,
            // The quarantine has elapsed, so something else must be blocking the node, such as
            // missing replicas.
            Some(Duration::ZERO) => Self::None,
            // Give this advice only for a store with markers. Other stores are quarantined even
            // without the restart guard.
            Some(_) if readiness.quorum.nodes() == 1 && readiness.has_guarded_node() => Self::TurnGuardOff,
            _ => Self::None,
        }
    }
}

impl fmt::Display for QuarantineAdvice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::None => Ok(()),
            Self::ShortenTtls => {
                write!(f, ". A quarantine lasts for maxExpiration, which max_ttl or a long TTL raises, so keep both short; {TTL_ADVICE}")
            }
            Self::TurnGuardOff => f.write_str(
                ". If a second holder after a restart is harmless, give all clients restartGuard = false (in Rust: restart_guard(false))",
            ),
        }
    }
}

pub(super) struct Attempts(pub(super) u32);

impl fmt::Display for Attempts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} attempt{}", self.0, if self.0 == 1 { "" } else { "s" })
    }
}

/// Formats the reason why a lock was busy, including its holder if that is known.
pub(super) struct BusyCause<'a>(
    pub(super) Option<&'a Holding>,
    pub(super) &'a [NodeReport],
    pub(super) Option<PolledLate>,
);

impl fmt::Display for BusyCause<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self(holding, nodes, late) = *self;
        if let Some(late) = late {
            return late.fmt(f);
        }

        let has_earlier_waiter = nodes.iter().any(refuses_for_queue);
        let was_held = nodes.iter().any(has_refused);
        match holding {
            // Mention the waiter too, because readers alone would not keep another reader out.
            Some(holding) if holding.readers > 0 && has_earlier_waiter => {
                write!(f, "{holding}, and an earlier waiter is first in the queue")
            }
            Some(holding) => holding.fmt(f),
            None if is_true_of_quorum(nodes, has_granted) => f.write_str(GRANT_READ_LATE),
            None if has_earlier_waiter => f.write_str("earlier waiters were first in the queue"),
            None if nodes.is_empty() => f.write_str("no holder was seen"),
            None if was_held && is_true_of_quorum(nodes, is_free_now) => {
                f.write_str("it was held at the last attempt, and is free now")
            }
            None if was_held => f.write_str("it is held by somebody else"),
            None => f.write_str("the nodes had too little time to answer"),
        }
    }
}

/// Whether the node has refused because another waiter is first in its queue.
fn refuses_for_queue(node: &NodeReport) -> bool {
    matches!(&node.vote, NodeVote::Refused(refusal) if refusal.reason == RefusalReason::Queued)
}

fn has_refused(node: &NodeReport) -> bool {
    matches!(node.vote, NodeVote::Refused(_)) && !node.is_silent()
}

/// Formats the details of a busy lock: the nodes' replies, or that this process held it itself.
pub(super) struct BusyDetails<'a>(
    pub(super) &'a [NodeReport],
    pub(super) Option<&'a Holding>,
    pub(super) Option<PolledLate>,
);

impl fmt::Display for BusyDetails<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self(_, _, Some(_)) => f.write_str(LATE_POLL_ADVICE),
            Self([], Some(holding), _) if holding.is_own => f.write_str(
                "this process held it throughout, in another task or in the caller itself \
                    (locks are not re-entrant)",
            ),
            // A holder that had to wait keeps its entry in the queue, so a "queued" refusal does
            // not prove that anybody else is waiting.
            Self(nodes, Some(holding), _) if holding.readers == 0 && !nodes.is_empty() => {
                write_behind_holder(f, nodes)
            }
            Self(nodes, ..) => Nodes(nodes).fmt(f),
        }
    }
}

/// Writes the nodes' replies for a lock that is known to have an exclusive holder.
fn write_behind_holder(f: &mut fmt::Formatter<'_>, nodes: &[NodeReport]) -> fmt::Result {
    for (index, report) in nodes.iter().enumerate() {
        let separator = if index == 0 { "" } else { "; " };
        if refuses_for_queue(report) {
            write!(f, "{separator}{}: queued behind the holder", report.node)?;
        } else {
            write!(f, "{separator}{report}")?;
        }
    }
    Ok(())
}

/// Formats how many of a semaphore's permits were found to be held.
pub(super) struct TakenPermits {
    pub(super) permits: u32,
    pub(super) holders: usize,
}

impl fmt::Display for TakenPermits {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { permits, holders } = *self;
        if holders == 0 {
            f.write_str("other callers were faster, but no holder was seen afterwards")
        } else if holders < permits as usize {
            write!(f, "other callers were faster; at least {holders} of {permits} permits are in use")
        } else if permits == 1 {
            f.write_str("the only permit is taken")
        } else {
            write!(f, "all {permits} permits are taken")
        }
    }
}

/// Formats the holders of a semaphore's permits.
pub(super) struct Holders<'a>(pub(super) &'a [Holding]);

impl fmt::Display for Holders<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        /// Holders beyond this number are counted, but not listed.
        const MAX_SHOWN_HOLDERS: usize = 3;

        for (index, holding) in self.0.iter().take(MAX_SHOWN_HOLDERS).enumerate() {
            let separator = if index == 0 { ": " } else { "; " };
            write!(f, "{separator}{holding}")?;
        }

        match self.0.len().saturating_sub(MAX_SHOWN_HOLDERS) {
            0 => Ok(()),
            more => write!(f, "; and {more} more"),
        }
    }
}

pub(super) fn explain_period_loss(is_directory: bool) -> &'static str {
    if is_directory {
        return "which a reboot empties, so the job would run again; use a directory on a disk (--nodes \
                file:///DIRECTORY, also in place of --local). That moves the lock, so stop every client that \
                uses this name first. To keep the running periods, copy the folder `periods` into the new \
                directory";
    }

    "a memcached, which a restart empties, so the job would run again; move the job to another store. That \
     moves the lock, so stop every client that uses this name first, and start them again when the job is due"
}

pub(super) fn invalid_period(period: &Duration, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    if period.is_zero() {
        return f.write_str("the job has no period; give `once_per` one between 10ms and 365 days");
    }

    write!(f, "a period of {period:?} is out of range; it must be between 10ms and 365 days")
}

pub(super) fn did_not_run(why: &AcquireError, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    // Include the source only for `{:#}`. Otherwise code that prints the whole error chain would
    // show it twice.
    if f.alternate() {
        return write!(f, "the work did not run: {why}");
    }

    f.write_str("the work ")?;
    if let Some(name) = why.name() {
        write!(f, "under {name} ")?;
    }
    write!(f, "did not run: {}", why.public_text())
}

/// The message for a takeover delay that a node cannot keep.
pub(crate) fn describe_long_delay(node: &str, needed: Duration, limit: Duration) -> String {
    format!(
        "the TTL plus the takeover delay is {needed:?}, but {node} can keep a lock for at most {limit:?}; \
         shorten them by {excess:?} (takeover_delay, --takeover-delay or takeoverDelay). On ZooKeeper, you can \
         instead make the sessions that much longer: raise maxSessionTimeout on the servers, and sessionTimeout \
         if you have set it, or if only this lock has the delay",
        excess = needed.saturating_sub(limit)
    )
}

impl fmt::Display for Period {
    /// For example `started 2 h 0 min ago by web-3 pid 812 (backup), due in 18 h 0 min`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "started {} ago", Seconds(self.elapsed))?;
        if let Some(holder) = &self.started_by {
            write!(f, " by {holder}")?;
        }
        write!(f, ", due in {}", Seconds(self.remaining))
    }
}
