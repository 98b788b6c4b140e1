//! The order in which waiters are served, and the limits of a hand-over within a process.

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
    let Some(target) = scene.request_of(hold).queue().filter(|_| !hold.is_shared) else { return Ok(()) };
    match scene
        .waiters(hold.process, target)
        .find(|(number, call)| *number < hold.call && has_time(scene, call))
    {
        Some((earlier, _)) => Err(format!("call {} got {:?} before call {earlier}", hold.call, hold.name)),
        None => Ok(()),
    }
}

/// Processes in the wait queue of the nodes are served by priority, and equals in the order of their calls. Calls
/// within a few round trips count as simultaneous. Readers may pass each other, and a spare permit needs no turn.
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
    let Some(target) = queued_for(scene, winner).filter(|_| !is_handed_over) else {
        return Ok(());
    };
    let queued_since = queued_since(scene, hold, target);
    let was_passed = |(number, call): &(usize, &Call)| {
        let latest = match call.priority().cmp(&winner.priority()) {
            Ordering::Less => return false,
            Ordering::Equal => queued_since,
            Ordering::Greater => scene.leases[&hold.owner].sent,
        };
        // Grants of nodes that a new process has yet to validate do not count, and store no entry.
        let was_unchecked = |node: usize| {
            let examined = scene.processes[call.process].examined.get(&node);
            scene.setting.dead_node != Some(node) && examined.is_none_or(|&at| at >= call.began)
        };
        let may_lack_entries = scene.members_of(call.process).into_iter().any(was_unchecked);
        call.began + 3 * MAX_ROUND_TRIP < latest
            && !may_lack_entries
            && queued_for(scene, call)
                .is_some_and(|other| other.keys == target.keys && !(other.is_shared() && target.is_shared()))
            && has_time(scene, call)
            && queued_for(scene, call)
                .is_some_and(|own| call.priority() > 0 || is_first_of_its_process(scene, *number, own))
    };
    match scene.open_calls().find(was_passed) {
        Some((earlier, _)) => Err(format!("call {} got {:?} before call {earlier}", hold.call, hold.name)),
        None => Ok(()),
    }
}

/// The start of the call whose turn has led to this hold. The first waiter of a process asks for the permits of the others.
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
    let request =
        call.request().filter(|request| request.method != Method::Try && request.retries.is_none())?;
    let can_queue = scene.setting.tells
        && scene.setting.clients[call.client].wait_queue
        && scene.processes[call.process].phase == Phase::Running;
    request.single().filter(|_| can_queue && scene.is_undisturbed(call))
}

/// Whether the call went to the nodes at once and stayed there. Behind a holder or waiter of its own process it
/// has no entry in their queue.
fn is_first_of_its_process(scene: &Scene, number: usize, target: &Target) -> bool {
    let call = &scene.calls[number];
    let since = call.began.saturating_sub(3 * MAX_ROUND_TRIP);
    if target.is_shared() {
        // After a refusal, only the first reader of a process asks.
        let is_ahead = |rival: &Call| {
            rival.process == call.process && rival.lasted_until(since) && rival.wants(&target.keys[0])
        };
        return !scene.calls[..number].iter().any(|rival| is_ahead(rival) && !rival.writes(&target.keys[0]));
    }
    let waited = |(other, rival): (usize, &Call)| {
        let is_behind = other > number && rival.request().and_then(Request::queue) == Some(target);
        other != number
            && !is_behind
            && rival.process == call.process
            && rival.lasted_until(since)
            && rival.writes(&target.keys[0])
    };
    let held = |hold: &Hold| {
        hold.process == call.process
            && !hold.is_shared
            && target.keys.contains(&hold.name)
            && hold.let_go.is_none_or(|at| at >= since)
    };
    !scene.calls.iter().enumerate().any(waited) && !scene.holds.iter().any(held)
}

/// Whether the wait limit of a call is still ahead, even by a fast clock. Among many calls of its process, it may give
/// up its place after half of the limit.
fn has_time(scene: &Scene, call: &Call) -> bool {
    let percent = if scene.load.crowded(call.process, call.began) { 49 } else { 99 };
    call.request().is_some_and(|request| scene.now < call.began + request.wait * percent / 100)
}

/// A lease is handed over a limited number of times, and for a limited time. Then others get their turn.
pub(super) fn turns(scene: &Scene, event: &Event<'_>) -> Verdict {
    /// The time limit, by a clock that is somewhat slow.
    const MAX_TENURE: Duration = Duration::from_millis(101);
    let Some((number, new)) = begun(scene, event) else { return Ok(()) };
    let bound = scene.setting.clients[new.client].handoff as usize;
    forbid(new.handed > bound, || format!("client {} hands {:?} on too often", new.client, new.name))?;
    let of_lease = |hold: &&Hold| hold.owner == new.owner;
    let before: Vec<_> = scene.holds[..number].iter().rev().filter(of_lease).take(new.handed).collect();
    let (Some(last), Some(first)) = (before.first(), before.last()) else { return Ok(()) };
    let tenure = last.let_go.map_or(Duration::ZERO, |let_go| let_go.saturating_since(first.acquired));
    forbid(tenure >= MAX_TENURE && !scene.is_excused(new), || {
        format!("client {} has handed {:?} over after {tenure:?}", new.client, new.name)
    })
}

/// A lock that is handed over is valid for at least half of the TTL that its new holder asked for.
pub(super) fn worth(scene: &Scene, event: &Event<'_>) -> Verdict {
    let Some((_, hold)) = begun(scene, event) else { return Ok(()) };
    let request = scene.request_of(hold);
    let (left, ttl) = (hold.validity, request.ttl);
    forbid(hold.handed > 0 && request.single().is_some() && hold.held.is_valid() && left < ttl / 2, || {
        format!("call {} was handed {:?} for {left:?}, of a TTL of {ttl:?}", hold.call, hold.name)
    })
}
