//! Promises that also hold while nodes are saturated.

use std::collections::BTreeSet;
use std::time::Duration;

use redlock::LockName;
use redlock::node::QueuePlace;

use super::effects::RETRY_TIME;
use super::progress::unintended_loss;
use super::{Rule, Verdict, forbid};
use crate::simulation::call::{Action, Call, CallResult, Kind, Method, Request};
use crate::simulation::event::Event;
use crate::simulation::journal;
use crate::simulation::scene::{Load, Scene};
use crate::simulation::spy::Group;

/// A shorter validity leaves no time to repeat a renewal that has met the queues of other clients.
const MIN_VALIDITY: Duration = Duration::from_millis(400);

/// A held lock is not lost while a quorum can carry its renewals.
pub(super) fn renewals_first(scene: &Scene, event: &Event<'_>) -> Verdict {
    let Some((hold, reason)) = unintended_loss(scene, event) else { return Ok(()) };
    let is_carried = hold.owners.iter().map(|owner| &scene.leases[owner]).all(|lease| {
        let carries = |&node: &usize| {
            // A node that has skipped the acquire counts too, unless a rival may have the key there.
            (lease.granted_by.contains(&node) || Load::is_of_burst(&lease.name))
                && scene.is_faultless(hold.process, node, lease.sent)
                && scene.load.could_carry_renewals(node, lease.sent)
        };
        scene.nodes().filter(carries).count() >= scene.quorum_of(hold.process)
    });
    forbid(is_carried && hold.validity >= MIN_VALIDITY, || {
        format!("call {} lost {:?}, whose renewals a quorum could carry: {reason}", hold.call, hold.name)
    })
}

/// A lock is busy only if it has a holder or another waiter.
pub(super) fn true_busy() -> Rule {
    let mut began_free = BTreeSet::new();
    Box::new(move |scene, event| match event {
        Event::Began { call } => {
            let is_free = |key| scene.is_free(key) && scene.is_free(&Group::Old.key(key));
            began_free.extend(keys_of(&scene.calls[*call]).all(is_free).then_some(*call));
            Ok(())
        }
        Event::Ended { call: number, result: CallResult::Busy } if began_free.contains(number) => {
            let call = &scene.calls[*number];
            // The entry of a waiter can outlive its call.
            let since = call.began.saturating_sub(QueuePlace::MAX_LIFETIME + RETRY_TIME);
            let has_rival = |key: &LockName| {
                let mut others = scene.calls.iter().enumerate().filter(|(other, _)| other != number);
                let is_rival = |other: &Call| {
                    other.wants(key) || matches!(&other.action, Action::Revoke(name) if name == key)
                };
                others.any(|(_, other)| other.lasted_until(since) && is_rival(other))
                    || scene
                        .holds
                        .iter()
                        .any(|hold| hold.name == *key && hold.let_go.is_none_or(|at| at >= since))
            };
            // A job that loses its lock before its start also counts as busy here.
            let is_plain = call.stalled_until.is_none() && !call.request().is_some_and(Request::uses_period);
            let faultless = scene.nodes().filter(|&node| scene.is_faultless(call.process, node, call.began));
            forbid(
                is_plain
                    && !keys_of(call).any(has_rival)
                    && faultless.count() >= scene.quorum_of(call.process),
                || format!("call {number} ({}) is busy without a holder or waiter", call.action),
            )
        }
        _ => Ok(()),
    })
}

fn keys_of(call: &Call) -> impl Iterator<Item = &LockName> {
    call.request().into_iter().flat_map(|request| &request.targets).flat_map(|target| &target.keys)
}

/// No call outlasts its wait limit by more than one node timeout, whatever the nodes do.
pub(super) fn wait_limit(scene: &Scene, event: &Event<'_>) -> Verdict {
    let Event::Ended { call: number, .. } = event else { return Ok(()) };
    let call = &scene.calls[*number];
    // The rounds for a period record follow the wait.
    let Some(request) = call.request().filter(|request| !request.uses_period()) else { return Ok(()) };
    let has_one_limit = match request.method {
        Method::Acquire | Method::AcquireEach => true,
        Method::Run => request.targets[0].kind != Kind::Election,
        Method::Try | Method::AcquireAll | Method::Reset => false,
    };
    let node_timeout = scene.setting.clients[call.client].node_timeout_for(request.ttl);
    // A campaign also announces its win, which it may lose meanwhile.
    let rounds = if request.targets[0].kind == Kind::Election { 2 } else { 1 };
    // Times that count from the end of the wait need an extension, which may wait for a new server and be repeated.
    let restarts_times = !request.at_least.is_zero() || request.renew_limit.is_some();
    let rounds = if request.targets.len() > 1 && restarts_times { 3 } else { rounds };
    // The client's clock may be slow.
    let limit = (request.wait + node_timeout * rounds) * 101 / 100;
    let took = scene.now.saturating_since(call.began);
    let was_polled = call.stalled_until.is_none() && scene.had_cpu(call.client, call.began);
    forbid(has_one_limit && was_polled && took > limit, || {
        format!("call {number} ({}) took {took:.0?}, with a limit of {limit:.0?}", call.action)
    })
}

/// The requests of a burst stop arriving soon after its end.
pub(super) fn backlog_drains(scene: &Scene, event: &Event<'_>) -> Verdict {
    let (node, name, owner) = match event {
        Event::Ran(ran) => (ran.node, &ran.name, ran.owner),
        Event::Released { node, name, owner, .. } => (*node, *name, *owner),
        _ => return Ok(()),
    };
    let since = scene.now.saturating_sub(RETRY_TIME);
    if !Load::is_of_burst(name) || scene.load.lasted_until(since) {
        return Ok(());
    }
    let is_late = scene.leases.get(&owner).is_some_and(|lease| {
        // The holds are dropped at the end of a run, while releases may still be repeated.
        lease.hold.is_none_or(|hold| {
            scene.holds.get(hold).and_then(|hold| hold.let_go).is_some_and(|at| at < since)
        }) && scene.is_faultless(lease.process, node, lease.sent)
    });
    forbid(is_late, || {
        format!("node {node} gets a request of {} long after its burst", journal::owner(scene, owner))
    })
}
