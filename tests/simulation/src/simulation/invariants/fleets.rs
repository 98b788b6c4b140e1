//! A client holds locks in one fleet only.

use std::collections::BTreeMap;

use redlock::env::Env;
use redlock::node::Mark;

use super::{Rule, Verdict, forbid};
use crate::simulation::event::Event;
use crate::simulation::faults::Trouble;
use crate::simulation::health::MAX_ROUND_TRIP;
use crate::simulation::scene::{Hold, Scene};

/// A process holds nothing once servers of two fleets have replied to its probes.
pub(super) fn mixed_list(scene: &Scene, event: &Event<'_>) -> Verdict {
    let (Event::Tick | Event::Acquired { .. }) = event else { return Ok(()) };

    for (_, hold) in scene.open_holds() {
        let probed = &scene.processes[hold.process].probed;
        let knows_foreign = probed.iter().any(|&node| scene.is_foreign(node));
        let knows_own = probed.iter().any(|&node| !scene.is_foreign(node));
        forbid(knows_foreign && knows_own && hold.held.is_valid(), || {
            format!("call {} holds {:?}, and its process has seen two fleets", hold.call, hold.name)
        })?;
    }

    Ok(())
}

/// No client moves a node to another fleet while that node is part of a quorum.
pub(super) fn serving_quorum(scene: &Scene, event: &Event<'_>) -> Verdict {
    let Event::Marked { node, mark: Mark::Quarantine { .. }, was_admitted: true, config, .. } = event else {
        return Ok(());
    };

    let Some(&old_fleet) = scene.fleets.admitted_in.get(node) else { return Ok(()) };
    if old_fleet == config.fleet || !scene.setting.suffers(Trouble::Forget) {
        return Ok(());
    }

    // `init` may have completed that quorum after the client's read.
    if scene.fleets.changed > Some(scene.now.saturating_sub(2 * MAX_ROUND_TRIP)) {
        return Ok(());
    }

    let others = scene.nodes().filter(|&other| scene.voting_fleet(other) == Some(old_fleet)).count();
    forbid(others + 1 >= scene.sets.latest().quorum(), || {
        format!("node {node} is moved to another fleet, although it serves with {others} other nodes")
    })
}

/// A lease is never renewed once `init` has admitted all its nodes in a fleet that never had it.
pub(super) fn own_fleet() -> Rule {
    // The latest possible end of each such hold.
    let mut ends = BTreeMap::new();
    Box::new(move |scene, event| {
        if let Event::Marked { mark: Mark::Init { .. }, .. } = event
            && !scene.fleets.is_unguarded_loss
        {
            for (number, hold) in scene.open_holds() {
                let members = scene.members_of(hold.process);
                if members.into_iter().all(|node| serves_new_fleet(scene, node, hold)) {
                    let end = hold.held.valid_until().max(hold.env.now() + hold.held.ttl().get());
                    ends.entry(number).or_insert(end);
                }
            }
        }

        for (&number, &end) in &ends {
            let hold = &scene.holds[number];
            forbid(hold.held.is_valid() && hold.held.valid_until() > end, || {
                format!("call {} has renewed {:?} in another fleet", hold.call, hold.name)
            })?;
        }

        Ok(())
    })
}

/// Whether the node serves in a fleet that never had this lease.
fn serves_new_fleet(scene: &Scene, node: usize, hold: &Hold) -> bool {
    if !scene.serves(node, scene.list_of(hold.process)) {
        return false;
    }

    scene.fleet_of(node).is_some_and(|fleet| !scene.leases[&hold.owner].fleets.contains(&fleet))
}
