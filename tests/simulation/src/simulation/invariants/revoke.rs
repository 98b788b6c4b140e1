//! A forced revocation frees a lock only after its holder's validity.

use redlock::{LockState, LostReason};

use super::{Verdict, forbid};
use crate::simulation::call::{Action, Call};
use crate::simulation::event::Event;
use crate::simulation::scene::{Hold, Scene};
use crate::simulation::workload::Feature;

/// Only `force_revoke` removes a tombstone that is not stray, and only when its owner has no time left
/// to act. This holds even if no rival happens to be waiting.
pub(super) fn forced_in_time(scene: &Scene, event: &Event<'_>) -> Verdict {
    let Event::Released { node, name, owner, was_held: true } = event else { return Ok(()) };
    if !owner.is_tombstone() {
        return Ok(());
    }

    let forces = |call: &Call| call.is_forced && matches!(&call.action, Action::Revoke(key) if key == *name);
    let lacking = scene.nodes().len() - scene.nodes_of(name, *owner);
    let is_stray = scene.setting.has(Feature::LongDelays) && lacking > scene.nodes().len() / 2;
    forbid(!is_stray && !scene.calls.iter().any(forces), || {
        format!("node {node} releases a tombstone of {name:?}, which nobody has forced")
    })?;

    for (_, hold) in scene.open_holds() {
        forbid(hold.owner.tombstone() == *owner && may_act(scene, hold), || {
            format!("node {node} releases the tombstone of call {}, which has time left", hold.call)
        })?;
    }

    Ok(())
}

fn may_act(scene: &Scene, hold: &Hold) -> bool {
    let is_stopping = hold.held.state() == LockState::Lost(LostReason::Revoked) && !hold.is_past();
    (hold.held.is_valid() || is_stopping) && hold.let_go.is_none() && !scene.is_excused(hold)
}
