//! A single node has lost its data, and no quarantine has kept rivals out.

use std::collections::BTreeSet;

use redlock::LostReason;
use redlock::env::Env;
use redlock::node::LockMode;

use super::holds::begun;
use super::{Rule, forbid};
use crate::simulation::event::{Event, Ran};
use crate::simulation::faults::Trouble;
use crate::simulation::scene::{Hold, Scene};

/// No renewal of a writer succeeds if it begins after a rival has got the lock.
pub(super) fn noticed() -> Rule {
    let mut limits = Vec::new();
    Box::new(move |scene, event| {
        if !scene.setting.suffers(Trouble::ForgetUnguarded) {
            return Ok(());
        }

        // Another loss of data removes the rival's token.
        if matches!(event, Event::Forgot { .. }) {
            limits.clear();
        }
        if let Some((_, new)) = begun(scene, event) {
            for (number, old) in scene.open_holds().filter(|(_, old)| must_notice(scene, old, new)) {
                let limit = old.held.valid_until().max(old.env.now() + scene.longest_validity(old));
                limits.push((number, limit));
            }
        }

        scene.open_holds().try_for_each(|(number, hold)| {
            let is_renewed =
                limits.iter().any(|&(old, limit)| old == number && hold.held.valid_until() > limit);
            forbid(is_renewed, || {
                format!("call {} renews {:?} after a rival has had it", hold.call, hold.name)
            })
        })
    })
}

/// Whether the node has forgotten the writer `old`, and still has the token of its rival `new`.
fn must_notice(scene: &Scene, old: &Hold, new: &Hold) -> bool {
    let Some(emptied) = scene.emptied[0] else { return false };
    let is_later = new.owners.iter().all(|owner| scene.leases[owner].sent > emptied);
    let have_tokens = old.held.fencing_token().is_some() && new.held.fencing_token().is_some();

    old.name == new.name && !old.is_shared && old.acquired < emptied && is_later && have_tokens
}

/// A lock is superseded only if the node has granted it to a rival.
pub(super) fn true_rival() -> Rule {
    let mut contested = BTreeSet::new();
    Box::new(move |scene, event| {
        if !scene.setting.suffers(Trouble::ForgetUnguarded) {
            return Ok(());
        }

        match event {
            Event::Ran(ran) if ran.granted() => {
                let holds = scene.open_holds().filter(|(_, hold)| is_rival(ran, hold));
                contested.extend(holds.map(|(number, _)| number));
                Ok(())
            }
            Event::Told { hold: number, reason: LostReason::Superseded } => {
                let hold = &scene.holds[*number];

                // Otherwise the rival may have come before the hold began.
                let was_held_before = Some(hold.acquired) < scene.emptied[0];
                forbid(was_held_before && hold.owners.len() == 1 && !contested.contains(number), || {
                    format!("call {} loses {:?} without a rival", hold.call, hold.name)
                })
            }
            _ => Ok(()),
        }
    })
}

fn is_rival(ran: &Ran, hold: &Hold) -> bool {
    let are_readers = hold.is_shared && ran.mode == LockMode::Shared;
    ran.name == hold.name && ran.owner != hold.owner && !are_readers
}
