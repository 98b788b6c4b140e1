//! A step keeps rivals out for its stated time. `effects::nothing_left` checks that the lock is
//! free again soon afterwards.

use redlock::env::Env;

use super::holds::successions;
use super::{Verdict, forbid};
use crate::simulation::event::Event;
use crate::simulation::scene::{Hold, Scene};

/// No rival starts during a step's stated time, unless the nodes have lost the keys. Nor does the
/// holder give the lock away while a step runs, or within the stated time after it was abandoned.
pub(super) fn exclusive_steps(scene: &Scene, event: &Event<'_>) -> Verdict {
    if let Event::Released { node, name, owner, .. } = event {
        let Some(number) = scene.leases.get(owner).and_then(|lease| lease.hold) else { return Ok(()) };

        // The holds are gone when a run closes.
        let Some(hold) = scene.holds.get(number) else { return Ok(()) };
        return forbid(may_take_effect(hold), || {
            format!("node {node} gets a release of {name:?} during a step of call {}", hold.call)
        });
    }

    successions(scene, event).try_for_each(|(old, new)| {
        let is_protected = old.steps.protected_until().is_some_and(|end| old.env.now() < end);
        let is_handed_off = old.owners.iter().any(|owner| new.owners.contains(owner));

        forbid(is_protected || (is_handed_off && may_take_effect(old)), || {
            format!("call {} acquired {:?} during a step of call {}", new.call, new.name, old.call)
        })
    })
}

fn may_take_effect(hold: &Hold) -> bool {
    hold.steps.is_running() || hold.steps.release_at.is_some_and(|at| hold.env.now() < at)
}
