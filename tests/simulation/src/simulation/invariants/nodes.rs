//! Invariants for the replies and the stored keys of nodes.

use std::time::Duration;

use redlock::node::LockMode;
use redlock::testing::faulty::Op;

use super::{Verdict, forbid};
use crate::simulation::event::{Event, Ran};
use crate::simulation::scene::{Hold, Promise, Scene};

/// A node that has lost its data grants nothing new until all locks that it may have lost have
/// expired.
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
        Event::Ran(ran) if ran.granted() => check_grant(scene, ran),
        Event::Released { node, name, owner, was_held: true } => {
            let is_others = scene
                .promised(*node, name)
                .any(|promise| promise.mode == LockMode::Exclusive && promise.owner != *owner);
            forbid(is_others, || format!("node {node} released {name:?} for one who does not have it"))
        }
        _ => Ok(()),
    }
}

fn check_grant(scene: &Scene, ran: &Ran) -> Verdict {
    let has_conflict = scene.promised(ran.node, &ran.name).any(|promise| conflicts(ran, &promise));
    forbid_grant(ran, has_conflict, "for one while another has it")?;
    forbid_grant(ran, ran.node_time > ran.deadline, "after its deadline")?;

    let was_promised = scene.promised(ran.node, &ran.name).any(|promise| is_own(ran, &promise));
    match ran.op {
        Op::Extend => check_extend(scene, ran, was_promised),
        Op::Acquire => check_acquire(ran, was_promised),
        _ => Ok(()),
    }
}

fn is_own(ran: &Ran, promise: &Promise) -> bool {
    match ran.op {
        // A tombstone takes the place of the owner that it names.
        Op::Mark => promise.owner.tombstone() == ran.owner,
        _ => promise.owner == ran.owner,
    }
}

fn conflicts(ran: &Ran, promise: &Promise) -> bool {
    if is_own(ran, promise) {
        return false;
    }

    let has_writer = promise.mode == LockMode::Exclusive || ran.mode == LockMode::Exclusive;
    let is_revoked = promise.owner == ran.owner.tombstone();
    has_writer || is_revoked
}

fn check_extend(scene: &Scene, ran: &Ran, was_promised: bool) -> Verdict {
    forbid_grant(ran, was_promised && ran.after.remaining < ran.before.remaining, "and shortened it")?;

    // The last holder of the lease counts.
    let mut latest_first = scene.open.iter().rev().map(|&hold| &scene.holds[hold]);
    let Some(hold) = latest_first.find(|hold| hold.owner == ran.owner) else { return Ok(()) };

    // The token of a lock in two groups was raised later, so an extension in flight may lack it.
    if hold.owners.len() != 1 {
        return Ok(());
    }

    let Some(token) = hold.held.fencing_token() else { return Ok(()) };
    let counter = ran.after.counter.unwrap_or(0);
    forbid_grant(ran, counter < token.get(), "and does not store its token")
}

fn check_acquire(ran: &Ran, was_promised: bool) -> Verdict {
    let before = ran.before.counter.unwrap_or(0);
    let after = ran.after.counter.unwrap_or(0);

    let is_repeated = was_promised && before > 0;
    let has_counted = after > before && ran.floor <= before;
    forbid_grant(ran, is_repeated && has_counted, "and counted twice for one request")?;

    let limit_by_counter = before.max(ran.floor) + ran.span;
    let limit_by_time = ran.node_time.saturating_add(Duration::from_secs(1)).as_nanos() / 1_000 + ran.span;
    let is_too_high = after > limit_by_counter && after > limit_by_time;
    forbid_grant(ran, ran.span > 0 && is_too_high, "by a hint that is far ahead of its time")
}

fn forbid_grant(ran: &Ran, is_wrong: bool, what: &str) -> Verdict {
    forbid(is_wrong, || format!("node {} ran {:?} of {:?} {what}", ran.node, ran.op, ran.name))
}

/// A held lock is stored on a quorum, in runs without data loss.
pub(super) fn stored(scene: &Scene, event: &Event<'_>) -> Verdict {
    let changes =
        matches!(event, Event::Released { was_held: true, .. } | Event::Acquired { .. } | Event::Tick);
    if !scene.setting.nodes_keep || !changes {
        return Ok(());
    }

    for (_, hold) in scene.open_holds() {
        if !is_affected(scene, hold, event) || !hold.held.is_valid() || scene.is_excused(hold) {
            continue;
        }

        forbid(scene.nodes_of(&hold.name, hold.owner) < scene.quorum_of(hold.process), || {
            format!("client {} holds {:?}, and no quorum knows it", hold.client, hold.name)
        })?;
    }

    Ok(())
}

fn is_affected(scene: &Scene, hold: &Hold, event: &Event<'_>) -> bool {
    match event {
        Event::Released { name, .. } => hold.name == **name,
        Event::Acquired { hold: new } => hold.name == scene.holds[*new].name,
        _ => true,
    }
}

/// A fencing token is stored on a quorum when its holder gets it, in runs without data loss. This
/// includes tokens within a span.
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
