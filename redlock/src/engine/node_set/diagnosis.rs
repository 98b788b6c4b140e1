//! Names the operator's likely mistake in a node set change. This can refuse a change or give a
//! better reason for a refusal, but never allows a change that the safety rules refuse.

use crate::id::{MemoryStatus, Roster, Stage};
use crate::protocol::safety::membership::change::{Role, SeenNode, View};
use crate::protocol::{Progress, Refusal};

/// Replaces a refusal of [`View::progress`] with its likely cause.
pub(super) fn likely_cause(view: &View<'_>, refusal: Refusal) -> Refusal {
    let Refusal::TooFew { needed, found } = refusal else { return refusal };

    // Keep the "too few nodes" error if the silent nodes could make up the shortfall.
    let silent = view.old_nodes().filter(|node| node.status == MemoryStatus::Unknown).count();
    if found + silent >= needed {
        return refusal;
    }

    // The change that has led to the old set must be settled before this one begins.
    let old_set = view.plan.number().saturating_sub(1);
    if view.old_configs().any(|config| config.epoch == old_set && config.stage != Stage::Settled) {
        return Refusal::Unfinished;
    }

    match view.old_configs().map(|config| config.epoch).max() {
        Some(latest) if latest != old_set => Refusal::OtherSet(latest),
        _ => refusal,
    }
}

/// Whether the operator mistyped the node to remove, or named an existing node to add. Either makes
/// the list look as if the change had already happened.
pub(super) fn is_mistyped(
    view: &View<'_>,
    known: &Roster,
    progress: Option<Progress>,
    lists: &Result<(), Refusal>,
) -> bool {
    let (changed, _) = view.plan.changed;
    let node = &view.nodes[changed];

    // The markers show that a change to this set number has finished, but the rosters show that it
    // involved different nodes. So it was not the change that the operator is asking for.
    let ends_other_change = progress == Some(Progress::Done) && matches!(lists, Err(Refusal::OtherList(_)));
    if node.role == Role::Joins {
        return ends_other_change;
    }

    // The node to remove must have been a member. If the roster does not list it, assume a typo,
    // provided that the roster goes back far enough or the finished change was a different one.
    let was_listed = known.latest().is_some() && !known.excludes(node.address);
    if !was_listed && (covers_replacement(known) || ends_other_change) {
        return true;
    }

    let seems_valid = progress.is_some() && lists.is_ok();
    seems_valid && !has_trace_of_removal(view, known, node)
}

/// Whether the roster goes back at least two changes. Replacing a node takes two (an addition and a
/// removal), so a shorter history may not mention a node that really was removed.
fn covers_replacement(known: &Roster) -> bool {
    match known.latest() {
        Some(latest) if latest >= 2 => known.set(latest - 2).is_some(),
        _ => false,
    }
}

/// Whether the roster or a marker shows that this node is being removed, or has been. Without such
/// evidence, the address may simply be mistyped.
fn has_trace_of_removal(view: &View<'_>, known: &Roster, node: &SeenNode<'_>) -> bool {
    let number = view.plan.number();
    // If the roster has the old set's list, there is no need to look for the node in it.
    // `Proposal::validate` has already compared that list with the operator's.
    let has_old_list = known.set(number.saturating_sub(1)).is_some();
    if has_old_list || view.config(node).is_some() {
        return true;
    }

    // A remaining node that has not settled in the new set shows that the change is unfinished.
    let mut markers = view.new_nodes().filter_map(|node| node.status.marker());
    markers.any(|marker| marker.node_set.epoch != number || marker.node_set.stage != Stage::Settled)
}
