//! A shutdown lets running steps finish, and starts nothing that it would have to leave behind.

use redlock::ShutdownReport;
use redlock::env::Env as _;

use super::{Verdict, forbid};
use crate::simulation::call::{Call, CallResult};
use crate::simulation::event::Event;
use crate::simulation::scene::{Hold, Phase, Scene};

/// During a shutdown, only a running step gets a lock, and it is not refused one. Nobody gets one
/// afterwards, and nobody a leadership.
pub(super) fn only_steps_acquire(scene: &Scene, event: &Event<'_>) -> Verdict {
    match event {
        Event::Acquired { hold } => {
            let hold = &scene.holds[*hold];
            let is_allowed = match scene.processes[hold.process].phase {
                Phase::Running => true,
                Phase::Closing => hold.term.is_none() && had_step_in_shutdown(scene, hold.process),
                Phase::Closed => false,
            };
            forbid(!is_allowed, || {
                format!("call {} got {:?} after shutdown was called", hold.call, hold.name)
            })
        }
        Event::Ended { call, result: CallResult::Closed } => {
            forbid(is_part_of_step(scene, &scene.calls[*call]), || {
                format!("a shutdown refuses call {call}, which is part of a running step")
            })
        }
        _ => Ok(()),
    }
}

/// All tasks of a simulation share a thread, so the library takes each of them for the one that has
/// begun the step of a guard.
fn had_step_in_shutdown(scene: &Scene, process: usize) -> bool {
    let mut holds = scene.holds.iter().filter(|hold| hold.process == process);
    holds
        .any(|hold| hold.steps.over_at.is_some() && hold.steps.over_at >= scene.calls[hold.call].step_down_at)
}

/// Whether the caller is in a step that keeps to its time, and the shutdown is still waiting for it.
fn is_part_of_step(scene: &Scene, call: &Call) -> bool {
    let Some(outer) = call.request().and_then(|request| request.outer) else { return false };
    let outer = &scene.holds[outer];
    let process = &scene.processes[call.process];

    let has_time = process.phase == Phase::Closing
        && process.drain.is_some_and(|drain| outer.env.now() < drain.deadline);
    has_time && outer.timely_step().is_some() && outer.held.is_valid() && !is_taken_in_shutdown(scene, outer)
}

/// No step is in flight when a shutdown returns without open work. At its deadline, a step that
/// keeps to its time has had at least half of the timeout.
pub(super) fn no_step_in_flight(scene: &Scene, event: &Event<'_>) -> Verdict {
    let Event::Ended { call, result: CallResult::Report(report) } = event else { return Ok(()) };
    let process = scene.calls[*call].process;

    scene.holds.iter().filter(|hold| hold.process == process && !scene.crashed[hold.client]).try_for_each(
        |hold| {
            forbid(is_missed(hold, report) || has_begun_too_late(scene, hold), || {
                format!("call {call} returns {report:?} during a step of call {}", hold.call)
            })
        },
    )
}

fn is_missed(hold: &Hold, report: &ShutdownReport) -> bool {
    hold.timely_step().is_some() && report.open_guards + report.unprotected_work == 0
}

fn has_begun_too_late(scene: &Scene, hold: &Hold) -> bool {
    let Some((step, drain)) = hold.timely_step().zip(scene.processes[hold.process].drain) else {
        return false;
    };
    step.began >= drain.halfway && step.end >= drain.deadline && !step.is_beside_other
}

fn is_taken_in_shutdown(scene: &Scene, hold: &Hold) -> bool {
    scene.calls[..hold.next_call].iter().any(|call| call.process == hold.process && call.is_shutdown())
}
