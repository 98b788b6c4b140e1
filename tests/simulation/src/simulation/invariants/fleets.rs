//! A client holds locks in one fleet only.

use std::collections::BTreeMap;

use redlock::env::Env;
use redlock::node::Mark;

use super::{Rule, Verdict, forbid};
use crate::simulation::event::Event;
use crate::simulation::faults::Trouble;
use crate::simulation::scene::Scene;

/// A process holds nothing once servers of two fleets have replied to its probes.
pub(super) fn mixed_list(scene: &Scene, event: &Event<'_>) -> Verdict {
    let (Event::Tick | Event::Acquired { .. }) = event else { return Ok(()) };
    scene.open_holds().try_for_each(|(_, hold)| {
        let probed = &scene.processes[hold.process].probed;
        let knows = |is_foreign| probed.iter().any(|&node| scene.is_foreign(node) == is_foreign);
        forbid(knows(true) && knows(false) && hold.held.is_valid(), || {
            format!("call {} holds {:?}, and its process has seen two fleets", hold.call, hold.name)
        })
    })
}

/// No client moves a node to another fleet while that node is part of a quorum.
pub(super) fn serving_quorum(scene: &Scene, event: &Event<'_>) -> Verdict {
    let Event::Marked { node, mark: Mark::Quarantine { .. }, was_admitted: true, config, .. } = event else {
        return Ok(());
    };
    let old = scene.fleets.admitted_in.get(node).copied().filter(|&old| old != config.fleet);
    let others = scene.nodes().filter(|&other| old.is_some() && scene.voting_fleet(other) == old).count();
    let is_divided = scene.setting.suffers(Trouble::Forget) && old.is_some();
    forbid(is_divided && others + 1 >= scene.sets.latest().quorum(), || {
        format!("node {node} is moved to another fleet, although it serves with {others} other nodes")
    })
}

/// A lease is never renewed once `init` has admitted all its nodes in a fleet that never had it.
pub(super) fn own_fleet() -> Rule {
    // The latest possible end of each such hold.
    let mut ends = BTreeMap::new();
    Box::new(move |scene, event| {
        if let Event::Marked { mark: Mark::Init { .. }, .. } = event {
            for (number, hold) in scene.open_holds() {
                let is_new = |node| {
                    scene.serves(node, scene.list_of(hold.process))
                        && scene
                            .fleet_of(node)
                            .is_some_and(|fleet| !scene.leases[&hold.owner].fleets.contains(&fleet))
                };
                if scene.members_of(hold.process).into_iter().all(is_new) {
                    ends.entry(number)
                        .or_insert(hold.held.valid_until().max(hold.env.now() + hold.held.ttl().get()));
                }
            }
        }
        ends.iter().map(|(&hold, &end)| (&scene.holds[hold], end)).try_for_each(|(hold, end)| {
            forbid(hold.held.is_valid() && hold.held.valid_until() > end, || {
                format!("call {} has renewed {:?} in another fleet", hold.call, hold.name)
            })
        })
    })
}
