//! Turns a failed acquisition into an error that says who holds the lock, or which nodes are at fault.

use std::sync::Mutex;
use std::time::Duration;

use futures::future::BoxFuture;

use crate::api::error::AcquireError;
use crate::engine::acquire::{Acquisition, NotAcquired};
use crate::engine::fleet::Driver;
use crate::engine::fleet::readiness::Usage;
use crate::engine::fleet::report::{NodeReport, NodeVote, had_no_time, readiness_of};
use crate::engine::hold::lease::RoundError;
use crate::engine::hold::local_queue::LockKind;
use crate::engine::query::SlotView;
use crate::engine::query::inspect::Holding;
use crate::env::lock;
use crate::id::{Instant, LockName};
use crate::protocol::RoundFailure;
use crate::telemetry::Outcome;

/// The latest lock for which a call had to wait behind rivals, among locks that share a wait limit.
#[derive(Default)]
pub(super) struct Rivals(Mutex<Option<ContendedLock>>);

#[derive(Clone)]
struct ContendedLock {
    name: LockName,
    attempts: u32,
    nodes: Vec<NodeReport>,
}

impl Rivals {
    /// Records a successful acquisition, if rivals have delayed it.
    pub(super) fn record(&self, acquisition: &mut Acquisition<'_>) {
        if !acquisition.has_met_others || is_outage(acquisition) {
            return;
        }

        let name = acquisition.request.key.name.clone();
        let attempts = acquisition.attempts();
        let nodes = acquisition.failure.take().map(|failure| failure.nodes).unwrap_or_default();
        *lock(&self.0) = Some(ContendedLock { name, attempts, nodes });
    }

    /// Reports the contended lock as busy if it has left a later one no time. An outage or an overload stays one.
    pub(super) fn explain(&self, error: AcquireError) -> AcquireError {
        let AcquireError::Unavailable { waited, ref nodes, .. } = error else { return error };
        let late_by = nodes.first().and_then(|node| node.polled_late_by);
        if error.is_overloaded() || !ran_out_of_time(&error) {
            return error;
        }

        // Several locks can run out of time together, so the record stays.
        let Some(ContendedLock { name, attempts, nodes }) = lock(&self.0).clone() else { return error };
        AcquireError::Busy { name, waited, attempts, holder: None, nodes: outdated(nodes, late_by) }
    }
}

/// Whether a lock has failed although no rival was seen, and no node is at fault.
pub(super) fn ran_out_of_time(error: &AcquireError) -> bool {
    matches!(error, AcquireError::Unavailable { .. }) && error.readiness().is_none()
}

/// Builds the error of a failed acquisition, and ends its span. It may query the nodes for that.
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

/// The class of an error in metrics and spans.
fn outcome_of(error: &AcquireError) -> Outcome {
    match error {
        AcquireError::Busy { .. } | AcquireError::NoPermit { .. } => Outcome::Busy,
        _ if error.is_overloaded() => Outcome::Overloaded,
        // A wait limit that is too short for a reply must not raise the alert of an outage.
        _ if ran_out_of_time(error) => Outcome::Busy,
        AcquireError::Unavailable { .. } => Outcome::Unavailable,
        _ => Outcome::Failed,
    }
}

/// Whether too few nodes could grant in the last round.
pub(super) fn is_outage(acquisition: &Acquisition<'_>) -> bool {
    acquisition.failure.as_ref().is_some_and(|failure| failure.cause == RoundFailure::Unreachable)
}

/// The error of an overloaded client. It names nodes only if their outage has caused the backlog.
async fn explain_overload(acquisition: &mut Acquisition<'_>) -> AcquireError {
    let waited = acquisition.waited();
    let attempts = acquisition.attempts();
    let driver = &acquisition.client.driver;
    let started = acquisition.request.started;

    // The nodes may have stalled just after the start of the call.
    let halfway = started.saturating_add(waited / 2);
    driver.dispatcher.await_replies(halfway, acquisition.diagnosis_deadline()).await;

    // An empty list marks the error as an overload.
    let mut nodes = complete_votes(driver, &[], None, started);
    if readiness_of(&nodes).is_none() {
        nodes.clear();
    }

    let name = acquisition.request.key.name.clone();
    AcquireError::Unavailable { name, waited, attempts, nodes }
}

/// The error of a call that has given up: "busy" if rivals have kept it out, and otherwise "unavailable".
async fn explain_limit(acquisition: &mut Acquisition<'_>) -> AcquireError {
    let name = acquisition.request.key.name.clone();
    let waited = acquisition.waited();
    let attempts = acquisition.attempts();
    let is_outage = is_outage(acquisition);
    let late_by = delay_after_limit(acquisition);

    let mut nodes = match acquisition.failure.take() {
        Some(failure) if is_outage && !ended_too_early(&failure) => {
            let nodes = if is_outage_outdated(acquisition, late_by).await {
                outdated(failure.nodes, late_by)
            } else {
                with_earlier_use(acquisition, failure.nodes).await
            };
            return AcquireError::Unavailable { name, waited, attempts, nodes };
        }
        Some(failure) => failure.nodes,
        None => Vec::new(),
    };

    // A lease of this process explains the failure only if it was held throughout the wait.
    let started = acquisition.request.started;
    let own =
        acquisition.client.local_queues.holder(&name).filter(|lease| lease.hold().acquired_at <= started);

    let views = acquisition.diagnose().await;
    let view = views.get(acquisition.slot());

    // A wait limit that left the nodes no time is no outage. The inspection has given them their full timeout.
    let is_unproven = is_outage || (nodes.is_empty() && own.is_none());
    let is_alone = !acquisition.has_met_others && own.is_none();
    if (is_unproven || is_alone) && view.and_then(|slot| other_holder(acquisition, slot)).is_none() {
        let nodes = complete_votes(&acquisition.client.driver, &nodes, view, started.saturating_add(waited));
        if is_alone || readiness_of(&nodes).is_some() {
            let nodes = if view.is_some_and(shows_quorum) { outdated(nodes, late_by) } else { nodes };
            return AcquireError::Unavailable { name, waited, attempts, nodes };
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
    if holder.is_none() {
        nodes = outdated(nodes, late_by);
    }
    AcquireError::Busy { name, waited, attempts, holder: holder.map(Box::new), nodes }
}

/// How long after its wait limit the call has noticed that, if the delay is long enough to be blamed.
fn delay_after_limit(acquisition: &Acquisition<'_>) -> Option<Duration> {
    let request = &acquisition.request;
    let deadline = request.deadline?;
    let delay = acquisition.client.driver.env.now().saturating_since(deadline);

    // Timers are late on a busy machine. That must not hide why a much longer wait has failed.
    let limit = deadline.saturating_since(request.started);
    let timeout = request.options.terms.node_timeout;
    let tolerance = (limit / 10).clamp(timeout / 10, timeout);

    (delay > tolerance).then_some(delay)
}

/// Marks the votes of a call that was polled late, so that its error does not present them as the cause.
fn outdated(mut nodes: Vec<NodeReport>, late_by: Option<Duration>) -> Vec<NodeReport> {
    for node in &mut nodes {
        node.polled_late_by = late_by;
    }
    nodes
}

/// Whether the outage that a late call has seen is over.
async fn is_outage_outdated(acquisition: &mut Acquisition<'_>, late_by: Option<Duration>) -> bool {
    // An inspection does not show every fault, such as a full server. So trust votes that are still recent.
    if late_by <= Some(acquisition.request.options.terms.node_timeout) {
        return false;
    }

    let views = acquisition.diagnose().await;
    views.get(acquisition.slot()).is_some_and(shows_quorum)
}

/// Whether enough nodes have replied to the inspection and may grant, whether or not the lock is free.
fn shows_quorum(slot: &SlotView) -> bool {
    let usable = slot.view.nodes.iter().filter(|node| node.free_in().is_some());
    usable.count() >= slot.view.quorum.size()
}

/// Records when each node is free. The last round may be old, or may have ended before a free node replied.
fn add_expiries(nodes: &mut [NodeReport], acquisition: &Acquisition<'_>, slot: &SlotView) {
    for (report, node) in nodes.iter_mut().zip(&slot.view.nodes) {
        // The keys of this acquisition are being released.
        let owner = node.answer.as_ref().ok().and_then(|reply| reply.owner);
        let is_own = acquisition.own_owners().any(|ours| Some(ours) == owner);

        report.free_in = if is_own { Some(Duration::ZERO) } else { node.free_in() };
    }
}

/// Whether the wait limit ended a round before the nodes had time to reply.
fn ended_too_early(failure: &RoundError) -> bool {
    failure.cut_short && had_no_time(&failure.nodes)
}

/// The holder of a slot, unless the nodes only show the keys that this acquisition has left.
fn other_holder(acquisition: &Acquisition<'_>, slot: &SlotView) -> Option<Holding> {
    let holder = slot.holder()?;
    if acquisition.own_owners().any(|ours| slot.view.is_held_by(ours)) {
        return None;
    }

    Some(holder)
}

/// Inspects the lock on nodes that look new, so that the error does not advise `init` if it was used there.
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

    // The new report has the same votes, and the updated usage.
    driver.report(nodes.into_iter().map(|node| node.vote))
}

/// Completes the votes of the last round, if any: from a later view, or else from the nodes' replies since then.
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
