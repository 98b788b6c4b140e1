//! The rule for stopping work: when the library cancels it, and how long the keys stay afterwards.

use std::time::Duration;

use redlock::Instant;
use redlock::env::Env;

use super::holds::successions;
use super::leaders::has_cpu;
use super::{Verdict, forbid};
use crate::simulation::event::Event;
use crate::simulation::scene::{Hold, Phase, Scene, Step};

/// A timer that is due may fire just after a tick.
const ROUNDING: Duration = Duration::from_millis(1);

/// Only a loss cancels a step that keeps to its time. Other work is cancelled only at its margin,
/// or when a leader has used up the grace that follows its last step.
pub(super) fn true_cancellation(scene: &Scene, event: &Event<'_>) -> Verdict {
    let Event::Cancelled { hold } = event else { return Ok(()) };
    let hold = &scene.holds[*hold];
    if !hold.held.is_valid() {
        return Ok(());
    }

    // A step of the clocks can shorten the validity so that an ordinary step no longer fits.
    let fits =
        |step: Step| step.is_long || scene.stepped_ahead.is_none() || step.end <= hold.held.valid_until();
    forbid(hold.timely_step().is_some_and(fits), || format!("call {} is cancelled in a step", hold.call))?;

    forbid(hold.env.now() < inner_step_defers_until(scene, hold), || {
        format!("call {} is cancelled in a step of an inner lock", hold.call)
    })?;

    let remaining = hold.held.remaining();
    forbid(remaining > scene.reserve_of(hold) && !may_be_past_grace(scene, hold), || {
        format!("call {} is cancelled with a validity of {remaining:?}", hold.call)
    })
}

/// A step on an inner lock may go on until the outer margin.
fn inner_step_defers_until(scene: &Scene, outer: &Hold) -> Instant {
    let Some(step) = outer.inner_steps.running() else { return Instant::default() };

    step.end.min(outer.held.valid_until().saturating_sub(scene.request_of(outer).margin()))
}

fn may_be_past_grace(scene: &Scene, hold: &Hold) -> bool {
    let is_closing = scene.processes[hold.process].phase != Phase::Running;
    let must_step_down = is_closing || scene.calls[hold.call].has_withdrawn || hold.is_stalled();

    let grace = scene.request_of(hold).grace.unwrap_or_default();
    let follows_steps = hold.steps.over_at.is_none_or(|at| hold.env.now() >= at + grace);

    hold.term.is_some() && must_step_down && follows_steps
}

/// No step begins within the stop margin. Work outside of a step is not polled after its margin,
/// and is dropped then even if nothing wakes it.
pub(super) fn stops_at_margin(scene: &Scene, event: &Event<'_>) -> Verdict {
    match event {
        Event::StepBegan { hold, .. } => {
            let hold = &scene.holds[*hold];
            forbid(scene.is_at_risk(hold), || format!("call {} begins a step within its margin", hold.call))?;

            let outer = scene.request_of(hold).outer.map(|outer| &scene.holds[outer]);
            let is_due =
                |outer: &Hold| outer.is_supervised && outer.env.now() >= cancellation_due(scene, outer);
            let may_be_nested = scene.processes[hold.process].phase != Phase::Running;
            forbid(outer.is_some_and(is_due) && !may_be_nested, || {
                format!("call {} begins a step to evade a cancellation", hold.call)
            })
        }
        Event::Polled { hold } => {
            let hold = &scene.holds[*hold];
            forbid(!hold.held.is_valid() || is_out_of_time(scene, hold, Duration::ZERO), || {
                format!("call {} is polled with a validity of {:?}", hold.call, hold.held.remaining())
            })
        }
        Event::Tick => scene.open_holds().try_for_each(|(_, hold)| {
            let is_running = hold.is_supervised && has_cpu(scene, hold.client);
            forbid(is_running && is_out_of_time(scene, hold, ROUNDING), || {
                format!("call {} still works with a validity of {:?}", hold.call, hold.held.remaining())
            })
        }),
        _ => Ok(()),
    }
}

/// Whether the work should have been cancelled at least `slack` ago.
fn is_out_of_time(scene: &Scene, hold: &Hold, slack: Duration) -> bool {
    hold.env.now() >= cancellation_due(scene, hold) + slack
}

/// The time at which the work is cancelled for lack of validity.
fn cancellation_due(scene: &Scene, hold: &Hold) -> Instant {
    let margin_at = hold.held.valid_until().saturating_sub(scene.reserve_of(hold));
    margin_at.max(hold.steps.result_at.unwrap_or_default())
}

/// A hold that ends within its stop margin is neither released nor handed off before its validity
/// has ended. `effects::nothing_left` checks that the lock is free again soon afterwards.
pub(super) fn margin_is_kept(scene: &Scene, event: &Event<'_>) -> Verdict {
    if let Event::Released { node, name, owner, .. } = event {
        let Some(hold) = scene.protected_hold_of(owner) else { return Ok(()) };
        return forbid(keeps_margin(hold), || {
            format!("node {node} gets a release of {name:?} within the margin of call {}", hold.call)
        });
    }

    successions(scene, event).try_for_each(|(old, new)| {
        forbid(keeps_margin(old), || {
            format!("call {} acquired {:?} within the margin of call {}", new.call, new.name, old.call)
        })
    })
}

fn keeps_margin(hold: &Hold) -> bool {
    let Some(end) = hold.margin_ends else { return false };

    // A leader's future can outlast the work under its token, and a renewal can arrive in between.
    let was_renewed = hold.term.is_some() && hold.has_token && hold.held.valid_until() > end;
    hold.env.now() < end && !was_renewed && !hold.ends_in_each_group()
}
