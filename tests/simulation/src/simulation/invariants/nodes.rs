//! Invariants for the replies and the stored keys of nodes.

use std::time::Duration;

use redlock::node::LockMode;
use redlock::testing::faulty::Op;

use super::{Verdict, forbid};
use crate::simulation::event::{Event, Ran};
use crate::simulation::scene::{Hold, Promise, Scene};

/// A node that has lost its data grants nothing new until all locks that it may have lost have expired.
pub(super) fn quarantine(scene: &Scene, event: &Event<'_>) -> Verdict {
    let Event::Ran(ran) = event else { return Ok(()) };
    let Some(forgot) = scene.forgot[ran.node] else { return Ok(()) };
    let since = scene.now.saturating_since(forgot);
    forbid(ran.op == Op::Acquire && ran.granted() && since < scene.setting.longest_ttl, || {
        format!("node {} granted {:?} only {since:?} after it had lost its memory", ran.node, ran.name)
    })
}

/// Each request respects the node's promises to its clients.
pub(super) fn promises(scene: &Scene, event: &Event<'_>) -> Verdict {
    match event {
        Event::Ran(ran) if ran.granted() => granted(ran, scene),
        Event::Released { node, name, owner, was_held: true } => {
            let is_others = scene
                .promised(*node, name)
                .any(|promise| promise.mode == LockMode::Exclusive && promise.owner != *owner);
            forbid(is_others, || format!("node {node} released {name:?} for one who does not have it"))
        }
        _ => Ok(()),
    }
}

fn granted(ran: &Ran, scene: &Scene) -> Verdict {
    let wrong = |is_wrong, what: &str| {
        forbid(is_wrong, || format!("node {} ran {:?} of {:?} {what}", ran.node, ran.op, ran.name))
    };
    let is_others = |promise: &Promise| match ran.op {
        // A tombstone takes the place of the owner that it names.
        Op::Mark => promise.owner.tombstone() != ran.owner,
        _ => promise.owner != ran.owner,
    };
    let promises = || scene.promised(ran.node, &ran.name);
    let conflicts = |other: Promise| {
        [other.mode, ran.mode].contains(&LockMode::Exclusive) || other.owner == ran.owner.tombstone()
    };
    wrong(promises().filter(is_others).any(conflicts), "for one while another has it")?;
    let promise = promises().find(|promise| !is_others(promise));
    wrong(ran.node_time > ran.deadline, "after its deadline")?;
    let (before, after) = (ran.before.counter.unwrap_or(0), ran.after.counter.unwrap_or(0));
    match ran.op {
        Op::Extend => {
            wrong(promise.is_some() && ran.after.remaining < ran.before.remaining, "and shortened it")?;
            // The last holder of the lease counts.
            let own = scene.open.iter().rev().find(|&&hold| scene.holds[hold].owner == ran.owner);
            // The token of a lock in two groups was raised later, so an extension in flight may lack it.
            let own = own.filter(|&&hold| scene.holds[hold].owners.len() == 1);
            let token = own.and_then(|&hold| scene.holds[hold].held.fencing_token());
            wrong(token.is_some_and(|token| after < token.get()), "and does not store its token")
        }
        Op::Acquire => {
            let is_again = promise.is_some() && before > 0;
            wrong(is_again && after > before && ran.floor <= before, "and counted twice for one request")?;
            let known = before.max(ran.floor) + ran.span;
            let near = ran.node_time.saturating_add(Duration::from_secs(1)).as_nanos() / 1_000 + ran.span;
            wrong(ran.span > 0 && after > known && after > near, "by a hint that is far ahead of its time")
        }
        _ => Ok(()),
    }
}

/// A held lock is stored on a quorum, in runs without data loss.
pub(super) fn stored(scene: &Scene, event: &Event<'_>) -> Verdict {
    let changes =
        matches!(event, Event::Released { was_held: true, .. } | Event::Acquired { .. } | Event::Tick);
    if !scene.setting.nodes_keep || !changes {
        return Ok(());
    }
    let is_affected = |hold: &Hold| match event {
        Event::Released { name, .. } => hold.name == **name,
        Event::Acquired { hold: new } => hold.name == scene.holds[*new].name,
        _ => true,
    };
    let mut held =
        scene.open_holds().map(|(_, hold)| hold).filter(|hold| is_affected(hold) && hold.held.is_valid());
    let is_lost = |hold: &&_| {
        !scene.is_excused(hold) && scene.nodes_of(&hold.name, hold.owner) < scene.quorum_of(hold.process)
    };
    match held.find(is_lost) {
        None => Ok(()),
        Some(hold) => Err(format!("client {} holds {:?}, and no quorum knows it", hold.client, hold.name)),
    }
}

/// A fencing token is stored on a quorum when its holder gets it, in runs without data loss. This includes
/// tokens within a span.
pub(super) fn stored_tokens(scene: &Scene, event: &Event<'_>) -> Verdict {
    let Event::Acquired { hold } = event else { return Ok(()) };
    let hold = &scene.holds[*hold];
    let Some(token) = hold.held.fencing_token() else { return Ok(()) };
    let counters = scene.counters.iter().map(|counters| counters.get(&hold.name).copied().unwrap_or(0));
    let stored = counters.filter(|counter| *counter >= token.get()).count();
    forbid(scene.setting.nodes_keep && hold.held.is_valid() && stored < scene.quorum_of(hold.process), || {
        format!("client {} got {:?} with token {token}, which {stored} nodes store", hold.client, hold.name)
    })
}
