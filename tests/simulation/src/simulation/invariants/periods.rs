//! A job starts at most once per period, and is skipped only for a start that may have happened.

use std::time::Duration;

use redlock::{Instant, LockName, LockState};

use super::{Rule, Verdict, forbid};
use crate::simulation::call::{Action, Call, CallResult, Kind, Method, Request};
use crate::simulation::event::Event;
use crate::simulation::health::MAX_ROUND_TRIP;
use crate::simulation::scene::{Hold, Phase, Scene};
use crate::simulation::workload::Operation;

/// The error of two readings of the nodes' clocks.
fn tolerance(scene: &Scene, calls: [&Call; 2]) -> Duration {
    let round_trips = if calls.iter().all(|call| scene.is_undisturbed(call)) { 2 } else { 10 };
    round_trips * MAX_ROUND_TRIP + 2 * scene.clock_error()
}

/// Whether a record that one call has written must be on the nodes of the other. The quorums of two
/// sets in a row intersect. Any set between two others must have got a copy.
fn is_passed_on(scene: &Scene, calls: [&Call; 2]) -> bool {
    let [one, other] = calls.map(|call| scene.list_of(call.process).number);
    (one.min(other) + 1..one.max(other)).all(|number| scene.sets.copied.contains(&number))
}

fn is_reset(call: &Call, name: &LockName) -> bool {
    call.wants(name) && call.request().is_some_and(|request| request.method == Method::Reset)
}

/// Whether the call gives back the period of this name that `starter` has begun.
fn gives_back(scene: &Scene, call: &Call, starter: usize, name: &LockName) -> bool {
    let Action::GiveBack(number) = call.action else { return false };

    let hold = &scene.holds[number];
    hold.call == starter && hold.name == *name
}

/// Whether the call uses the period record of the old group too.
fn has_two_records(scene: &Scene, call: &Call) -> bool {
    let Some(request) = call.request() else { return false };

    let is_grouped = request.targets.iter().any(|target| target.kind == Kind::Grouped);
    is_grouped && scene.processes[call.process].has_old_group
}

/// No job starts, and no query says "due", within the period of an earlier start. Only the holder
/// that began a period can give it back.
pub(super) fn once_per_period(scene: &Scene, event: &Event<'_>) -> Verdict {
    let Some((number, name)) = found_due(scene, event) else { return Ok(()) };

    let mut starts = scene.holds.iter().filter(|start| !scene.request_of(start).retries_failed);
    match starts.find(|start| start.name == *name && must_see_period(scene, number, start)) {
        Some(start) => Err(format!("{name:?} is due for call {number} in the period of call {}", start.call)),
        None => Ok(()),
    }
}

/// The call that finds a job due with this event, and the job's name.
fn found_due<'a>(scene: &'a Scene, event: &'a Event<'_>) -> Option<(usize, &'a LockName)> {
    match event {
        Event::Acquired { hold } if scene.request_of(&scene.holds[*hold]).once_per.is_some() => {
            Some((scene.holds[*hold].call, &scene.holds[*hold].name))
        }
        Event::Ended { call, result: CallResult::Due(name) } => Some((*call, name)),
        _ => None,
    }
}

/// A confirmed `mark_succeeded`.
struct Success {
    hold: usize,
    /// Whether the lock had not been lost by the confirmation.
    is_in_time: bool,
    /// The first call that began after it.
    next_call: usize,
}

/// The same rule for a job with `retry_failed`, from the confirmation of its success on.
pub(super) fn success_counts() -> Rule {
    let mut successes = Vec::new();
    Box::new(move |scene, event| {
        if let Event::Ended { call, result: CallResult::Ok } = event
            && let Action::MarkSucceeded(hold) = scene.calls[*call].action
        {
            let is_in_time = !matches!(scene.holds[hold].held.state(), LockState::Lost(_));
            successes.push(Success { hold, is_in_time, next_call: scene.calls.len() });
        }

        let Some((number, name)) = found_due(scene, event) else { return Ok(()) };
        for success in &successes {
            let start = &scene.holds[success.hold];
            forbid(start.name == *name && must_see_success(scene, number, success), || {
                format!("{name:?} is due for call {number} after the success of call {}", start.call)
            })?;
        }

        Ok(())
    })
}

fn must_see_success(scene: &Scene, number: usize, success: &Success) -> bool {
    let start = &scene.holds[success.hold];
    if !must_see_period(scene, number, start) {
        return false;
    }

    // The job's links at its start do not show which nodes have got the record.
    let since = scene.leases[&start.owner].sent;
    if scene.emptied.iter().any(|&emptied| emptied >= Some(since)) {
        return false;
    }

    // Only the lock orders a success before a call that was already in progress.
    let follows = number >= success.next_call;
    if success.is_in_time {
        return follows || scene.calls[number].request().is_some();
    }

    // After a loss, the record of any later holder outranks the success.
    let may_outrank = |(other, call): (usize, &Call)| {
        let uses_period = call.wants(&start.name) && call.request().is_some_and(Request::uses_period);
        uses_period && other != number && other != start.call && call.lasted_until(start.acquired)
    };
    follows && !scene.calls.iter().enumerate().any(may_outrank)
}

/// Whether `start` has begun a period that still lasts, and that the call with this number must
/// see.
fn must_see_period(scene: &Scene, number: usize, start: &Hold) -> bool {
    let Some(period) = scene.request_of(start).once_per else { return false };
    if start.call == number {
        return false;
    }

    // A query takes no lock, so it may miss a start that overlaps it.
    let call = &scene.calls[number];
    if call.request().is_none() && number < start.next_call {
        return false;
    }

    let starter = &scene.calls[start.call];
    if scene.now + tolerance(scene, [call, starter]) >= earliest_beginning(scene, start, period) + period {
        return false;
    }

    for other in &scene.calls {
        let resets = is_reset(other, &start.name) && other.lasted_until(start.acquired);
        if resets || gives_back(scene, other, start.call, &start.name) {
            return false;
        }
    }

    is_in_every_quorum(scene, call, start) && is_passed_on(scene, [call, starter])
}

/// A caller that has waited for the end of the last period counts its own from there.
fn earliest_beginning(scene: &Scene, start: &Hold, period: Duration) -> Instant {
    let slack = (period / 10).min(Duration::from_secs(1));
    let beginning = scene.leases[&start.owner].sent.saturating_sub(slack);
    if scene.request_of(start).method == Method::KeepRunning {
        return beginning;
    }

    beginning.max(scene.calls[start.call].began)
}

/// Whether every quorum of the caller includes a node that has kept the record of this start.
fn is_in_every_quorum(scene: &Scene, call: &Call, start: &Hold) -> bool {
    let since = scene.leases[&start.owner].sent;
    let lost = scene.nodes().filter(|&node| scene.emptied[node] >= Some(since)).count();
    if lost == 0 {
        return true;
    }

    let list = scene.list_of(call.process);
    let is_same_list = scene.list_of(scene.calls[start.call].process) == list;
    is_same_list && lost + list.addresses.len() < list.quorum() + start.good_links
}

/// "Not due" needs a start whose period has not ended, been reset or been given back. A call that
/// failed or was cancelled counts as a start only if a fault may have prevented its rollback. One
/// with `retry_failed` counts only if it has reported a success.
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
        for (other, starter) in scene.calls.iter().enumerate() {
            if other == number || !may_see_start(scene, call, starter, name) {
                continue;
            }

            if awaits_success(scene, other, name) {
                continue;
            }

            let was_ended =
                successes.iter().any(|&end| must_see_end(scene, call, &scene.calls[end], other, name));
            if !was_ended {
                return Ok(());
            }
        }

        Err(format!("{name:?} is not due for call {number}, and no start explains that"))
    })
}

/// Whether the call with this number has `retry_failed`, and has reported no success of this job.
pub(super) fn awaits_success(scene: &Scene, starter: usize, name: &LockName) -> bool {
    let reports_success = |call: &Call| {
        let Action::MarkSucceeded(number) = call.action else { return false };
        scene.holds[number].call == starter && scene.holds[number].name == *name
    };

    let retries_failed = scene.calls[starter].request().is_some_and(|request| request.retries_failed);
    retries_failed && !scene.calls.iter().any(reports_success)
}

/// Whether `starter` may have recorded a period that lasted until `call` began.
fn may_see_start(scene: &Scene, call: &Call, starter: &Call, name: &LockName) -> bool {
    let Some(period) = starter.request().and_then(|request| request.once_per) else { return false };
    if !starter.wants(name) {
        return false;
    }

    let earliest_start = call.began.saturating_sub(period + tolerance(scene, [call, starter]));
    if !starter.lasted_until(earliest_start) {
        return false;
    }

    starter.holds > 0 || !scene.is_undisturbed(starter) || may_see_rollback(scene, call, starter)
}

/// Whether the successful call `end` has ended the starter's period, and `call` must see that.
fn must_see_end(scene: &Scene, call: &Call, end: &Call, starter_number: usize, name: &LockName) -> bool {
    let starter = &scene.calls[starter_number];
    let resets = is_reset(end, name)
        && !starter.lasted_until(end.began)
        && (has_two_records(scene, end) || !has_two_records(scene, call));
    if !resets && !gives_back(scene, end, starter_number, name) {
        return false;
    }

    let nodes_kept_data = scene.emptied.iter().all(|&emptied| emptied < Some(starter.began));
    !end.lasted_until(call.began) && nodes_kept_data && is_passed_on(scene, [call, end])
}

/// Whether `call` may have read a record just before its rollback. The starter's lock usually
/// prevents that.
fn may_see_rollback(scene: &Scene, call: &Call, starter: &Call) -> bool {
    let is_unprotected = call.request().is_none()
        || scene.processes[starter.process].phase != Phase::Running
        || scene.setting.does(Operation::Revoke)
        || scene.setting.clients[starter.client].renew_limit.is_some();
    is_unprotected && starter.lasted_until(call.began.saturating_sub(MAX_ROUND_TRIP))
}
