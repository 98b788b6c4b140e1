//! Promises to leaders, beyond those to every holder.

use std::collections::BTreeMap;

use redlock::LeadershipState;

use super::holds::begun;
use super::{Rule, forbid};

/// The work of a leader ends before its leadership does, and before the next holder begins.
pub(super) fn work() -> Rule {
    // The time at which each leadership was first seen to be lost.
    let mut lost = BTreeMap::new();
    Box::new(move |scene, event| {
        for (number, hold) in scene.open_holds().filter(|(_, hold)| hold.let_go.is_none()) {
            // A paused process does not work, and drops its work when it continues.
            let has_cpu = scene.now > scene.paused[hold.client] && !scene.crashed[hold.client];
            let Some(term) = hold.term.as_ref().filter(|_| has_cpu) else { continue };
            let works =
                |is_wrong, when: &str| forbid(is_wrong, || format!("call {} works {when}", hold.call));
            match term.state() {
                LeadershipState::Resigned => works(true, "after it has resigned")?,
                LeadershipState::Lost(_) if hold.is_past() => works(true, "beyond its validity")?,
                LeadershipState::Lost(_) => {
                    works(*lost.entry(number).or_insert(scene.now) < scene.now, "after its loss")?;
                }
                _ => {}
            }
            let next = begun(scene, event).filter(|(next, new)| *next != number && new.name == hold.name);
            works(next.is_some() && !scene.is_excused(hold), "beside the next holder")?;
        }
        Ok(())
    })
}
