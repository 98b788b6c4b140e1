//! The guarantees for holders.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use redlock::env::Env;
use redlock::node::{RefusalReason, Reply};
use redlock::testing::faulty::Op;
use redlock::{FencingToken, Instant, LockName, LockState, LostReason};

use super::steps::may_have_lost_delay;
use super::{Rule, Verdict, forbid};
use crate::simulation::call::{Action, CallResult};
use crate::simulation::event::{Asked, Event};
use crate::simulation::scene::{Hold, Scene};
use crate::simulation::workload::Feature;

/// The hold that begins with this event.
pub(super) fn begun<'a>(scene: &'a Scene, event: &Event<'_>) -> Option<(usize, &'a Hold)> {
    match event {
        Event::Acquired { hold } => Some((*hold, &scene.holds[*hold])),
        _ => None,
    }
}

/// The same, if its nodes know of all earlier holders.
pub(super) fn successor<'a>(scene: &'a Scene, event: &Event<'_>) -> Option<(usize, &'a Hold)> {
    let (number, hold) = begun(scene, event)?;
    if scene.is_foreign_hold(hold) || scene.leases[&hold.owner].is_overlooked {
        return None;
    }

    Some((number, hold))
}

/// Whether the holder may act by its own clock, and the guarantees cover it.
fn is_holder(scene: &Scene, hold: &Hold) -> bool {
    hold.held.is_valid() && !scene.is_excused(hold)
}

/// Only readers hold a name together. An overlap begins when the second one acquires; each holder
/// is asked by its own clock whether it may act.
pub(super) fn exclusion(scene: &Scene, event: &Event<'_>) -> Verdict {
    let Some((number, new)) = begun(scene, event) else { return Ok(()) };
    if !is_holder(scene, new) {
        return Ok(());
    }

    for (other_number, other) in scene.open_holds() {
        if other_number != number && other.conflicts_with(new) && is_holder(scene, other) {
            return Err(format!(
                "client {} acquired {:?}, which client {} holds for another {:?}",
                new.client,
                new.name,
                other.client,
                other.held.remaining()
            ));
        }
    }

    Ok(())
}

/// A guard is for the lock that the caller asked for. A permit has a slot of the caller's own
/// semaphore, so exclusion for each slot limits the holders to the greatest number of permits that
/// any of them asked for.
pub(super) fn as_requested(scene: &Scene, event: &Event<'_>) -> Verdict {
    let Some((_, hold)) = begun(scene, event) else { return Ok(()) };
    let call = &scene.calls[hold.call];
    let lease = &scene.leases[&hold.owner];

    let has_name = lease.name == hold.name && *hold.held.name() == hold.name;
    let has_mode = hold.held.is_shared() == hold.is_shared;
    forbid(!has_name || !has_mode, || format!("call {} ({}) got {:?}", hold.call, call.action, lease.name))
}

#[derive(Default)]
struct LargestTokens {
    of_writers: Option<FencingToken>,
    of_all: Option<FencingToken>,
}

impl LargestTokens {
    /// The token that a new holder must exceed.
    fn bound_for(&self, hold: &Hold) -> Option<FencingToken> {
        if hold.is_shared { self.of_writers } else { self.of_all }
    }

    fn record(&mut self, hold: &Hold, token: FencingToken) {
        self.of_all = self.of_all.max(Some(token));
        if !hold.is_shared {
            self.of_writers = self.of_writers.max(Some(token));
        }
    }
}

/// Fencing tokens rise in the order of holding. Those of readers have no order among themselves.
pub(super) fn tokens() -> Rule {
    let mut of_current_fleet = BTreeMap::<LockName, LargestTokens>::new();
    let mut of_old_fleet = BTreeMap::new();

    Box::new(move |scene, event| {
        if let Event::Switched = event {
            of_old_fleet = std::mem::take(&mut of_current_fleet);
        }

        // A caller that was delayed beyond its validity is no longer a holder.
        let Some((_, hold)) = begun(scene, event) else { return Ok(()) };
        if !is_holder(scene, hold) {
            return Ok(());
        }

        let client = hold.client;
        let name = &hold.name;
        if !scene.setting.clients[client].fencing {
            return Ok(());
        }

        let Some(token) = hold.held.fencing_token() else {
            return Err(format!("client {client} holds {name:?} without a fencing token"));
        };

        // A process that has never seen the old fleet depends on the clocks.
        let knows_old = scene.saw_switch(hold.process) || scene.setting.other_fleet_lag.is_zero();
        let old_bound = match of_old_fleet.get(name) {
            Some(largest) if knows_old => largest.bound_for(hold),
            _ => None,
        };

        let is_old = scene.fleets.switched > Some(scene.leases[&hold.owner].sent);
        let of_own_fleet = if is_old { &mut of_old_fleet } else { &mut of_current_fleet };
        let largest = of_own_fleet.entry(name.clone()).or_default();
        let earlier = largest.bound_for(hold).max(old_bound);
        largest.record(hold, token);

        forbid(earlier >= Some(token), || {
            format!("client {client} acquired {name:?} with token {token}, after {earlier:?}")
        })
    })
}

/// A lock is valid when its caller gets it. No time passes between the clock reading and the
/// return.
pub(super) fn validity(scene: &Scene, event: &Event<'_>) -> Verdict {
    let Some((_, hold)) = begun(scene, event) else { return Ok(()) };

    // Another task may have detected a clock jump at the same instant.
    let is_valid = hold.held.is_valid() || hold.held.state() == LockState::Lost(LostReason::ClockMoved);
    forbid(!is_valid, || {
        format!("client {} was handed {:?}, which is {:?}", hold.client, hold.name, hold.held.state())
    })
}

/// No guard is valid for longer than a quorum has promised, less its takeover delay.
pub(super) fn promised_validity(scene: &Scene, event: &Event<'_>) -> Verdict {
    let is_due = matches!(event, Event::Acquired { .. } | Event::Heard(..) | Event::Tick);
    if !is_due || !scene.setting.has(Feature::Deductions) {
        return Ok(());
    }

    for (_, hold) in scene.open_holds().filter(|(_, hold)| hold.held.is_valid()) {
        let needed = hold.held.valid_until() + scene.request_of(hold).takeover_delay;
        for owner in &hold.owners {
            let promises = scene.leases[owner].promised_until.values();
            let count = promises.filter(|&&until| until >= needed).count();
            forbid(count < scene.quorum_of(hold.process), || {
                format!("client {} holds {:?} for a time that {count} nodes promised", hold.client, hold.name)
            })?;
        }
    }
    Ok(())
}

/// A hold that was invalid once never becomes valid again.
pub(super) fn return_of_the_lost() -> Rule {
    let mut ended = BTreeSet::new();
    Box::new(move |scene, event| {
        // Only a reply can bring a lock back, and it takes effect before one of these events.
        if !matches!(event, Event::Heard(..) | Event::Tick | Event::LetGo { .. }) {
            return Ok(());
        }

        for (number, hold) in scene.open_holds() {
            if !hold.held.is_valid() {
                ended.insert(number);
            } else if ended.contains(&number) {
                return Err(format!("client {} believes in {:?} again", hold.client, hold.name));
            }
        }
        Ok(())
    })
}

/// A holder that waits for a loss is notified before the validity ends. A paused process is
/// notified when it resumes.
pub(super) fn told_in_time(scene: &Scene, event: &Event<'_>) -> Verdict {
    let Event::Told { hold, reason: LostReason::Expired | LostReason::RenewLimit } = event else {
        return Ok(());
    };

    let hold = &scene.holds[*hold];
    let had_cpu = scene.now > scene.paused[hold.client] && !scene.is_excused(hold);
    forbid(had_cpu && hold.is_past(), || {
        format!("client {} heard of the loss of {:?} at its end only", hold.client, hold.name)
    })
}

/// Fails if one of these holds is still valid after its deadline.
fn overdue(scene: &Scene, must_end: &[(Instant, usize)], why: &str) -> Verdict {
    for &(deadline, number) in must_end {
        if deadline >= scene.now {
            continue;
        }

        let hold = &scene.holds[number];
        forbid(hold.held.is_valid(), || format!("client {} believes in {:?} {why}", hold.client, hold.name))?;
    }

    Ok(())
}

/// A holder ends its lock at once when a majority replies that it is not the owner.
pub(super) fn heard() -> Rule {
    let mut sent = BTreeMap::<_, Vec<usize>>::new();
    let mut refused = BTreeMap::<_, BTreeSet<usize>>::new();
    let mut must_end = Vec::new();

    Box::new(move |scene, event| {
        match event {
            Event::Asked(asked) if asked.op == Op::Extend => {
                sent.entry(round_of(asked)).or_default().push(asked.node);
            }
            Event::Heard(asked, Ok(Reply::Refused(refusal)))
                if asked.op == Op::Extend
                    && matches!(refusal.reason, RefusalReason::Held | RefusalReason::Missing) =>
            {
                // Two rounds of one moment cannot be told apart.
                let round = round_of(asked);
                if sent.get(&round).is_some_and(|nodes| are_distinct(nodes)) {
                    let refused = refused.entry(round).or_default();
                    refused.insert(asked.node);

                    let list = scene.list_of(asked.process);
                    if refused.len() + list.quorum() > list.addresses.len() {
                        let own = scene.open_holds().filter(|(_, hold)| hold.owner == asked.owner);
                        must_end.extend(own.map(|(hold, _)| (scene.now, hold)));
                    }
                }
            }
            _ => {}
        }

        let verdict = overdue(scene, &must_end, "although a majority has told it otherwise");
        must_end.retain(|(at, _)| *at >= scene.now);
        verdict
    })
}

/// A key that all requests of one round share.
fn round_of(asked: &Asked) -> impl Ord + Send + use<> {
    (asked.client, asked.sent, *asked.owner.as_bytes())
}

fn are_distinct(nodes: &[usize]) -> bool {
    nodes.iter().collect::<BTreeSet<_>>().len() == nodes.len()
}

/// A lock whose keys were deleted on a majority ends within its TTL. Keys are not restored on nodes
/// that kept their data, so no later renewal can succeed.
pub(super) fn deletion() -> Rule {
    let mut must_end = Vec::new();
    Box::new(move |scene, event| {
        if let Event::Deleted { name, .. } = event {
            for (number, hold) in scene.open_holds().filter(|(_, hold)| hold.name == **name) {
                let left = scene.nodes_of(name, hold.owner);
                let quorum = scene.quorum_of(hold.process);
                if hold.held.is_valid() && left + quorum <= scene.promises.len() && left < quorum {
                    let ttl = hold.held.ttl().get();
                    let deadline = scene.now.saturating_add(ttl + ttl / 50 + Duration::from_millis(5));
                    must_end.push((deadline, number));
                }
            }
        }

        overdue(scene, &must_end, "long after its keys were deleted")
    })
}

/// A revoked holder has until the end of its validity to stop.
pub(super) fn revoked(scene: &Scene, event: &Event<'_>) -> Verdict {
    let Some((_, new)) = successor(scene, event) else { return Ok(()) };

    for (_, old) in scene.open_holds() {
        if old.conflicts_with(new) && is_stopping(scene, old) {
            return Err(format!(
                "client {} acquired {:?}, which client {} has to give up, and has time left for it",
                new.client, new.name, old.client
            ));
        }
    }

    Ok(())
}

fn is_stopping(scene: &Scene, hold: &Hold) -> bool {
    let is_revoked = hold.held.state() == LockState::Lost(LostReason::Revoked);
    is_revoked && hold.let_go.is_none() && !hold.is_past() && !scene.is_excused(hold)
}

/// Nobody gets a lock within the previous holder's minimum hold time, however early that holder
/// released it.
pub(super) fn least_time(scene: &Scene, event: &Event<'_>) -> Verdict {
    successions(scene, event).try_for_each(|(old, new)| {
        let least = scene.request_of(old).at_least;
        let apart = scene.now.saturating_since(scene.leases[&old.owner].sent);

        // Clocks may run at other rates.
        forbid(apart < least - least / 50, || {
            format!("call {} acquired {:?} only {apart:?} after call {}", new.call, new.name, old.call)
        })
    })
}

/// A lock that is left to expire is not released before it would expire, and keeps others out for its
/// validity.
pub(super) fn left_to_expire() -> Rule {
    let mut owners = Vec::new();
    Box::new(move |scene, event| match event {
        Event::LeftToExpire { hold } => {
            owners.extend_from_slice(&scene.holds[*hold].owners);
            Ok(())
        }
        Event::Released { node, name, owner, .. } => {
            let has_expired = scene
                .latest_hold_of(owner)
                .is_some_and(|hold| scene.has_only_surplus(hold) || scene.is_stray(hold, *owner));
            forbid(owners.contains(owner) && !has_expired, || {
                format!("node {node} gets a release of {name:?}, which was left to expire")
            })
        }
        _ => successions(scene, event).try_for_each(|(old, new)| {
            forbid(owners.contains(&old.owner) && !old.is_past(), || {
                format!("call {} acquired {:?} within the validity of call {}", new.call, new.name, old.call)
            })
        }),
    })
}

/// While a work token lives, its lock is not released, its candidate does not win again, and a
/// shutdown counts it.
pub(super) fn work_tokens(scene: &Scene, event: &Event<'_>) -> Verdict {
    let is_working = |hold: &Hold| hold.has_token && hold.let_go.is_none() && !scene.crashed[hold.client];

    for (_, hold) in scene.open_holds().filter(|(_, hold)| is_working(hold)) {
        let fault = match event {
            Event::Tick | Event::LetGo { .. } if hold.held.state() == LockState::Released => "is released",
            Event::Acquired { hold: next } if scene.holds[*next].call == hold.call => "wins again",
            Event::Ended { call, result: CallResult::Report(report) }
                if scene.calls[*call].process == hold.process
                    && (report.open_guards == 0 || report.unprotected_work == 0) =>
            {
                "is missed by a shutdown"
            }
            _ => continue,
        };
        return Err(format!("call {} {fault} while its work token lives", hold.call));
    }

    Ok(())
}

/// Others are kept out for the takeover delay of a holder that has not let go.
pub(super) fn takeover(scene: &Scene, event: &Event<'_>) -> Verdict {
    successions(scene, event).try_for_each(|(old, new)| {
        let has_expired = matches!(
            old.held.state(),
            LockState::Lost(LostReason::Expired | LostReason::RenewLimit | LostReason::Stalled)
        );
        let has_kept = old.let_go.is_none()
            && (scene.crashed[old.client] || has_expired)
            && !may_have_lost_delay(scene, old);

        // By the holder's clock. Those of the nodes may be faster, by less than the allowance for
        // drift.
        let waited = old.env.now().saturating_since(old.held.valid_until());
        let delay = scene.request_of(old).takeover_delay;
        forbid(has_kept && waited + Duration::from_millis(2) < delay * 99 / 100, || {
            format!(
                "call {} took over {waited:?} after call {}, which asked for {delay:?}",
                new.call, old.call
            )
        })
    })
}

/// Pairs the hold that begins with this event with the previous writer and, for a writer, with the
/// readers since.
pub(super) fn successions<'a>(
    scene: &'a Scene,
    event: &Event<'_>,
) -> impl Iterator<Item = (&'a Hold, &'a Hold)> {
    successor(scene, event).into_iter().flat_map(move |(number, new)| {
        let writer = scene.holds[..number].iter().rposition(|old| old.name == new.name && !old.is_shared);
        let earlier = scene.holds[writer.unwrap_or(0)..number].iter();
        earlier
            .filter(move |old| old.conflicts_with(new) && !scene.is_excused(old))
            .map(move |old| (old, new))
    })
}

/// A released hold is invalid, even if another holder now has its lease.
pub(super) fn former(scene: &Scene, event: &Event<'_>) -> Verdict {
    let Event::Tick = event else { return Ok(()) };

    // `keep_running` records a success between the end of the work and the release.
    let records_success =
        |number| scene.open_calls().any(|(_, call)| call.action == Action::MarkSucceeded(number));

    let mut let_go = scene.open_holds().filter(|(_, hold)| hold.let_go.is_some());
    match let_go.find(|&(number, hold)| hold.held.is_valid() && !records_success(number)) {
        None => Ok(()),
        Some((_, hold)) => Err(format!("call {} has let go of {:?}, and holds it", hold.call, hold.name)),
    }
}
