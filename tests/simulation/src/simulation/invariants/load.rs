//! Promises that also hold while nodes are saturated.

use std::collections::{BTreeSet, HashSet};
use std::time::Duration;

use redlock::LockName;
use redlock::node::QueuePlace;
use redlock::testing::faulty::Op;

use super::effects::RETRY_TIME;
use super::progress::unintended_loss;
use super::{Rule, Verdict, forbid};
use crate::simulation::call::{Action, Call, CallResult, Kind, Method, Request};
use crate::simulation::event::Event;
use crate::simulation::journal;
use crate::simulation::scene::{Lease, Load, Scene};
use crate::simulation::spy::Group;

/// A shorter validity leaves no time to repeat a renewal that has met the queues of other clients.
const MIN_VALIDITY: Duration = Duration::from_millis(400);

/// A held lock is not lost while a quorum can carry its renewals.
pub(super) fn renewals_first(scene: &Scene, event: &Event<'_>) -> Verdict {
    let Some((hold, reason)) = unintended_loss(scene, event) else { return Ok(()) };

    let is_carried = hold.owners.iter().all(|owner| {
        let lease = &scene.leases[owner];
        let carriers = scene.nodes().filter(|&node| could_renew(scene, hold.process, node, lease));
        carriers.count() >= scene.quorum_of(hold.process)
    });
    forbid(is_carried && hold.validity >= MIN_VALIDITY, || {
        format!("call {} lost {:?}, whose renewals a quorum could carry: {reason}", hold.call, hold.name)
    })
}

fn could_renew(scene: &Scene, process: usize, node: usize, lease: &Lease) -> bool {
    // A node that has skipped the acquire counts too, unless a rival may have the key there.
    let can_have_key = lease.granted_by.contains(&node) || Load::is_of_burst(&lease.name);

    can_have_key
        && scene.is_faultless(process, node, lease.sent)
        && scene.load.could_carry_renewals(node, lease.sent)
}

/// A lock is busy only if it has a holder or another waiter.
pub(super) fn true_busy() -> Rule {
    let mut began_free = BTreeSet::new();
    Box::new(move |scene, event| match event {
        Event::Began { call } => {
            if keys_of(&scene.calls[*call]).all(|key| is_free_in_both_groups(scene, key)) {
                began_free.insert(*call);
            }
            Ok(())
        }
        Event::Ended { call: number, result: CallResult::Busy } if began_free.contains(number) => {
            check_busy(scene, *number)
        }
        _ => Ok(()),
    })
}

fn is_free_in_both_groups(scene: &Scene, key: &LockName) -> bool {
    scene.is_free(key) && scene.is_free(&Group::Old.key(key))
}

/// Judges a call that ends as busy, although its keys were free when it began.
fn check_busy(scene: &Scene, number: usize) -> Verdict {
    let call = &scene.calls[number];

    // A job that loses its lock before its start also counts as busy here.
    if call.stalled_until.is_some() || call.request().is_some_and(Request::uses_period) {
        return Ok(());
    }
    if keys_of(call).any(|key| has_rival(scene, number, key)) {
        return Ok(());
    }

    let faultless = scene.nodes().filter(|&node| scene.is_faultless(call.process, node, call.began));
    forbid(faultless.count() >= scene.quorum_of(call.process), || {
        format!("call {number} ({}) is busy without a holder or waiter", call.action)
    })
}

fn has_rival(scene: &Scene, number: usize, key: &LockName) -> bool {
    // The entry of a waiter can outlive its call.
    let since = scene.calls[number].began.saturating_sub(QueuePlace::MAX_LIFETIME + RETRY_TIME);

    for (other_number, other) in scene.calls.iter().enumerate() {
        if other_number == number || !other.lasted_until(since) {
            continue;
        }
        if other.wants(key) || matches!(&other.action, Action::Revoke(name) if name == key) {
            return true;
        }
    }

    scene.holds.iter().any(|hold| hold.name == *key && hold.let_go.is_none_or(|at| at >= since))
}

fn keys_of(call: &Call) -> impl Iterator<Item = &LockName> {
    call.request().into_iter().flat_map(|request| &request.targets).flat_map(|target| &target.keys)
}

/// No call outlasts its wait limit by more than one node timeout, whatever the nodes do.
pub(super) fn wait_limit(scene: &Scene, event: &Event<'_>) -> Verdict {
    let Event::Ended { call: number, result } = event else { return Ok(()) };
    let call = &scene.calls[*number];
    let Some(request) = call.request() else { return Ok(()) };

    // A leader's work that is stuck does not poll its inner call before it drops it.
    if request.outer.is_some() && matches!(result, CallResult::Cancelled) {
        return Ok(());
    }

    // The rounds for a period record follow the wait.
    if request.uses_period() {
        return Ok(());
    }

    let has_one_limit = match request.method {
        Method::Acquire | Method::AcquireEach => true,
        Method::Run => request.targets[0].kind != Kind::Election,
        Method::Try | Method::AcquireAll | Method::Reset | Method::KeepRunning => false,
    };

    // The client's clock may be slow.
    let node_timeout = scene.setting.clients[call.client].node_timeout_for(request.ttl);
    let limit = (request.wait + node_timeout * rounds_after_wait(request)) * 101 / 100;

    let took = scene.now.saturating_since(call.began);
    let was_polled = call.stalled_until.is_none() && scene.had_cpu(call.client, call.began);
    forbid(has_one_limit && was_polled && took > limit, || {
        format!("call {number} ({}) took {took:.0?}, with a limit of {limit:.0?}", call.action)
    })
}

fn rounds_after_wait(request: &Request) -> u32 {
    // Times that count from the end of the wait need an extension, which may wait for a new server
    // and be repeated.
    let restarts_times = !request.at_least.is_zero() || request.renew_limit.is_some();
    let is_grouped = request.targets[0].kind == Kind::Grouped;
    if (request.targets.len() > 1 || is_grouped) && restarts_times {
        return 3;
    }

    // A campaign also announces its win, which it may lose meanwhile. A lock in two groups extends its
    // first lease after it has got the second.
    if request.targets[0].kind == Kind::Election || is_grouped { 2 } else { 1 }
}

/// The requests of a burst stop arriving soon after its end.
///
/// An extension that may create a key can run until the end of the validity. If its reply is late,
/// the release is repeated until then.
pub(super) fn backlog_drains() -> Rule {
    let mut restored = HashSet::new();
    Box::new(move |scene, event| match event {
        Event::Asked(asked) if asked.op == Op::Extend => {
            if scene.leases.get(&asked.owner).is_some_and(|lease| !lease.granted_by.contains(&asked.node)) {
                restored.insert((asked.node, asked.owner));
            }
            Ok(())
        }
        Event::Released { node, owner, was_held: false, .. } if restored.contains(&(*node, *owner)) => Ok(()),
        _ => is_no_late_request(scene, event),
    })
}

fn is_no_late_request(scene: &Scene, event: &Event<'_>) -> Verdict {
    let (node, name, owner) = match event {
        Event::Ran(ran) => (ran.node, &ran.name, ran.owner),
        Event::Released { node, name, owner, .. } => (*node, *name, *owner),
        _ => return Ok(()),
    };

    let since = scene.now.saturating_sub(RETRY_TIME);
    if !Load::is_of_burst(name) || scene.load.lasted_until(since) {
        return Ok(());
    }

    let Some(lease) = scene.leases.get(&owner) else { return Ok(()) };
    if let Some(hold) = lease.hold {
        // The holds are dropped at the end of a run, while releases may still be repeated.
        let let_go = scene.holds.get(hold).and_then(|hold| hold.let_go);
        if let_go.is_none_or(|at| at >= since) {
            return Ok(());
        }
    }

    forbid(scene.is_faultless(lease.process, node, lease.sent), || {
        format!("node {node} gets a request of {} long after its burst", journal::owner(scene, owner))
    })
}
