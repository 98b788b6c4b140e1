//! A step keeps rivals out for its stated time. `effects::nothing_left` checks that the lock is
//! free again soon afterwards.

use std::collections::HashSet;

use redlock::Instant;
use redlock::env::Env;

use super::holds::successions;
use super::{Rule, Verdict, forbid};
use crate::simulation::event::Event;
use crate::simulation::scene::{Hold, Scene};

/// No rival starts during a step's stated time, unless the nodes have lost the keys. Nor does the
/// holder give the lock away while a step runs, or within the stated time after it was abandoned.
pub(super) fn exclusive_steps(scene: &Scene, event: &Event<'_>) -> Verdict {
    if let Event::Released { node, name, owner, .. } = event {
        let Some(hold) = scene.protected_hold_of(owner) else { return Ok(()) };
        return forbid(may_take_effect(hold), || {
            format!("node {node} gets a release of {name:?} during a step of call {}", hold.call)
        });
    }

    successions(scene, event).try_for_each(|(old, new)| {
        let is_protected = old.steps.protected(old.env.now()).any(|step| !step.is_long);
        let is_handed_off = old.owners.iter().any(|owner| new.owners.contains(owner));

        forbid(is_protected || (is_handed_off && may_take_effect(old)), || {
            format!("call {} acquired {:?} during a step of call {}", new.call, new.name, old.call)
        })
    })
}

fn may_take_effect(hold: &Hold) -> bool {
    hold.steps.running().is_some() || hold.steps.release_at.is_some_and(|at| hold.env.now() < at)
}

/// No rival starts during a long step's stated time, unless its holder has stopped renewing, and a
/// node has lost the key since the last renewal.
pub(super) fn exclusive_long_steps() -> Rule {
    // The owners whose tombstones an operator has released, which vouches that their work has
    // stopped.
    let mut freed = HashSet::new();

    Box::new(move |scene, event| {
        if let Event::Released { owner, was_held: true, .. } = event
            && *owner == owner.tombstone()
        {
            freed.insert(*owner);
        }

        successions(scene, event).try_for_each(|(old, new)| {
            if !old.steps.protected(old.env.now()).any(|step| step.is_long) {
                return Ok(());
            }

            let is_freed = old.owners.iter().any(|owner| freed.contains(&owner.tombstone()));
            let has_lost_keys = is_freed || may_have_lost_keys(scene, earliest_last_renewal(scene, old));
            forbid(!old.is_past() || !has_lost_keys, || {
                format!("call {} acquired {:?} during a long step of call {}", new.call, new.name, old.call)
            })
        })
    })
}

/// Whether the nodes may have lost a takeover delay that outlasts their quarantine, or an operator may
/// have ended it.
pub(super) fn may_have_lost_delay(scene: &Scene, hold: &Hold) -> bool {
    let is_forced = |owner| scene.leases[owner].revoked_by.iter().any(|&call| scene.calls[call].is_forced);

    scene.has_long_delay(hold)
        && (hold.owners.iter().any(is_forced)
            || may_have_lost_keys(scene, earliest_last_renewal(scene, hold)))
}

/// The last successful renewal has left the keys on a quorum. It began no earlier than this.
fn earliest_last_renewal(scene: &Scene, hold: &Hold) -> Instant {
    let ago = hold.env.now().saturating_since(hold.held.valid_until()) + scene.setting.longest_ttl;

    // The holder's clock may be slow.
    scene.now.saturating_sub(ago * 101 / 100)
}

/// Whether a node has lost keys since then, or was replaced. A wrong clock expires them early.
fn may_have_lost_keys(scene: &Scene, since: Instant) -> bool {
    let has_lost = |node: usize| {
        scene.emptied[node] >= Some(since)
            || scene.health.lost[node] >= since
            || scene.has_evicted(node, since)
    };

    scene.nodes().any(has_lost) || !scene.clock_error().is_zero() || !scene.sets.proposed.is_empty()
}

/// The restart guard protects no validity beyond the longest TTL, so not even a long step gets one.
pub(super) fn bounded_validity(scene: &Scene, event: &Event<'_>) -> Verdict {
    if !matches!(event, Event::StepBegan { .. } | Event::Tick) {
        return Ok(());
    }

    scene.open_holds().try_for_each(|(_, hold)| {
        let remaining = hold.held.remaining();
        forbid(remaining > scene.setting.longest_ttl, || {
            format!("call {} relies on {:?} for another {remaining:?}", hold.call, hold.name)
        })
    })
}
