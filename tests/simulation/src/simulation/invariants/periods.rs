//! A job starts at most once per period, and is skipped only for a start that may have happened.

use std::time::Duration;

use redlock::LockName;

use super::{Rule, Verdict, forbid};
use crate::simulation::call::{Action, Call, CallResult, Kind, Method};
use crate::simulation::event::Event;
use crate::simulation::health::MAX_ROUND_TRIP;
use crate::simulation::scene::{Hold, Phase, Scene};
use crate::simulation::workload::Operation;

/// The error of two readings of the nodes' clocks.
fn tolerance(scene: &Scene, calls: [&Call; 2]) -> Duration {
    let round_trips = if calls.iter().all(|call| scene.is_undisturbed(call)) { 2 } else { 10 };
    round_trips * MAX_ROUND_TRIP + 2 * scene.clock_error()
}

/// Whether a record that one call has written must be on the nodes of the other. The quorums of two sets in a
/// row intersect. Any set between two others must have got a copy.
fn is_passed_on(scene: &Scene, calls: [&Call; 2]) -> bool {
    let [one, other] = calls.map(|call| scene.list_of(call.process).number);
    (one.min(other) + 1..one.max(other)).all(|number| scene.sets.copied.contains(&number))
}

fn is_reset(call: &Call, name: &LockName) -> bool {
    call.wants(name) && call.request().is_some_and(|request| request.method == Method::Reset)
}

/// Whether the call gives back the period of this name that `starter` has begun.
fn gives_back(scene: &Scene, call: &Call, starter: usize, name: &LockName) -> bool {
    matches!(call.action, Action::GiveBack(hold) if scene.holds[hold].call == starter && scene.holds[hold].name == *name)
}

/// Whether the call uses the period record of the old group too.
fn has_two_records(scene: &Scene, call: &Call) -> bool {
    scene.processes[call.process].has_old_group
        && call
            .request()
            .is_some_and(|request| request.targets.iter().any(|target| target.kind == Kind::Grouped))
}

/// No job starts, and no query says "due", within the period of an earlier start. Only the holder that began a period
/// can give it back.
pub(super) fn once_per_period(scene: &Scene, event: &Event<'_>) -> Verdict {
    let (number, name) = match event {
        Event::Acquired { hold } if scene.request_of(&scene.holds[*hold]).once_per.is_some() => {
            (scene.holds[*hold].call, &scene.holds[*hold].name)
        }
        Event::Ended { call, result: CallResult::Due(name) } => (*call, name),
        _ => return Ok(()),
    };
    let call = &scene.calls[number];
    let forbids = |start: &&Hold| {
        let Some(period) = scene.request_of(start).once_per else { return false };
        let (starter, since) = (&scene.calls[start.call], scene.leases[&start.owner].sent);
        let lacks = |&node: &usize| scene.emptied[node] >= Some(since);
        let lost = scene.nodes().filter(lacks).count();
        let list = scene.list_of(call.process);
        let is_same_list = scene.list_of(starter.process) == list;
        start.name == *name
            && start.call != number
            && (call.request().is_some() || start.next_call <= number)
            && scene.now + tolerance(scene, [call, starter]) < since + period
            && !scene.calls.iter().any(|other| is_reset(other, name) && other.lasted_until(start.acquired))
            && !scene.calls.iter().any(|other| gives_back(scene, other, start.call, name))
            // Every quorum includes a node that has kept the record.
            && (lost == 0 || (is_same_list && lost + list.addresses.len() < list.quorum() + start.good_links))
            && is_passed_on(scene, [call, starter])
    };
    match scene.holds.iter().find(forbids) {
        Some(start) => Err(format!("{name:?} is due for call {number} in the period of call {}", start.call)),
        None => Ok(()),
    }
}

/// "Not due" needs a start whose period has not ended, been reset or been given back. A call that failed or was
/// cancelled counts as a start only if a fault may have prevented its rollback.
pub(super) fn no_false_skip() -> Rule {
    let mut successes = Vec::new();
    Box::new(move |scene, event| {
        let (number, name) = match event {
            Event::Ended { call, result: CallResult::NotDue(name) } => (*call, name),
            Event::Ended { call, result: CallResult::Ok } => {
                successes.push(*call);
                return Ok(());
            }
            _ => return Ok(()),
        };
        let call = &scene.calls[number];
        let was_ended = |other: usize, starter: &Call| {
            successes.iter().map(|&end| &scene.calls[end]).any(|end| {
                let resets = is_reset(end, name)
                    && !starter.lasted_until(end.began)
                    && (has_two_records(scene, end) || !has_two_records(scene, call));
                (resets || gives_back(scene, end, other, name))
                    && !end.lasted_until(call.began)
                    && scene.emptied.iter().all(|&emptied| emptied < Some(starter.began))
                    && is_passed_on(scene, [call, end])
            })
        };
        let explains = |(other, starter): (usize, &Call)| {
            let Some(period) = starter.request().and_then(|request| request.once_per) else { return false };
            other != number
                && starter.wants(name)
                && starter.lasted_until(call.began.saturating_sub(period + tolerance(scene, [call, starter])))
                && (starter.holds > 0
                    || !scene.is_undisturbed(starter)
                    || may_see_rollback(scene, call, starter))
                && !was_ended(other, starter)
        };
        forbid(!scene.calls.iter().enumerate().any(explains), || {
            format!("{name:?} is not due for call {number}, and no start explains that")
        })
    })
}

/// Whether `call` may have read a record just before its rollback. The starter's lock usually prevents that.
fn may_see_rollback(scene: &Scene, call: &Call, starter: &Call) -> bool {
    let is_unprotected = call.request().is_none()
        || scene.processes[starter.process].phase != Phase::Running
        || scene.setting.does(Operation::Revoke)
        || scene.setting.clients[starter.client].renew_limit.is_some();
    is_unprotected && starter.lasted_until(call.began.saturating_sub(MAX_ROUND_TRIP))
}
