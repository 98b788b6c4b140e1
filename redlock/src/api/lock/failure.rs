//! Turns a failed acquisition into an error that says who holds the lock, or which nodes are at
//! fault.

use std::sync::Mutex;
use std::time::Duration;

use futures::future::BoxFuture;

use super::Lock;
use crate::api::error::AcquireError;
use crate::engine::acquire::{Acquisition, NotAcquired};
use crate::engine::fleet::Driver;
use crate::engine::fleet::readiness::Usage;
use crate::engine::fleet::report::{NodeReport, NodeVote, had_no_time, readiness_of};
use crate::engine::hold::lease::RoundError;
use crate::engine::hold::lock_key::LockKind;
use crate::engine::period::{NoQuorum, PeriodFailure};
use crate::engine::query::SlotView;
use crate::engine::query::inspect::Holding;
use crate::env::lock;
use crate::id::{Instant, LockName};
use crate::protocol::RoundFailure;
use crate::telemetry::Outcome;

/// A healthy executor on a busy machine can poll a task this late, so errors do not blame it.
const MIN_REPORTED_DELAY: Duration = Duration::from_millis(50);

/// Remembers the most recent lock for which a call had to wait behind rivals. Used when several
/// locks share one wait limit.
#[derive(Default)]
pub(super) struct Rivals(Mutex<Option<ContendedLock>>);

#[derive(Clone)]
struct ContendedLock {
    name: LockName,
    attempts: u32,
    nodes: Vec<NodeReport>,
}

impl Rivals {
    /// Records a successful acquisition if rivals delayed it.
    pub(super) fn record(&self, acquisition: &mut Acquisition<'_>) {
        if !acquisition.has_met_others || is_outage(acquisition) {
            return;
        }

        let name = acquisition.request.key.name.clone();
        let attempts = acquisition.attempts();
        let nodes = acquisition.failure.take().map(|failure| failure.nodes).unwrap_or_default();
        *lock(&self.0) = Some(ContendedLock { name, attempts, nodes });
    }

    /// Turns a timeout into a "busy" error for the recorded lock, if there is one, because waiting
    /// for that lock used up the time. Errors for an outage or an overload are returned unchanged.
    pub(super) fn explain(&self, error: AcquireError) -> AcquireError {
        let AcquireError::Unavailable { waited, polled_late_by, .. } = error else { return error };
        if !ran_out_of_time(&error) {
            return error;
        }

        // Clone the record instead of taking it, because several locks can time out together.
        let Some(ContendedLock { name, attempts, nodes }) = lock(&self.0).clone() else { return error };
        AcquireError::Busy { name, waited, attempts, holder: None, nodes, polled_late_by }
    }
}

/// Whether an acquisition simply timed out: it did not see a rival, and no node is at fault.
pub(super) fn ran_out_of_time(error: &AcquireError) -> bool {
    matches!(error, AcquireError::Unavailable { .. } | AcquireError::Overloaded { .. })
        && error.readiness().is_none()
}

/// Builds the error for a failed acquisition, and ends its tracing span. May query the nodes to
/// find the cause.
pub(super) fn explain<'a>(
    acquisition: &'a mut Acquisition<'_>,
    reason: NotAcquired,
) -> BoxFuture<'a, AcquireError> {
    Box::pin(async move {
        let error = match reason {
            NotAcquired::GaveUp => explain_limit(acquisition).await,
            NotAcquired::Overloaded => explain_overload(acquisition).await,
            NotAcquired::ShutDown => AcquireError::ShutDown,
            NotAcquired::NodeSetChanged { ours, theirs } => AcquireError::NodeSetChanged { ours, theirs },
            NotAcquired::Random(error) => error.into(),
        };

        acquisition.span.end(outcome_of(&error));
        error
    })
}

/// Classifies an error for metrics and tracing spans.
fn outcome_of(error: &AcquireError) -> Outcome {
    match error {
        AcquireError::Busy { .. } | AcquireError::NoPermit { .. } => Outcome::Busy,
        AcquireError::Overloaded { .. } => Outcome::Overloaded,
        // Count this as busy, so that a wait limit that is too short for a reply does not trigger
        // an outage alert.
        _ if ran_out_of_time(error) => Outcome::Busy,
        AcquireError::Unavailable { .. } => Outcome::Unavailable,
        _ => Outcome::Failed,
    }
}

/// Whether too few nodes could grant in the last round.
pub(super) fn is_outage(acquisition: &Acquisition<'_>) -> bool {
    acquisition.failure.as_ref().is_some_and(|failure| failure.cause == RoundFailure::Unreachable)
}

/// Builds the error for an overloaded client. If an outage of the nodes caused the backlog, the
/// error reports that outage instead.
async fn explain_overload(acquisition: &mut Acquisition<'_>) -> AcquireError {
    let waited = acquisition.waited();
    let attempts = acquisition.attempts();
    let driver = &acquisition.client.driver;
    let started = acquisition.request.started;

    // The nodes may have stalled just after the call began, so look for replies from the second
    // half of the wait.
    let halfway = started.saturating_add(waited / 2);
    driver.dispatcher.await_replies(halfway, acquisition.diagnosis_deadline()).await;

    let name = acquisition.request.key.name.clone();
    let nodes = complete_votes(driver, &[], None, started);
    if readiness_of(&nodes).is_some() {
        return AcquireError::unavailable(name, waited, attempts, nodes);
    }

    AcquireError::Overloaded { name, waited, attempts }
}

/// Builds the error for a call that gave up: "busy" if rivals kept it out, and "unavailable"
/// otherwise.
async fn explain_limit(acquisition: &mut Acquisition<'_>) -> AcquireError {
    let name = acquisition.request.key.name.clone();
    let waited = acquisition.waited();
    let attempts = acquisition.attempts();
    let is_outage = is_outage(acquisition);
    let late_by = delay_after_limit(acquisition);

    let mut nodes = match acquisition.failure.take() {
        Some(failure) if is_outage && !ended_too_early(&failure) => {
            if is_outage_outdated(acquisition, late_by).await {
                let nodes = failure.nodes;
                return AcquireError::Unavailable { name, waited, attempts, nodes, polled_late_by: late_by };
            }

            let nodes = with_earlier_use(acquisition, failure.nodes).await;
            return AcquireError::unavailable(name, waited, attempts, nodes);
        }
        Some(failure) => failure.nodes,
        None => Vec::new(),
    };

    // Blame a holder in this process only if it held the lock throughout the wait.
    let started = acquisition.request.started;
    let own =
        acquisition.client.local_queues.holder(&name).filter(|lease| lease.hold().acquired_at <= started);

    let views = acquisition.diagnose().await;
    let view = views.get(acquisition.slot());

    // Do not report an outage just because the wait limit left the nodes no time to reply. Rely on
    // the inspection, which gave them their full timeout.
    let is_unproven = is_outage || (nodes.is_empty() && own.is_none());
    let is_alone = !acquisition.has_met_others && own.is_none();
    if (is_unproven || is_alone) && view.and_then(|slot| other_holder(acquisition, slot)).is_none() {
        let nodes = complete_votes(&acquisition.client.driver, &nodes, view, started.saturating_add(waited));
        if is_alone || readiness_of(&nodes).is_some() {
            let polled_late_by = if view.is_some_and(shows_quorum) { late_by } else { None };
            return AcquireError::Unavailable { name, waited, attempts, nodes, polled_late_by };
        }
    }

    if let LockKind::Semaphore { permits } = acquisition.request.key.kind {
        let holders = views.iter().filter_map(|slot| other_holder(acquisition, slot)).collect();
        return AcquireError::NoPermit { name, permits, waited, attempts, holders };
    }

    let holder = match own {
        Some(lease) => Some(Holding::of_this_process(&lease.hold(), view.and_then(SlotView::holder))),
        None => view.and_then(|slot| other_holder(acquisition, slot)),
    };
    if let Some(slot) = view {
        add_expiries(&mut nodes, acquisition, slot);
    }
    let polled_late_by = if holder.is_none() { late_by } else { None };
    AcquireError::Busy { name, waited, attempts, holder: holder.map(Box::new), nodes, polled_late_by }
}

/// How late the call noticed that its wait limit had passed. `None` if the delay is too short to
/// report as the cause of the failure.
fn delay_after_limit(acquisition: &Acquisition<'_>) -> Option<Duration> {
    let request = &acquisition.request;
    let deadline = request.deadline?;
    let delay = acquisition.client.driver.env.now().saturating_since(deadline);

    // Tolerate small delays, because timers fire late on a busy machine. They must not hide the
    // real reason why a much longer wait failed.
    let limit = deadline.saturating_since(request.started);
    let timeout = request.options.terms.node_timeout;
    let tolerance = (limit / 10).clamp(timeout / 10, timeout).max(MIN_REPORTED_DELAY);

    (delay > tolerance).then_some(delay)
}

/// For a call that was polled late, checks whether the outage that it saw has ended since.
async fn is_outage_outdated(acquisition: &mut Acquisition<'_>, late_by: Option<Duration>) -> bool {
    // Trust votes that are still recent, because an inspection misses some faults, such as a full
    // server.
    if late_by <= Some(acquisition.request.options.terms.node_timeout) {
        return false;
    }

    let views = acquisition.diagnose().await;
    views.get(acquisition.slot()).is_some_and(shows_quorum)
}

/// Whether the inspection found a quorum of nodes that are able to grant locks. This lock itself
/// need not be free.
fn shows_quorum(slot: &SlotView) -> bool {
    let usable = slot.view.nodes.iter().filter(|node| node.free_in().is_some());
    usable.count() >= slot.view.quorum.size()
}

/// Records how soon each node will be free, according to the inspection. The last round is less
/// reliable, because it may be old, or may have ended before a free node replied.
fn add_expiries(nodes: &mut [NodeReport], acquisition: &Acquisition<'_>, slot: &SlotView) {
    for (report, node) in nodes.iter_mut().zip(&slot.view.nodes) {
        // Count a node as free if its key belongs to this acquisition, because that key is being
        // released.
        let owner = node.answer.as_ref().ok().and_then(|reply| reply.owner);
        let is_own = acquisition.own_owners().any(|ours| Some(ours) == owner);

        report.free_in = if is_own { Some(Duration::ZERO) } else { node.free_in() };
    }
}

/// Whether the wait limit ended a round before the nodes had time to reply.
fn ended_too_early(failure: &RoundError) -> bool {
    failure.cut_short && had_no_time(&failure.nodes)
}

/// The holder of a slot. Returns `None` if the apparent holder is just this acquisition's own
/// leftover keys.
fn other_holder(acquisition: &Acquisition<'_>, slot: &SlotView) -> Option<Holding> {
    let holder = slot.holder()?;
    if acquisition.own_owners().any(|ours| slot.view.is_held_by(ours)) {
        return None;
    }

    Some(holder)
}

/// If the nodes look new, inspects them for signs that the lock was used before. The error must not
/// recommend `init` for nodes that were in use.
async fn with_earlier_use(acquisition: &mut Acquisition<'_>, nodes: Vec<NodeReport>) -> Vec<NodeReport> {
    let driver = &acquisition.client.driver;
    let Some(restart_guard) = &driver.restart_guard else { return nodes };
    let has_quarantine = nodes.iter().any(|node| node.snapshot.is_some());
    if !has_quarantine || restart_guard.usage.get() != Usage::New {
        return nodes;
    }

    let views = acquisition.diagnose().await;
    if views.iter().any(|slot| slot.view.shows_use()) {
        restart_guard.usage.note_use();
    }

    // Rebuild the report from the same votes, so that it includes the updated usage.
    driver.report(nodes.into_iter().map(|node| node.vote))
}

/// Fills in the votes that are missing from the last round, or all votes if there was no round.
/// Uses the later inspection in `slot` if there is one, and otherwise what the dispatcher knows
/// about each node since `since`.
fn complete_votes(
    driver: &Driver,
    round: &[NodeReport],
    slot: Option<&SlotView>,
    since: Instant,
) -> Vec<NodeReport> {
    let all_pending = driver.report(driver.nodes().iter().map(|_| NodeVote::Pending));
    let round = if round.is_empty() { &all_pending } else { round };

    let votes = round.iter().enumerate().map(|(node, report)| match slot {
        Some(slot) => slot.view.nodes[node].vote_after(report),
        None if report.is_silent() => {
            driver.dispatcher.presumed_error(node, since).map_or(NodeVote::Pending, NodeVote::Failed)
        }
        None => report.vote.clone(),
    });

    driver.report(votes)
}

impl Lock {
    /// The error of a call that has `started` at this time, and could not start or reset its
    /// period.
    pub(super) fn period_error(&self, failure: PeriodFailure, started: Instant) -> AcquireError {
        match failure {
            PeriodFailure::NotDue(period) => AcquireError::NotDue(period),
            PeriodFailure::NoQuorum(NoQuorum { name, attempts, nodes }) => {
                AcquireError::unavailable(name, self.since(started), attempts, nodes)
            }
            PeriodFailure::CannotList(nodes) => AcquireError::CannotListPeriods { nodes },
            PeriodFailure::Lost(name, reason) => AcquireError::LostBeforeStart { name, reason },
            PeriodFailure::ShutDown => AcquireError::ShutDown,
        }
    }
}
