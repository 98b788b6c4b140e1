//! Calls change the nodes only as far as their callers asked for it.

use std::time::Duration;

use redlock::env::Env as _;
use redlock::testing::faulty::Op;
use redlock::testing::mutex_around_user_code;
use redlock::{Instant, OwnerToken, ShutdownReport};

use super::{Verdict, forbid};
use crate::simulation::call::{Action, Call, CallResult};
use crate::simulation::event::{Asked, Event};
use crate::simulation::health::{Link, MAX_ROUND_TRIP};
use crate::simulation::journal;
use crate::simulation::scene::{Hold, Lease, Phase, Role, Scene};

/// The time for a release in the background, which may wait for the reply to an acquire first.
const RELEASE_TIME: Duration = MAX_ROUND_TRIP.saturating_mul(3);
/// The time for a release that has failed before: a timeout, a pause, and another attempt.
pub(super) const RETRY_TIME: Duration = Duration::from_millis(1_500);
/// Three writes of a period record with the longest timeout.
const ROLLBACK_TIME: Duration = Duration::from_millis(3_200);

/// Every key on a reachable node belongs to a holder or to a call in progress. So a call that
/// failed or was cancelled leaves nothing, and neither does a release.
pub(super) fn nothing_left(scene: &Scene, event: &Event<'_>) -> Verdict {
    let Event::Tick = event else { return Ok(()) };

    let recently = scene.now.saturating_sub(RELEASE_TIME);
    for (node, owner, lease) in scene.stored_leases() {
        let is_held = lease.hold.is_some_and(|hold| was_needed_since(&scene.holds[hold], recently));
        if is_held || !could_release(scene, node, lease) || is_kept(scene, lease) {
            continue;
        }

        let is_wanted = scene.calls.iter().rev().any(|call| may_need_lease(scene, call, lease));
        forbid(!is_wanted, || {
            let owner = journal::owner(scene, owner);
            format!("node {node} keeps {:?} for {owner}, which no caller has or waits for", lease.name)
        })?;
    }

    Ok(())
}

/// Whether the holder, a step that it has abandoned, or its stop margin has needed the lock since then.
fn was_needed_since(hold: &Hold, recently: Instant) -> bool {
    hold.let_go.is_none_or(|at| at >= recently)
        || hold.release_at().is_some_and(|at| hold.env.now() <= at + RELEASE_TIME)
}

/// Whether no fault has kept the client from releasing its lease on this node.
fn could_release(scene: &Scene, node: usize, lease: &Lease) -> bool {
    let client = scene.processes[lease.process].client;
    let since = lease.sent.max(scene.now.saturating_sub(RETRY_TIME));

    scene.had_cpu(client, since)
        && scene.health.link_was(client, node, Link::Good, since)
        && is_within_reach(scene, node, lease)
}

/// Whether the call waits for the lease, or has ended too recently for its release to arrive.
fn may_need_lease(scene: &Scene, call: &Call, lease: &Lease) -> bool {
    let mut since = scene.now.saturating_sub(RELEASE_TIME);

    // A cancelled start keeps its locks during the rollback, which faults can delay.
    let starts_period = call.request().is_some_and(|request| request.once_per.is_some());
    if starts_period && !scene.is_undisturbed(call) {
        since = since.saturating_sub(ROLLBACK_TIME);
    }

    call.process == lease.process && call.lasted_until(since) && call.wants(&lease.name)
}

/// Whether a release ends the key permanently. The node may miss it, an address may have left the node,
/// and a wrong clock accepts late requests. If all clocks are set back, keys outlast the time for which their client
/// would release them.
pub(super) fn is_within_reach(scene: &Scene, node: usize, lease: &Lease) -> bool {
    let is_missed = lease.missed_by == Some(node);
    !is_missed && scene.has_right_clock(node) && scene.moved.max(scene.set_back) < Some(lease.sent)
}

/// Whether the lease outlasts its hold: it has a minimum hold time, was left to expire, or keeps
/// others out for a takeover delay.
pub(super) fn is_kept(scene: &Scene, lease: &Lease) -> bool {
    let Some(number) = lease.hold else { return false };

    let hold = &scene.holds[number];
    hold.is_left_to_expire || scene.may_be_delayed(hold) || !scene.request_of(hold).at_least.is_zero()
}

/// The library calls no waker and no node while it holds a mutex.
pub(super) fn no_user_code_under_mutex(_: &Scene, event: &Event<'_>) -> Verdict {
    let Event::Tick = event else { return Ok(()) };

    match mutex_around_user_code() {
        Some(site) => Err(format!("a waker or a node was called under the mutex of {site}")),
        None => Ok(()),
    }
}

/// Only an acquiring call takes a key, and only `revoke` revokes. Processes that only read, or that
/// disagree with a fleet that they can reach, change no marker either.
pub(super) fn no_stray_write(scene: &Scene, event: &Event<'_>) -> Verdict {
    match event {
        // The request for a slow node can wait in its outbox until the call has ended.
        Event::Asked(asked) if asked.op == Op::Acquire && scene.leases.contains_key(&asked.owner) => Ok(()),
        Event::Asked(asked) if matches!(asked.op, Op::Acquire | Op::Mark) => {
            let is_explained = scene.calls.iter().rev().any(|call| explains_write(scene, call, asked));
            forbid(!is_explained, || {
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

fn explains_write(scene: &Scene, call: &Call, asked: &Asked) -> bool {
    if call.process != asked.process || !call.lasted_until(scene.now) {
        return false;
    }

    match &call.action {
        Action::Revoke(name) => asked.op == Op::Mark && *name == asked.name,
        _ => asked.op == Op::Acquire && call.wants(&asked.name),
    }
}

/// `shutdown` accounts for every guard and every key. `deploys.rs` has its promises to steps.
pub(super) fn shutdown(scene: &Scene, event: &Event<'_>) -> Verdict {
    match event {
        Event::Ended { call, result: CallResult::Closed } => {
            let is_running = scene.processes[scene.calls[*call].process].phase == Phase::Running;
            forbid(is_running, || format!("call {call} reports a shutdown that nobody began"))
        }
        Event::Ended { call, result: CallResult::Report(report) } => check_report(scene, *call, report),
        _ => Ok(()),
    }
}

fn check_report(scene: &Scene, number: usize, report: &ShutdownReport) -> Verdict {
    let call = &scene.calls[number];
    let guards =
        scene.open_holds().filter(|(_, hold)| hold.process == call.process && hold.held.is_valid()).count();
    forbid(report.open_guards < guards, || format!("call {number}: {report:?}, with {guards} guards"))?;

    let had_tokens =
        scene.holds.iter().any(|hold| hold.process == call.process && (hold.has_token || hold.steps.has_any));
    forbid(report.unprotected_work > 0 && !had_tokens, || {
        format!("call {number}: {report:?}, without tokens")
    })?;

    // A node whose clock was set back keeps a key for longer than any client knows.
    let is_clean = report.open_guards + report.unsettled == 0;
    if !is_clean || !scene.setting.tracks_health {
        return Ok(());
    }

    for (node, owner, lease) in scene.stored_leases() {
        let is_left = lease.process == call.process && needs_release(scene, lease);
        if is_left && is_within_reach(scene, node, lease) && !is_given_up(scene, call, node, owner, lease) {
            return Err(format!(
                "call {number} reports a clean shutdown, and node {node} keeps {:?} for {}",
                lease.name,
                journal::owner(scene, owner)
            ));
        }
    }

    Ok(())
}

fn needs_release(scene: &Scene, lease: &Lease) -> bool {
    let Some(hold) = lease.hold else { return true };

    scene.holds[hold].let_go.is_some() && !is_kept(scene, lease)
}

/// A shutdown does not wait for a minority that is dead. It does wait for a reconnect.
fn is_given_up(scene: &Scene, shutdown: &Call, node: usize, owner: OwnerToken, lease: &Lease) -> bool {
    let silence = scene.processes[shutdown.process].silences.get(&(lease.group, node));
    let seemed_dead = silence.and_then(|silence| silence.last_dead_at(scene.now)) >= Some(lease.sent);
    if !seemed_dead || scene.health.link_was(shutdown.client, node, Link::Good, lease.sent) {
        return false;
    }

    let list = scene.list_of(shutdown.process);
    let is_known = |node| lease.missed_by != Some(node);
    let keys = scene.stored().filter(|&(node, _, stored)| stored == owner && is_known(node)).count();
    keys + list.quorum() <= list.addresses.len()
}
