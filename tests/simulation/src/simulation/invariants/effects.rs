//! Calls change the nodes only as far as their callers asked for it.

use std::time::Duration;

use redlock::testing::faulty::Op;

use super::{Verdict, forbid};
use crate::simulation::call::{Action, Call, CallResult};
use crate::simulation::event::Event;
use crate::simulation::health::{Link, MAX_ROUND_TRIP};
use crate::simulation::journal;
use crate::simulation::scene::{Lease, Phase, Role, Scene};

/// The time for a release in the background, which may wait for the reply to an acquire first.
const RELEASE_TIME: Duration = MAX_ROUND_TRIP.saturating_mul(3);
/// The time for a release that has failed before: a timeout, a pause, and another attempt.
pub(super) const RETRY_TIME: Duration = Duration::from_millis(1_500);
/// Three writes of a period record with the longest timeout.
const ROLLBACK_TIME: Duration = Duration::from_millis(3_200);

/// Every key on a reachable node belongs to a holder or to a call in progress. So a call that failed or was
/// cancelled leaves nothing, and neither does a release.
pub(super) fn nothing_left(scene: &Scene, event: &Event<'_>) -> Verdict {
    let Event::Tick = event else { return Ok(()) };
    let recently = scene.now.saturating_sub(RELEASE_TIME);
    for (node, owner, lease) in scene.stored_leases() {
        let client = scene.processes[lease.process].client;
        let is_held = lease.hold.is_some_and(|hold| scene.holds[hold].let_go.is_none_or(|at| at >= recently));
        let since = lease.sent.max(scene.now.saturating_sub(RETRY_TIME));
        let can_release = scene.had_cpu(client, since)
            && scene.health.link_was(client, node, Link::Good, since)
            && is_within_reach(scene, node, lease);
        let wants = |call: &Call| {
            // A cancelled start keeps its locks during the rollback, which faults can delay.
            let is_rolling_back = call.request().is_some_and(|request| request.once_per.is_some())
                && !scene.is_undisturbed(call);
            let recently = if is_rolling_back { recently.saturating_sub(ROLLBACK_TIME) } else { recently };
            call.process == lease.process && call.lasted_until(recently) && call.wants(&lease.name)
        };
        forbid(
            !is_held && can_release && !is_kept(scene, lease) && !scene.calls.iter().rev().any(wants),
            || {
                let owner = journal::owner(scene, owner);
                format!("node {node} keeps {:?} for {owner}, which no caller has or waits for", lease.name)
            },
        )?;
    }
    Ok(())
}

/// Whether a release ends the key permanently. An address may have left the node, and a wrong clock accepts
/// late requests.
fn is_within_reach(scene: &Scene, node: usize, lease: &Lease) -> bool {
    scene.has_right_clock(node) && scene.moved < Some(lease.sent)
}

/// Whether a caller got the lease with `hold_at_least` or has left it to expire, so that it outlasts its hold.
fn is_kept(scene: &Scene, lease: &Lease) -> bool {
    let hold = lease.hold.map(|hold| &scene.holds[hold]);
    hold.is_some_and(|hold| hold.is_left_to_expire || !scene.request_of(hold).at_least.is_zero())
}

/// Only an acquiring call takes a key, and only `revoke` revokes. Processes that only read, or that disagree
/// with a fleet that they can reach, change no marker either.
pub(super) fn no_stray_write(scene: &Scene, event: &Event<'_>) -> Verdict {
    match event {
        // The request for a slow node can wait in its outbox until the call has ended.
        Event::Asked(asked) if asked.op == Op::Acquire && scene.leases.contains_key(&asked.owner) => Ok(()),
        Event::Asked(asked) if matches!(asked.op, Op::Acquire | Op::Mark) => {
            let explains = |call: &Call| match &call.action {
                _ if call.process != asked.process || !call.lasted_until(scene.now) => false,
                Action::Revoke(name) => asked.op == Op::Mark && *name == asked.name,
                _ => asked.op == Op::Acquire && call.wants(&asked.name),
            };
            forbid(!scene.calls.iter().rev().any(explains), || {
                format!(
                    "client {} writes {:?}, and none of its calls asks for that",
                    asked.client, asked.name
                )
            })
        }
        Event::Marking { process: id, node } => {
            let process = &scene.processes[*id];
            let is_wrong = match process.role {
                Role::Member => false,
                Role::Reader => true,
                Role::Misconfigured => scene.healthy_nodes(*id, process.started) > 0,
            };
            forbid(is_wrong, || {
                format!("a {:?} process of client {} marks node {node}", process.role, process.client)
            })
        }
        _ => Ok(()),
    }
}

/// `shutdown` accounts for every guard and every key, and no guard is returned once it was called.
pub(super) fn shutdown(scene: &Scene, event: &Event<'_>) -> Verdict {
    match event {
        Event::Acquired { hold } => {
            let hold = &scene.holds[*hold];
            forbid(scene.processes[hold.process].phase != Phase::Running, || {
                format!("call {} got {:?} after shutdown was called", hold.call, hold.name)
            })
        }
        Event::Ended { call, result: CallResult::Closed } => {
            let is_running = scene.processes[scene.calls[*call].process].phase == Phase::Running;
            forbid(is_running, || format!("call {call} reports a shutdown that nobody began"))
        }
        Event::Ended { call, result: CallResult::Report(report) } => {
            let process = scene.calls[*call].process;
            let holds =
                scene.open_holds().filter(|(_, hold)| hold.process == process && hold.held.is_valid());
            let guards = holds.count();
            forbid(report.open_guards < guards, || format!("call {call}: {report:?}, with {guards} guards"))?;
            let is_left = |lease: &Lease| {
                let is_let_go = |hold: usize| scene.holds[hold].let_go.is_some() && !is_kept(scene, lease);
                lease.process == process && lease.hold.is_none_or(is_let_go)
            };
            // A node whose clock was set back keeps a key for longer than any client knows.
            let is_clean = report.open_guards + report.unsettled == 0 && scene.setting.tracks_health;
            // A shutdown does not wait for a minority that is dead. It does wait for a reconnect.
            let is_given_up = |node, owner, lease: &Lease| {
                let (list, keys) =
                    (scene.list_of(process), scene.stored().filter(|key| key.2 == owner).count());
                let silence = scene.processes[process].silences.get(&(lease.group, node));
                silence.and_then(|silence| silence.last_dead_at(scene.now)) >= Some(lease.sent)
                    && !scene.health.link_was(scene.calls[*call].client, node, Link::Good, lease.sent)
                    && keys + list.quorum() <= list.addresses.len()
            };
            match scene.stored_leases().find(|&(node, owner, lease)| {
                is_clean
                    && is_left(lease)
                    && is_within_reach(scene, node, lease)
                    && !is_given_up(node, owner, lease)
            }) {
                Some((node, owner, lease)) => Err(format!(
                    "call {call} reports a clean shutdown, and node {node} keeps {:?} for {}",
                    lease.name,
                    journal::owner(scene, owner)
                )),
                None => Ok(()),
            }
        }
        _ => Ok(()),
    }
}
