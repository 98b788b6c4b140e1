//! Every quorum consists of distinct members of the one list that has its number.

use super::holds::begun;
use super::{Verdict, forbid};
use crate::simulation::event::Event;
use crate::simulation::operators::Step;
use crate::simulation::scene::Scene;

/// A lease was granted by a quorum of distinct servers. A stranger does not count, and neither does
/// a server that evicts keys, or has returned with outdated data.
pub(super) fn quorum_of_members(scene: &Scene, event: &Event<'_>) -> Verdict {
    let Some((_, hold)) = begun(scene, event) else { return Ok(()) };
    if scene.is_foreign_hold(hold) {
        return Ok(());
    }

    let list = &scene.sets.issued[scene.list_of(hold.process).number];
    for owner in &hold.owners {
        let nodes = &scene.leases[owner].granted_by;
        forbid(nodes.len() < list.quorum(), || {
            format!("call {} got {:?} from the members {nodes:?} of {list}", hold.call, hold.name)
        })?;
    }

    Ok(())
}

/// A command succeeds only for the one change that leads to its number.
pub(super) fn one_list(scene: &Scene, event: &Event<'_>) -> Verdict {
    let Event::Operated { change, step: Step::Open | Step::Finish, result: Some(Ok(())) } = event else {
        return Ok(());
    };

    match scene.sets.changes.get(change.from.number) {
        Some(first) if first != *change => {
            Err(format!("{} and {} were both issued", first.to(), change.to()))
        }
        _ => Ok(()),
    }
}

/// After a copy, every node of the new set has the period records of all prefixes.
pub(super) fn periods_copied(scene: &Scene, event: &Event<'_>) -> Verdict {
    let Event::Copied { change, since, records } = event else { return Ok(()) };
    if scene.emptied.iter().any(|&emptied| emptied >= Some(*since)) {
        return Ok(());
    }

    for node in scene.resolver.nodes_of(&change.to()) {
        let missing = records.iter().find(|(key, version)| scene.period_version(node, key) < Some(*version));
        if let Some((key, _)) = missing {
            return Err(format!(
                "node {node} lacks the period record of {key:?} after the change from {change}"
            ));
        }
    }

    Ok(())
}
