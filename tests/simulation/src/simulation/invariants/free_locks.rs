//! No pause of the library makes a call miss its wait limit.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use redlock::node::QueuePlace;
use redlock::{Instant, LockName};

use super::{Rule, Verdict, forbid};
use crate::simulation::call::{Call, CallResult, Request};
use crate::simulation::event::Event;
use crate::simulation::health::MAX_ROUND_TRIP;
use crate::simulation::scene::Scene;

/// A longer local queue sheds its late callers.
const MAX_SHORT_QUEUE: usize = 8;
/// The longest round trip of a client without distances of its own.
const NEAR_ROUND_TRIP: Duration = Duration::from_millis(6);

/// The periods in which no node had a key.
#[derive(Default)]
struct FreeTimes {
    past: Vec<Range<Instant>>,
    since: Option<Instant>,
}

impl FreeTimes {
    fn update(&mut self, is_free: bool, now: Instant) {
        if is_free {
            self.since.get_or_insert(now);
        } else if let Some(since) = self.since.take() {
            self.past.push(since..now);
        }
    }

    fn covers(&self, period: &Range<Instant>) -> bool {
        self.since.is_some_and(|since| since <= period.start)
            || self.past.iter().any(|free| free.start <= period.start && period.end <= free.end)
    }
}

/// A call does not fail as busy if, at the end of its wait, its lock was free and nobody was ahead
/// of it for long enough to take it.
pub(super) fn taken_in_time() -> Rule {
    let mut keys = BTreeMap::<LockName, FreeTimes>::new();

    Box::new(move |scene, event| {
        let mut update =
            |key: &LockName| keys.entry(key.clone()).or_default().update(scene.is_free(key), scene.now);

        match event {
            Event::Ran(ran) if ran.granted() => update(&ran.name),
            Event::Released { name, .. } => update(name),
            // Keys expire without an event.
            Event::Tick => scene.open_calls().flat_map(|(_, call)| awaited_keys(call)).for_each(update),
            Event::Ended { call, result: CallResult::Busy } => {
                for key in awaited_keys(&scene.calls[*call]) {
                    judge(scene, *call, key, keys.entry(key.clone()).or_default())?;
                }
            }
            _ => {}
        }
        Ok(())
    })
}

fn awaited_keys(call: &Call) -> &[LockName] {
    call.request().and_then(Request::queue).map_or(&[], |target| &target.keys)
}

fn judge(scene: &Scene, number: usize, key: &LockName, free: &FreeTimes) -> Verdict {
    let call = &scene.calls[number];
    let Some(request) = call.request() else { return Ok(()) };

    let chance = last_chance(scene, call, request);
    if chance.start < call.began || !free.covers(&chance) || may_be_behind(scene, number, key, &chance) {
        return Ok(());
    }

    forbid(!may_be_overloaded(scene, call, key, chance.start) && scene.is_undisturbed(call), || {
        let time = chance.end.saturating_since(chance.start);
        format!("call {number} ({}) is busy, although {key:?} was free for {time:.0?}", call.action)
    })
}

/// Whether the process has few rounds in flight, or its calls for the key were already failing
/// before this time. It then keeps its gaps, so that others are not starved.
fn may_be_overloaded(scene: &Scene, call: &Call, key: &LockName, time: Instant) -> bool {
    let recently = time.saturating_sub(Duration::from_secs(1))..time;
    let has_failed = |other: &Call| other.holds == 0 && other.ended.is_some_and(|at| recently.contains(&at));

    scene.setting.clients[call.client].max_rounds.is_some()
        || scene
            .calls
            .iter()
            .any(|other| other.process == call.process && other.wants(key) && has_failed(other))
}

/// A period at the end of the wait that is long enough to notice a free lock, and to take it.
fn last_chance(scene: &Scene, call: &Call, request: &Request) -> Range<Instant> {
    let client = &scene.setting.clients[call.client];
    let round_trip = if client.distances.is_empty() { NEAR_ROUND_TRIP } else { MAX_ROUND_TRIP };

    // The client's clock may be fast. A round that reaches the nodes at the last moment is too
    // late.
    let end = scene.now.min(call.began + request.wait).saturating_sub(round_trip / 2);
    end.saturating_sub(5 * round_trip + request.wait / 200)..end
}

/// Whether another caller may have been ahead of this call at some time in the period.
fn may_be_behind(scene: &Scene, number: usize, key: &LockName, period: &Range<Instant>) -> bool {
    let call = &scene.calls[number];
    let queue = call.request().and_then(Request::queue);

    let mut queue_length = 0;
    for (other_number, other) in scene.calls.iter().enumerate() {
        if other.began > period.end || !other.lasted_until(period.start) || !other.wants(key) {
            continue;
        }

        let shares_queue = other.process == call.process && other.request().and_then(Request::queue) == queue;
        if !shares_queue || other_number < number {
            return true;
        }
        queue_length += 1;
    }

    // The entry of a waiter that has met a fault can outlive its call.
    let since = period.start.saturating_sub(QueuePlace::MAX_LIFETIME);
    let may_have_left_entry = |other: &Call| {
        other.process != call.process
            && other.lasted_until(since)
            && other.wants(key)
            && !scene.is_undisturbed(other)
    };
    queue_length > MAX_SHORT_QUEUE || scene.calls.iter().any(may_have_left_entry)
}
