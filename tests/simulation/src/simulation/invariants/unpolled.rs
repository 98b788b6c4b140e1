//! A call that is not polled keeps others out no longer than `redlock::manual::threads` says.

use redlock::Instant;

use super::effects::{is_kept, is_within_reach};
use super::{Rule, forbid};
use crate::simulation::call::{Kind, Request};
use crate::simulation::event::Event;
use crate::simulation::health::{Link, MAX_ROUND_TRIP};
use crate::simulation::journal;
use crate::simulation::scene::{Lease, Scene};

/// The call that has stalled, and the end of that stall.
type Stall = (usize, Instant);

/// A lease that no caller holds expires: one TTL after an unread grant, and two after a handoff.
pub(super) fn delay_is_bounded() -> Rule {
    let mut stalls = Vec::<Stall>::new();

    Box::new(move |scene, event| {
        if let Event::Stalled { call, time } = event {
            stalls.push((*call, scene.now + *time));
        }
        if !matches!(event, Event::Tick) || !stalls.iter().any(|&(_, until)| scene.now < until) {
            return Ok(());
        }

        for (node, owner, lease) in scene.stored_leases() {
            let Some(end) = latest_end(scene, lease, &stalls) else { continue };

            forbid(scene.now > end && has_had_no_fault(scene, node, lease), || {
                let owner = journal::owner(scene, owner);
                format!("node {node} still keeps {:?} for {owner}, which no caller has taken", lease.name)
            })?;
        }
        Ok(())
    })
}

fn has_had_no_fault(scene: &Scene, node: usize, lease: &Lease) -> bool {
    let client = scene.processes[lease.process].client;

    scene.had_cpu(client, lease.sent)
        && scene.health.link_was(client, node, Link::Good, lease.sent)
        && is_within_reach(scene, node, lease)
}

/// The time by which the keys must have expired. `None` if the lease may be kept without a limit.
fn latest_end(scene: &Scene, lease: &Lease, stalls: &[Stall]) -> Option<Instant> {
    let unused_since = match lease.hold {
        Some(_) if is_kept(scene, lease) => return None,
        // Such a lease is never offered to a waiter.
        Some(hold) if scene.holds[hold].steps.has_long => return None,
        Some(hold) => scene.holds[hold].let_go?,
        None => lease.sent,
    };

    let requests = requests_for(scene, lease);
    if requests.is_empty() || requests.iter().any(|request| keeps_what_it_has(request)) {
        return None;
    }

    // A caller that is polled again may extend the lease, and then stall once more.
    let mut polled_at = unused_since;
    for &(call, until) in stalls {
        let call = &scene.calls[call];
        if call.process == lease.process && call.wants(&lease.name) && until <= scene.now {
            polled_at = polled_at.max(until);
        }
    }

    // A permit is also on offer if another waiter has requested it.
    let is_permit = lease.name.permit().is_some();
    let is_unread = lease.hold.is_none() && polled_at == lease.sent && !is_permit;
    let ttls = if is_unread { 1 } else { 2 };
    let kept_for = requests.iter().map(|request| request.ttl * ttls + request.takeover_delay).max()?;

    // Clocks may be slow, and the last request takes time to arrive.
    Some(polled_at + kept_for * 102 / 100 + 3 * MAX_ROUND_TRIP)
}

/// The requests of all calls that may have acquired, held or claimed the lease.
fn requests_for<'a>(scene: &'a Scene, lease: &Lease) -> Vec<&'a Request> {
    let calls = scene.calls.iter().filter(|call| {
        call.process == lease.process && call.lasted_until(lease.sent) && call.wants(&lease.name)
    });
    calls.filter_map(|call| call.request()).collect()
}

/// Whether the call has further steps after its grant, during which it keeps the lock like a guard.
fn keeps_what_it_has(request: &Request) -> bool {
    let has_one_lock = request.single().is_some_and(|target| target.kind != Kind::Election);
    !has_one_lock || !request.at_least.is_zero()
}
