//! Promises to leaders, beyond those to every holder.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use redlock::env::Env;
use redlock::testing::was_forced_to_end;
use redlock::{Instant, LockState, LostReason};

use super::holds::{begun, successor};
use super::{Rule, Verdict, forbid};
use crate::simulation::call::{Call, Kind, Method};
use crate::simulation::event::Event;
use crate::simulation::scene::{Hold, Lease, Scene};
use crate::simulation::workload::Feature;

/// A validity can fall by this much between two events: a tick, on a fast clock.
const MAX_EVENT_GAP: Duration = Duration::from_millis(50);

pub(super) fn has_cpu(scene: &Scene, client: usize) -> bool {
    scene.now > scene.paused[client] && !scene.crashed[client]
}

fn forbid_work(hold: &Hold, is_wrong: bool, when: &str) -> Verdict {
    forbid(is_wrong, || format!("call {} works {when}", hold.call))
}

/// The work of a leader ends before its leadership does, and before the next holder begins.
pub(super) fn work() -> Rule {
    // The time at which each leadership was first seen to be lost.
    let mut lost = BTreeMap::<usize, Instant>::new();

    Box::new(move |scene, event| {
        for (number, hold) in scene.open_holds().filter(|(_, hold)| hold.let_go.is_none()) {
            let Some(term) = &hold.term else { continue };

            // A paused process does not work, and drops its work when it continues.
            if !has_cpu(scene, hold.client) {
                continue;
            }

            // Nothing can end work with a token. The invariant "work tokens" has its promises.
            if hold.has_token {
                continue;
            }

            // Only `run` can end work that has stalled.
            if hold.is_stalled() && scene.request_of(hold).method != Method::Run {
                continue;
            }

            match term.state() {
                LockState::Released => forbid_work(hold, true, "after it has resigned")?,
                LockState::Lost(_) => {
                    forbid_work(hold, hold.is_past(), "beyond its validity")?;

                    let lost_at = *lost.entry(number).or_insert(scene.now);
                    forbid_work(hold, lost_at < scene.now, "after its loss")?;
                }
                _ => {}
            }

            let has_successor =
                successor(scene, event).is_some_and(|(next, new)| next != number && new.name == hold.name);
            forbid_work(hold, has_successor && !scene.is_excused(hold), "beside the next holder")?;
        }
        Ok(())
    })
}

/// A stalled term is never extended, and its candidate does not win while it is stuck.
pub(super) fn heartbeats() -> Rule {
    // The latest possible end of each term that was seen stalled.
    let mut ends = BTreeMap::new();
    let mut resumed = BTreeSet::new();

    Box::new(move |scene, event| {
        for (number, hold) in scene.open_holds() {
            if !hold.is_stalled() || !hold.held.is_valid() {
                continue;
            }

            // A renewal may start at the instant at which a paused process continues.
            if has_cpu(scene, hold.client) {
                let end = *ends.entry(number).or_insert(hold.env.now() + scene.longest_validity(hold));
                forbid(hold.held.valid_until() > end, || {
                    format!("call {} was renewed after a stall", hold.call)
                })?;
            }
        }

        if let Event::Heartbeat { hold, .. } = event
            && scene.holds[*hold].is_stalled()
        {
            resumed.insert(*hold);
        }

        let Some((_, new)) = begun(scene, event) else { return Ok(()) };
        for number in ends.keys() {
            let old = &scene.holds[*number];

            // The scene keeps a clone of each term, so only a heartbeat shows that the work has
            // moved on.
            forbid(old.call == new.call && !resumed.contains(number), || {
                format!("call {} won again while it was stuck", old.call)
            })?;
        }
        Ok(())
    })
}

/// A candidate whose work has failed leaves the election to others for half a second, by its own
/// clock. An error that follows a refused step is no failure, because it may be that refusal.
pub(super) fn failed_work() -> Rule {
    let mut pauses = BTreeMap::new();
    Box::new(move |scene, event| {
        if let Event::WorkFailed { hold } = event
            && !scene.holds[*hold].steps.was_refused
        {
            let hold = &scene.holds[*hold];
            pauses.insert(hold.call, hold.env.now() + Duration::from_millis(500));
        }

        let Some((_, new)) = begun(scene, event) else { return Ok(()) };
        forbid(pauses.get(&new.call).is_some_and(|&end| new.env.now() < end), || {
            format!("call {} leads again right after its work has failed", new.call)
        })
    })
}

/// After a leader has failed, it does not lead again before a healthy standby that was waiting.
/// A failed leader has no priority, so this holds for standbys of every priority.
pub(super) fn standby_leads_next(scene: &Scene, event: &Event<'_>) -> Verdict {
    let Some((number, new)) = begun(scene, event) else { return Ok(()) };
    let Some(old) = scene.holds[..number].iter().rfind(|old| old.name == new.name) else { return Ok(()) };
    if old.call != new.call || !old.has_failed {
        return Ok(());
    }

    // A release that a fault has delayed can arrive together with the next campaign.
    if !scene.is_undisturbed(&scene.calls[old.call]) {
        return Ok(());
    }

    // A leader that resigns before it has learnt of its revocation cannot know that tombstones
    // stay.
    let is_revoked = !scene.leases[&old.owner].revoked_by.is_empty();
    if is_revoked && old.held.state() != LockState::Lost(LostReason::Revoked) {
        return Ok(());
    }

    match scene.open_calls().find(|&(other, call)| other != old.call && is_healthy_standby(scene, call, old))
    {
        Some((standby, _)) => {
            Err(format!("call {} has failed, and leads again before call {standby}", new.call))
        }
        None => Ok(()),
    }
}

/// Whether the call has campaigned without a break or a fault since before this term ended.
fn is_healthy_standby(scene: &Scene, call: &Call, term: &Hold) -> bool {
    let Some(request) = call.request() else { return false };
    let client = &scene.setting.clients[call.client];

    let is_rival = request.targets[0].kind == Kind::Election && call.wants(&term.name);
    let was_waiting = was_waiting(scene, call, term);
    let has_limits = request.method == Method::Try || client.retries.is_some() || client.max_rounds.is_some();

    is_rival && was_waiting && !has_limits && !call.has_withdrawn && scene.is_undisturbed(call)
}

/// Whether the call was campaigning when this term ended. A former leader may still have been
/// pausing, so it must have asked the nodes during the term.
fn was_waiting(scene: &Scene, call: &Call, term: &Hold) -> bool {
    let Some(ended) = term.let_go.filter(|&ended| call.began < ended) else { return false };
    if call.holds == 0 {
        return true;
    }

    // With several tasks, the request may have been another call's.
    let during_term = term.acquired.max(call.began)..ended;
    let is_campaign = |lease: &Lease| {
        lease.process == call.process && lease.name == term.name && during_term.contains(&lease.sent)
    };
    scene.setting.clients[call.client].tasks == 1 && scene.leases.values().any(is_campaign)
}

/// A release is reported as a loss if late renewals had left only the stop margin, and never if all
/// renewals were in time.
pub(super) fn true_end() -> Rule {
    // The holds with a late or failed renewal.
    let mut troubled = BTreeSet::new();
    // The holds whose work has ended, and whether they must report a loss.
    let mut expected = BTreeMap::new();

    Box::new(move |scene, event| {
        // Watching every hold at every event would slow down the runs that have many.
        let is_watched = |hold: &Hold| hold.term.is_some() || scene.setting.has(Feature::CleanUps);

        // The stop margins of the workload are at most half of the TTL.
        for (number, hold) in scene.open_holds().filter(|(_, hold)| is_watched(hold)) {
            let is_late = hold.held.remaining() <= hold.held.ttl().get() / 2 + MAX_EVENT_GAP;
            if is_late || hold.held.renewal_error().is_some() {
                troubled.insert(number);
            }
        }

        // The release begins in the same poll in which the work ends, so it precedes the next tick.
        match event {
            // With a token, the end of the future decides. That is no event.
            Event::LetGo { hold: number } if !scene.holds[*number].has_token => {
                let hold = &scene.holds[*number];
                if scene.is_at_risk(hold) && scene.must_be_renewed(hold) {
                    expected.insert(*number, true);
                } else if is_watched(hold) && (hold.is_stalled() || !troubled.contains(number)) {
                    expected.insert(*number, false);
                }
            }
            Event::Tick => {
                while let Some((number, is_loss)) = expected.pop_first() {
                    let hold = &scene.holds[number];
                    let is_released = hold.held.state() == LockState::Released;
                    forbid(is_released && was_forced_to_end(&hold.held) != is_loss, || {
                        let truth = if is_loss { "a loss" } else { "a release" };
                        format!("call {} does not report the end of its hold as {truth}", hold.call)
                    })?;
                }
            }
            _ => {}
        }
        Ok(())
    })
}
