//! The order in which waiters are served, and the limits of a handoff within a process.

use std::cmp::Ordering;
use std::time::Duration;

use redlock::Instant;

use super::holds::begun;
use super::spare::SparePermits;
use super::{Rule, Verdict, forbid};
use crate::simulation::call::{Call, Method, Request, Target};
use crate::simulation::event::Event;
use crate::simulation::health::MAX_ROUND_TRIP;
use crate::simulation::scene::{Hold, Phase, Scene};

/// Writers of one process are served in the order of their calls, unless their time is up.
pub(super) fn local_order(scene: &Scene, event: &Event<'_>) -> Verdict {
    let Some((_, hold)) = begun(scene, event) else { return Ok(()) };

    // A shutdown empties the queues, and those who may go on join them again.
    if hold.is_shared || scene.processes[hold.process].phase != Phase::Running {
        return Ok(());
    }

    let Some(target) = scene.request_of(hold).queue() else { return Ok(()) };
    let mut waiters = scene.waiters(hold.process, target);
    let is_passed = |call| has_time(scene, call) && !is_extending_permit(scene, call, hold);
    match waiters.find(|(number, call)| *number < hold.call && is_passed(call)) {
        Some((earlier, _)) => Err(format!("call {} got {:?} before call {earlier}", hold.call, hold.name)),
        None => Ok(()),
    }
}

/// Whether the call was granted another permit before this hold was, and may still be extending it
/// for its minimum hold time.
fn is_extending_permit(scene: &Scene, call: &Call, hold: &Hold) -> bool {
    if call.request().is_none_or(|request| request.at_least.is_zero()) {
        return false;
    }

    let earlier = call.began..=scene.leases[&hold.owner].sent;
    scene.stored_leases().any(|(_, _, lease)| {
        let is_undelivered = lease.hold.is_none() && lease.granted_by.len() >= scene.quorum_of(call.process);
        is_undelivered
            && lease.process == call.process
            && call.wants(&lease.name)
            && earlier.contains(&lease.sent)
    })
}

/// Processes in the wait queue of the nodes are served by priority, and equals in the order of
/// their calls. Calls within a few round trips count as simultaneous. Readers may pass each other,
/// and a spare permit needs no turn.
pub(super) fn first_come() -> Rule {
    let mut permits = SparePermits::default();
    Box::new(move |scene, event| {
        permits.record(scene, event);
        match begun(scene, event) {
            Some((_, hold)) if !permits.is_spare(hold) => passes_no_waiter(scene, hold),
            _ => Ok(()),
        }
    })
}

fn passes_no_waiter(scene: &Scene, hold: &Hold) -> Verdict {
    let winner = &scene.calls[hold.call];
    let is_handed_over = hold.handed > 0 || scene.leases[&hold.owner].sent < winner.began;
    if is_handed_over {
        return Ok(());
    }

    let Some(target) = queued_for(scene, winner) else { return Ok(()) };
    let queued_since = queued_since(scene, hold, target);

    for (number, call) in scene.open_calls() {
        let latest = match call.priority().cmp(&winner.priority()) {
            Ordering::Less => continue,
            Ordering::Equal => queued_since,
            Ordering::Greater => scene.leases[&hold.owner].sent,
        };

        let came_first = first_round(scene, call).is_some_and(|sent| sent + 3 * MAX_ROUND_TRIP < latest);
        forbid(came_first && is_queued_rival(scene, number, target), || {
            format!("call {} got {:?} before call {number}", hold.call, hold.name)
        })?;
    }

    Ok(())
}

/// When a call could first take a place in the wait queue. A client that limits its rounds can hold
/// it back behind other calls.
fn first_round(scene: &Scene, call: &Call) -> Option<Instant> {
    if scene.setting.clients[call.client].max_rounds.is_none() {
        return Some(call.began);
    }

    let leases =
        scene.leases.values().filter(|lease| lease.process == call.process && call.wants(&lease.name));
    leases.map(|lease| lease.sent).filter(|&sent| sent >= call.began).min()
}

/// Whether the call must have a place in the wait queue that a caller for `target` has to respect.
fn is_queued_rival(scene: &Scene, number: usize, target: &Target) -> bool {
    let call = &scene.calls[number];

    // Grants of nodes that a new process has yet to validate do not count, and store no entry.
    if scene.members_of(call.process).into_iter().any(|node| was_unchecked(scene, call, node)) {
        return false;
    }

    let Some(own_target) = queued_for(scene, call) else { return false };
    let are_readers = own_target.is_shared() && target.is_shared();
    if own_target.keys != target.keys || are_readers || !has_time(scene, call) {
        return false;
    }

    call.priority() > 0 || is_first_of_its_process(scene, number, own_target)
}

/// Whether the call began before its process had validated this live node.
fn was_unchecked(scene: &Scene, call: &Call, node: usize) -> bool {
    let examined = scene.processes[call.process].examined.get(&node);
    scene.setting.dead_node != Some(node) && examined.is_none_or(|&at| at >= call.began)
}

/// The start of the call whose turn has led to this hold. The first waiter of a process asks for
/// the permits of the others.
fn queued_since(scene: &Scene, hold: &Hold, target: &Target) -> Instant {
    let winner = &scene.calls[hold.call];
    if target.keys.len() == 1 {
        return winner.began;
    }

    let first = scene.calls[..hold.call].iter().find(|call| {
        call.process == hold.process
            && call.request().and_then(Request::queue) == Some(target)
            && call.lasted_until(scene.leases[&hold.owner].sent + Duration::from_nanos(1))
    });
    first.unwrap_or(winner).began
}

/// The target of a call that the wait queue of the nodes must serve in order.
fn queued_for<'a>(scene: &Scene, call: &'a Call) -> Option<&'a Target> {
    let request = call.request()?;
    if request.method == Method::Try || request.retries.is_some() {
        return None;
    }

    let target = request.single()?;
    let can_queue = scene.setting.tells
        && scene.setting.clients[call.client].wait_queue
        && scene.processes[call.process].phase == Phase::Running;
    if !can_queue || !scene.has_recovered(call) {
        return None;
    }

    Some(target)
}

/// Whether the call went to the nodes at once and stayed there. Behind a holder or waiter of its
/// own process it has no entry in their queue.
fn is_first_of_its_process(scene: &Scene, number: usize, target: &Target) -> bool {
    let call = &scene.calls[number];
    let since = call.began.saturating_sub(3 * MAX_ROUND_TRIP);
    let key = &target.keys[0];

    for (other, rival) in scene.calls.iter().enumerate() {
        if other == number || rival.process != call.process || !rival.lasted_until(since) {
            continue;
        }

        let is_ahead = if target.is_shared() {
            // After a refusal, only the first reader of a process asks.
            other < number && rival.wants(key) && !rival.writes(key)
        } else {
            let is_behind = other > number && rival.request().and_then(Request::queue) == Some(target);
            !is_behind && rival.writes(key)
        };
        if is_ahead {
            return false;
        }
    }

    target.is_shared() || !had_local_writer(scene, call.process, target, since)
}

fn had_local_writer(scene: &Scene, process: usize, target: &Target, since: Instant) -> bool {
    scene.holds.iter().any(|hold| {
        hold.process == process
            && !hold.is_shared
            && target.keys.contains(&hold.name)
            && hold.let_go.is_none_or(|at| at >= since)
    })
}

/// Whether the wait limit of a call is still ahead, even by a fast clock. Among many calls of its
/// process, it may give up its place after half of the limit.
fn has_time(scene: &Scene, call: &Call) -> bool {
    let percent = if scene.load.crowded(call.process, call.began) { 49 } else { 99 };
    call.request().is_some_and(|request| scene.now < call.began + request.wait * percent / 100)
}

/// A lease is handed over a limited number of times, and for a limited time. Then others get their
/// turn.
pub(super) fn turns(scene: &Scene, event: &Event<'_>) -> Verdict {
    /// The time limit, by a clock that is somewhat slow.
    const MAX_TENURE: Duration = Duration::from_millis(101);

    let Some((number, new)) = begun(scene, event) else { return Ok(()) };
    let bound = scene.setting.clients[new.client].handoff as usize;
    forbid(new.handed > bound, || format!("client {} hands {:?} on too often", new.client, new.name))?;

    let of_lease = scene.holds[..number].iter().rev().filter(|hold| hold.owner == new.owner);
    let latest_first: Vec<_> = of_lease.take(new.handed).collect();
    let Some(last) = latest_first.first() else { return Ok(()) };
    let first = latest_first[latest_first.len() - 1];

    let tenure = last.let_go.map_or(Duration::ZERO, |let_go| let_go.saturating_since(first.acquired));
    forbid(tenure >= MAX_TENURE && !scene.is_excused(new), || {
        format!("client {} has handed {:?} over after {tenure:?}", new.client, new.name)
    })
}

/// A lock that is handed over is valid for at least half of the TTL that its new holder asked for.
pub(super) fn worth(scene: &Scene, event: &Event<'_>) -> Verdict {
    let Some((_, hold)) = begun(scene, event) else { return Ok(()) };

    let request = scene.request_of(hold);
    let left = hold.validity;
    let ttl = request.ttl;
    forbid(hold.handed > 0 && request.single().is_some() && hold.held.is_valid() && left < ttl / 2, || {
        format!("call {} was handed {:?} for {left:?}, of a TTL of {ttl:?}", hold.call, hold.name)
    })
}
