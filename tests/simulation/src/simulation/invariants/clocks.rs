//! The guarantees that remain when all clocks jump relative to a client's.

use std::time::Duration;

use redlock::Instant;

use super::holds::{begun, successor};
use super::{Verdict, forbid};
use crate::simulation::event::Event;
use crate::simulation::health::Link;
use crate::simulation::scene::{Hold, Scene};

/// A process with healthy links reads all clocks within this time, and acts on what they show.
pub(crate) const NOTICE_TIME: Duration = Duration::from_millis(400);

/// A step of all clocks gives two holders only if the first has not noticed it, and the second has
/// not watched the clocks.
pub(super) fn exclusion_after_step(scene: &Scene, event: &Event<'_>) -> Verdict {
    let Some((number, new)) = begun(scene, event) else { return Ok(()) };
    if !new.held.is_valid() || scene.is_excused(new) {
        return Ok(());
    }

    for (other_number, old) in scene.open_holds() {
        let overlaps = other_number != number && old.conflicts_with(new) && old.held.is_valid();
        if !overlaps || scene.is_excused_without_step(old) {
            continue;
        }

        forbid(has_noticed(scene, old) || has_watched(scene, new, old), || {
            format!("client {} acquired {:?} beside client {} after a step", new.client, new.name, old.client)
        })?;
    }

    Ok(())
}

fn has_noticed(scene: &Scene, hold: &Hold) -> bool {
    let Some(step) = scene.stepped_ahead else { return false };

    scene.now >= step.saturating_add(NOTICE_TIME) && has_watched(scene, hold, hold)
}

/// Whether the process of `hold` has been reading the clocks since before `earlier` was asked for.
fn has_watched(scene: &Scene, hold: &Hold, earlier: &Hold) -> bool {
    let since = scene.calls[earlier.call].began.saturating_sub(NOTICE_TIME);

    scene.processes[hold.process].started <= since && was_in_touch(scene, hold, since)
}

fn was_in_touch(scene: &Scene, hold: &Hold, since: Instant) -> bool {
    let is_reached = |&node: &usize| scene.health.link_was(hold.client, node, Link::Good, since);

    !scene.processes[hold.process].is_dropped
        && scene.had_cpu(hold.client, since)
        && scene.members_of(hold.process).iter().all(is_reached)
}

/// A holder whose clock was stopped keeps a lock only if no rival has had it in the meantime.
pub(super) fn standstill() -> super::Rule {
    let mut overtaken = Vec::new();
    Box::new(move |scene, event| {
        if let Some((number, new)) = successor(scene, event)
            && new.held.is_valid()
        {
            let rivals =
                scene.open_holds().filter(|&(other, old)| other != number && old.conflicts_with(new));
            overtaken.extend(rivals.map(|(other, _)| other));
        }

        let Event::Stood { client, until } = event else { return Ok(()) };
        let keeps = |&number: &usize| {
            let hold = &scene.holds[number];
            hold.client == *client && hold.acquired < *until && hold.held.is_valid()
        };
        forbid(overtaken.iter().any(keeps), || {
            format!("client {client} believes in a lock that a rival took while its clock stood still")
        })
    })
}
