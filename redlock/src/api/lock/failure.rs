//! Turns a failed acquisition into an error that says who holds the lock, or which nodes are at fault.

use crate::api::error::AcquireError;
use crate::engine::acquisition::{Acquisition, NotAcquired};
use crate::engine::lease::RoundError;
use crate::engine::look::Holding;
use crate::engine::queue::LockKind;
use crate::engine::readiness::Usage;
use crate::engine::report::{NodeReport, NodeVote, had_no_time, readiness_of};
use crate::engine::surveys::SlotView;
use crate::node::OwnerId;
use crate::protocol::RoundFailure;
use crate::telemetry::Outcome;

pub(super) async fn explain(acquisition: &mut Acquisition<'_>, reason: NotAcquired) -> AcquireError {
    let error = match reason {
        NotAcquired::GaveUp => explain_limit(acquisition).await,
        NotAcquired::Overloaded => explain_overload(acquisition).await,
        NotAcquired::ShutDown => AcquireError::ShutDown,
        NotAcquired::NodeSetChanged { ours, theirs } => AcquireError::NodeSetChanged { ours, theirs },
        NotAcquired::Random(error) => error.into(),
    };
    acquisition.span.end(match error {
        AcquireError::Busy { .. } | AcquireError::NoPermit { .. } => Outcome::Busy,
        _ if error.is_overloaded() => Outcome::Overloaded,
        AcquireError::Unavailable { .. } => Outcome::Unavailable,
        _ => Outcome::Failed,
    });
    error
}

/// Whether too few nodes could grant in the last round.
pub(super) fn is_outage(acquisition: &Acquisition<'_>) -> bool {
    acquisition.failure.as_ref().is_some_and(|failure| failure.cause == RoundFailure::Unreachable)
}

/// Names no node, unless an outage is the reason why the rounds in flight did not end.
async fn explain_overload(acquisition: &mut Acquisition<'_>) -> AcquireError {
    let (waited, attempts) = (acquisition.waited(), acquisition.attempts());
    let throttle = &acquisition.core.throttle;
    let nodes = if throttle.has_quorum_since(acquisition.request.started) {
        None
    } else {
        match acquisition.diagnose().await.get(acquisition.slot()) {
            Some(view) => outage_in(acquisition, view, &[]),
            None => throttle.outage(),
        }
    };
    let name = acquisition.request.key.name.clone();
    AcquireError::Unavailable { name, waited, attempts, nodes: nodes.unwrap_or_default() }
}

async fn explain_limit(acquisition: &mut Acquisition<'_>) -> AcquireError {
    let name = acquisition.request.key.name.clone();
    let waited = acquisition.waited();
    let attempts = acquisition.attempts();
    let is_outage = is_outage(acquisition);
    let nodes = match acquisition.failure.take() {
        Some(RoundError { nodes, cut_short, .. }) if is_outage && !(cut_short && had_no_time(&nodes)) => {
            let nodes = with_earlier_use(acquisition, nodes).await;
            return AcquireError::Unavailable { name, waited, attempts, nodes };
        }
        Some(failure) => failure.nodes,
        None => Vec::new(),
    };

    let started = acquisition.request.started;
    let own = acquisition.core.queue.holder(&name).filter(|lease| lease.hold().acquired_at <= started);
    let views = acquisition.diagnose().await;
    let view = views.get(acquisition.slot());
    // A wait limit that left the nodes no time is no outage. The inspection has given them their full timeout.
    let is_unproven = is_outage || (nodes.is_empty() && own.is_none());
    if is_unproven && let Some(nodes) = view.and_then(|view| outage_in(acquisition, view, &nodes)) {
        return AcquireError::Unavailable { name, waited, attempts, nodes };
    }

    // Late grants to our own last round may not be released yet.
    let ours = acquisition.last_owner.as_ref().map(OwnerId::from);
    let other_holder =
        |slot: &SlotView| slot.holder().filter(|_| !ours.is_some_and(|ours| slot.view.is_held_by(ours)));
    if let LockKind::Semaphore { permits } = acquisition.request.key.kind {
        let holders = views.iter().filter_map(other_holder).collect();
        return AcquireError::NoPermit { name, permits, waited, attempts, holders };
    }
    let holder = match own {
        Some(lease) => Some(Holding::of_this_process(&lease.hold(), view.and_then(SlotView::holder))),
        None => view.and_then(other_holder),
    };
    AcquireError::Busy { name, waited, attempts, holder: holder.map(Box::new), nodes }
}

/// Inspects the lock on nodes that look new, so that the error does not advise `init` if it was used there.
async fn with_earlier_use(acquisition: &mut Acquisition<'_>, nodes: Vec<NodeReport>) -> Vec<NodeReport> {
    let driver = &acquisition.core.driver;
    let has_quarantine = nodes.iter().any(|node| node.vote.is_quarantined());
    let Some(health) =
        driver.health.as_ref().filter(|health| has_quarantine && health.usage.get() == Usage::New)
    else {
        return nodes;
    };
    let views: Vec<_> = acquisition.diagnose().await.iter().map(|slot| slot.view.clone()).collect();
    health.usage.observe_locks(&views);
    driver.report(nodes.into_iter().map(|node| node.vote))
}

/// Completes the votes of the last round, if any, from a later view. Returns them if they show an outage.
fn outage_in(
    acquisition: &Acquisition<'_>,
    slot: &SlotView,
    round: &[NodeReport],
) -> Option<Vec<NodeReport>> {
    let (driver, view) = (&acquisition.core.driver, &slot.view);
    let not_asked = driver.report(view.nodes.iter().map(|_| NodeVote::Pending));
    let round = if round.is_empty() { &not_asked } else { round };
    let nodes = driver.report(round.iter().zip(&view.nodes).map(|(node, seen)| seen.vote_after(node)));
    (slot.holder().is_none() && readiness_of(&nodes).is_some()).then_some(nodes)
}
