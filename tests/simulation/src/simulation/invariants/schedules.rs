//! A job that is due runs, if one of its replicas is healthy.

use std::collections::BTreeMap;
use std::time::Duration;

use redlock::{Instant, LockName, LockState};

use super::periods::awaits_success;
use super::{Rule, forbid};
use crate::simulation::call::{Action, Call, Method, Request};
use crate::simulation::event::Event;
use crate::simulation::scene::{Phase, Scene};
use crate::simulation::workload::Operation;

/// The longest pause after a lock that was busy, and the time for a start.
const START_TIME: Duration = Duration::from_millis(1_300);
/// A waiter with a fault can keep its place in the queue for this long.
const DEAD_WAITER: Duration = Duration::from_secs(3);

pub(super) fn due_job_runs() -> Rule {
    // The latest time at which a holder had each name on any node.
    let mut taken = BTreeMap::<LockName, Instant>::new();

    Box::new(move |scene, event| {
        if !matches!(event, Event::Tick) || !scene.setting.does(Operation::Schedule) {
            return Ok(());
        }

        for (_, _, lease) in scene.stored_leases().filter(|(_, _, lease)| lease.hold.is_some()) {
            taken.insert(lease.name.clone(), scene.now);
        }

        scene.open_calls().try_for_each(|(number, call)| {
            let Some(job) = job_of_healthy_replica(scene, number, call) else { return Ok(()) };
            let free_since = taken.get(job).copied().unwrap_or_default().max(call.began);

            forbid(scene.now > free_since.max(due_since(scene, job)) + START_TIME, || {
                format!("{job:?} is due and free, and call {number} does not start it")
            })
        })
    })
}

fn job_of_healthy_replica<'a>(scene: &Scene, number: usize, call: &'a Call) -> Option<&'a LockName> {
    let request = call.request().filter(|request| request.method == Method::KeepRunning)?;
    let is_running = scene.processes[call.process].phase == Phase::Running;

    let is_healthy = is_running && scene.is_undisturbed(call) && !may_back_off(scene, number, request);
    is_healthy.then_some(&request.targets[0].name)
}

/// A replica whose job has failed lets the others go first.
fn may_back_off(scene: &Scene, call: usize, request: &Request) -> bool {
    let Some(turn) = scene.turn_before(call) else { return false };

    let has_failed = turn.has_failed || turn.is_cut_short || matches!(turn.held.state(), LockState::Lost(_));
    let gives_back =
        |other: &Call| matches!(other.action, Action::GiveBack(hold) if scene.holds[hold].call == turn.call);
    (request.retries_failed && has_failed) || scene.calls[call..].iter().any(gives_back)
}

/// The time from which neither a period nor a caller with a fault can be in the way.
fn due_since(scene: &Scene, job: &LockName) -> Instant {
    let blocks_until = |(number, call): (usize, &Call)| {
        let period = call.request()?.once_per.filter(|_| !awaits_success(scene, number, job));
        let ended = call.ended.unwrap_or(scene.now);

        if !scene.is_undisturbed(call) {
            return Some(ended + period.unwrap_or_default().max(DEAD_WAITER));
        }
        period.filter(|_| call.holds > 0).map(|period| ended + period)
    };

    let calls = scene.calls.iter().enumerate().filter(|(_, call)| call.wants(job));
    calls.filter_map(blocks_until).max().unwrap_or_default()
}
