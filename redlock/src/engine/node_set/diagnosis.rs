//! Validates a change, and names the operator's likely mistake. The diagnosis only adds or rewords refusals.

use super::Call;
use crate::id::{MemoryStatus, Roster, Stage};
use crate::protocol::Progress;
use crate::protocol::safety::membership::change::{Refusal, Role, View};
use crate::protocol::safety::membership::plan::Proposal;

impl Call<'_> {
    /// The progress of the change. Fails unless its addresses and both lists are those that the nodes know.
    pub(super) fn progress_of(&self, view: &View<'_>) -> Result<Progress, Refusal> {
        view.validate_servers()?;
        let proposal = Proposal::new(view)?;
        let (progress, lists) = (progress(view), proposal.validate());
        let can_be_mistyped = !self.change.has_old_list && self.change.driver.protections.node_set_plan();
        if can_be_mistyped && is_mistyped(view, &proposal.known, progress.clone().ok(), &lists) {
            return Err(Refusal::Mistyped);
        }
        progress.and_then(|progress| lists.map(|()| progress))
    }
}

/// [`View::progress`], with the likely cause if the change may not begin.
pub(super) fn progress(view: &View<'_>) -> Result<Progress, Refusal> {
    let progress = view.progress();
    let Err(Refusal::TooFew { needed, found }) = progress else { return progress };
    // Nodes that do not reply may be settled as well.
    if found + view.old_nodes().filter(|node| node.status == MemoryStatus::Unknown).count() >= needed {
        return progress;
    }
    let from = view.plan.number().saturating_sub(1);
    if view.old_configs().any(|config| config.epoch == from && config.stage != Stage::Settled) {
        return Err(Refusal::Unfinished);
    }
    match view.old_configs().map(|config| config.epoch).max() {
        Some(latest) if latest != from => Err(Refusal::OtherSet(latest)),
        _ => progress,
    }
}

/// Whether the changed node is mistyped or repeated. That makes the operator's list look like one from after a change.
fn is_mistyped(
    view: &View<'_>,
    known: &Roster,
    progress: Option<Progress>,
    lists: &Result<(), Refusal>,
) -> bool {
    let (node, number) = (&view.nodes[view.plan.changed.0], view.plan.number());
    let ends_other_change = progress == Some(Progress::Done) && matches!(lists, Err(Refusal::OtherList(_)));
    if node.role == Role::Joins {
        return ends_other_change;
    }
    // A replacement takes two changes. A shorter roster may have begun after this removal.
    let covers_replacement = known.latest().and_then(|latest| known.set(latest.checked_sub(2)?)).is_some();
    let was_listed = known.latest().is_some() && !known.excludes(node.address);
    // Without the old list, only a marker can show that the node is being removed, or was.
    let has_no_trace = known.set(number.saturating_sub(1)).is_none()
        && view.config(node).is_none()
        && (view.new_nodes().filter_map(|node| node.status.marker()))
            .all(|marker| marker.charter.epoch == number && marker.charter.stage == Stage::Settled);
    (!was_listed && (covers_replacement || ends_other_change))
        || (progress.is_some() && lists.is_ok() && has_no_trace)
}
