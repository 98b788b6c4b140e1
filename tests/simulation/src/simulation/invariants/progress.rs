//! Promises that hold while a majority of nodes is healthy: locks are granted and kept, and calls
//! succeed.

use std::collections::BTreeMap;
use std::time::Duration;

use redlock::env::Env as _;
use redlock::node::QueuePlace;
use redlock::{Instant, LockName, LockState, LostReason};

use super::{Rule, Verdict, forbid};
use crate::simulation::call::{Action, Call, CallResult, Method, Target};
use crate::simulation::event::Event;
use crate::simulation::health::{Link, MAX_ROUND_TRIP};
use crate::simulation::scene::{Hold, Phase, Role, Scene};

/// Longer than any pause between two attempts of a waiter.
const MAX_IDLE: Duration = Duration::from_millis(700);
/// The same for waiters in the wait queue, which are notified and do not back off.
const MAX_IDLE_IN_QUEUE: Duration = Duration::from_millis(200);

/// Calls for one lock or semaphore that overlap in time.
struct Race {
    began: Instant,
    calls: Vec<usize>,
    /// The keys that every caller accepts, and that nobody outside of the race has had since it
    /// began.
    free: Vec<LockName>,
}

/// Of several callers that ask for a free lock one wins, and on a semaphore as many as it has free
/// permits.
pub(super) fn one_wins() -> Rule {
    // By the first key of the target, which semaphores of one name share.
    let mut races = BTreeMap::<LockName, Race>::new();

    Box::new(move |scene, event| {
        match event {
            Event::Began { call } => {
                for target in targets(scene, *call) {
                    let race = races.entry(target.keys[0].clone()).or_insert_with(|| Race {
                        began: scene.now,
                        calls: Vec::new(),
                        free: target.keys.iter().filter(|key| scene.is_free(key)).cloned().collect(),
                    });
                    race.calls.push(*call);
                    race.free.retain(|key| target.keys.contains(key));
                }
            }
            Event::Ran(ran) if ran.granted() => {
                let sent = scene.leases.get(&ran.owner).map(|lease| lease.sent);
                for race in races.values_mut() {
                    // A request from before the race belongs to an outsider.
                    if sent < Some(race.began) {
                        race.free.retain(|key| *key != ran.name);
                    }
                }
            }
            Event::Ended { call, result } => {
                for key in targets(scene, *call).iter().map(|target| &target.keys[0]) {
                    let Some(race) = races.get_mut(key) else { continue };
                    if may_waste_a_win(scene, *call, result) {
                        race.free.clear();
                    }

                    let is_over =
                        race.calls.iter().all(|other| other == call || scene.calls[*other].ended.is_some());
                    if is_over {
                        let verdict = race.judge(scene);
                        races.remove(key);
                        verdict?;
                    }
                }
            }
            _ => {}
        }
        Ok(())
    })
}

fn targets(scene: &Scene, call: usize) -> &[Target] {
    scene.calls[call].request().map_or(&[], |request| &request.targets)
}

/// Whether the caller itself may be the reason why a lease was granted and not used.
fn may_waste_a_win(scene: &Scene, call: usize, result: &CallResult) -> bool {
    let call = &scene.calls[call];
    let Some(request) = call.request() else { return false };
    let is_hasty = request.method != Method::Try
        && call.holds == 0
        && request.wait < MAX_IDLE + queue_delay(scene, &request.targets[0].keys[0], call.began);

    // Even a reader that only tries yields to the entry of a dead writer.
    let target = &request.targets[0];
    let may_yield = target.is_shared() && !queue_delay(scene, &target.keys[0], call.began).is_zero();

    request.single().is_none()
        || may_yield
        || call.stalled_until.is_some()
        || matches!(result, CallResult::Cancelled | CallResult::Closed | CallResult::Overloaded)
        || is_hasty
}

/// The time for which the entry of a dead, paused or unreachable waiter may have held up others
/// since then.
fn queue_delay(scene: &Scene, key: &LockName, since: Instant) -> Duration {
    let since = since.saturating_sub(QueuePlace::MAX_LIFETIME);
    let may_be_blocked = scene.calls.iter().any(|call| {
        scene.setting.clients[call.client].wait_queue
            && call.lasted_until(since)
            && call.wants(key)
            && !scene.has_recovered(call)
    });

    if may_be_blocked { QueuePlace::MAX_LIFETIME } else { Duration::ZERO }
}

impl Race {
    fn judge(&self, scene: &Scene) -> Verdict {
        let winners = self.calls.iter().filter(|&&call| scene.calls[call].holds > 0).count();
        let expected = self.calls.len().min(self.free.len());

        forbid(winners < expected && self.has_common_quorum(scene), || {
            format!("calls {:?} asked for {:?}, which nobody had, and {winners} won", self.calls, self.free)
        })
    }

    /// Whether one quorum was healthy for all callers.
    fn has_common_quorum(&self, scene: &Scene) -> bool {
        let processes: Vec<_> = self.calls.iter().map(|&call| scene.calls[call].process).collect();

        // Callers with different lists may each have a majority for the other one.
        let list = scene.list_of(processes[0]);
        if processes.iter().any(|&process| scene.list_of(process) != list) {
            return false;
        }

        let healthy = scene
            .nodes()
            .filter(|&node| processes.iter().all(|&process| scene.is_healthy(process, node, self.began)));
        healthy.count() >= list.quorum()
    }
}

/// A waiter does not sleep while its lock is free.
pub(super) fn no_idle_waiter() -> Rule {
    let mut last_taken = BTreeMap::<LockName, Instant>::new();
    let mut last_blocked = BTreeMap::<(usize, LockName), Instant>::new();

    Box::new(move |scene, event| {
        if let Event::Acquired { hold } = event {
            last_taken.insert(scene.holds[*hold].name.clone(), scene.now);
        }
        let Event::Tick = event else { return Ok(()) };

        for (number, call) in scene.open_calls() {
            let Some(target) = call.request().and_then(|request| request.queue()) else { continue };
            for key in &target.keys {
                if is_blocked(scene, target, key) {
                    last_blocked.insert((number, key.clone()), scene.now);
                }

                let blocked = last_taken.get(key).max(last_blocked.get(&(number, key.clone())));
                let since = blocked.map_or(call.began, |&taken| taken.max(call.began));
                forbid(has_idled_too_long(scene, call, target, key, since), || {
                    let idle = scene.now.saturating_since(since);
                    format!("call {number} waits, and {key:?} has been free for {idle:.0?}")
                })?;
            }
        }
        Ok(())
    })
}

fn is_blocked(scene: &Scene, target: &Target, key: &LockName) -> bool {
    if scene.is_free(key) {
        return false;
    }
    if !target.is_shared() {
        return true;
    }

    // A reader does not wait for other readers, unless a writer is waiting too.
    !scene.is_readable(key) || scene.open_calls().any(|(_, call)| call.writes(key))
}

/// Whether the call should by now have taken a key that has been free since then.
fn has_idled_too_long(scene: &Scene, call: &Call, target: &Target, key: &LockName, since: Instant) -> bool {
    let idle = scene.now.saturating_since(since);
    let limit = idle_limit(scene, call, target);
    if idle <= limit {
        return false;
    }

    // The callers ahead of it in its process have each needed a round for another permit.
    let is_ahead =
        |hold: &&Hold| hold.process == call.process && hold.acquired > since && call.wants(&hold.name);
    let limit = limit + scene.holds.iter().filter(is_ahead).count() as u32 * MAX_ROUND_TRIP;
    if idle <= limit {
        return false;
    }

    let yields_to_queue = scene.setting.clients[call.client].wait_queue || target.is_shared();
    if yields_to_queue && idle <= limit + queue_delay(scene, key, since) {
        return false;
    }

    // A caller that is not polled holds up the queue behind it.
    let mut queue = scene.calls.iter().filter(|other| other.process == call.process && other.wants(key));
    if queue.any(|other| other.stalled_until >= Some(since)) {
        return false;
    }

    scene.has_healthy_quorum(call.process, scene.faults_count_from(call))
}

fn idle_limit(scene: &Scene, call: &Call, target: &Target) -> Duration {
    let client = &scene.setting.clients[call.client];
    let is_queued = scene.setting.tells && client.wait_queue;
    let limit = if is_queued { MAX_IDLE_IN_QUEUE } else { MAX_IDLE };

    // A gap for other libraries lasts the interval and two round trips, and is followed by a round.
    let limit = limit.max(client.acquire_interval + 3 * MAX_ROUND_TRIP);
    if client.max_rounds.is_none() {
        return limit;
    }

    // With few rounds at a time, each other call of the process can take a turn in between, and the
    // slots of a semaphore are inspected one after another.
    let others = scene.open_calls().filter(|(_, other)| other.process == call.process).count() - 1;
    limit + (others + target.keys.len() - 1) as u32 * MAX_ROUND_TRIP
}

/// The hold whose work or step ends with this event, if it was lost and no caller asked for that.
pub(super) fn unintended_loss<'a>(scene: &'a Scene, event: &Event<'_>) -> Option<(&'a Hold, LostReason)> {
    let (Event::LetGo { hold } | Event::StepDone { hold } | Event::StepAbandoned { hold, .. }) = event else {
        return None;
    };
    let hold = &scene.holds[*hold];
    let LockState::Lost(reason) = hold.held.state() else { return None };

    // An admitted step is renewed until its stated end despite any of these.
    let has_stopped_renewals = (reason == LostReason::RenewLimit
        && scene.request_of(hold).renew_limit.is_some())
        || (reason == LostReason::Stalled && has_outlasted_grace(scene, hold))
        || scene.processes[hold.process].phase == Phase::Closed;

    let is_intended = (has_stopped_renewals && hold.timely_step().is_none())
        || (reason == LostReason::Stalled && hold.is_stalled())
        || hold.owners.iter().any(|owner| !scene.leases[owner].revoked_by.is_empty());
    if is_intended {
        return None;
    }

    Some((hold, reason))
}

/// Whether a work token has kept a leadership beyond its call and its grace.
fn has_outlasted_grace(scene: &Scene, hold: &Hold) -> bool {
    let call = &scene.calls[hold.call];
    let Some(grace) = scene.request_of(hold).grace else { return false };
    let Some(step_down_at) = call.step_down_at else { return false };

    hold.has_token && call.ended.is_some() && hold.env.now() >= step_down_at + grace
}

/// A lock is not lost while a quorum of the nodes that granted it is healthy.
pub(super) fn no_loss(scene: &Scene, event: &Event<'_>) -> Verdict {
    let Some((hold, reason)) = unintended_loss(scene, event) else { return Ok(()) };

    // A caller that stalled until the very end of the validity has left no time for a renewal.
    let had_no_time = hold.validity < MAX_ROUND_TRIP + Duration::from_millis(2);
    let is_healthy = hold.owners.iter().map(|owner| &scene.leases[owner]).all(|lease| {
        let healthy =
            lease.granted_by.iter().filter(|&&node| scene.is_healthy(hold.process, node, lease.sent));
        healthy.count() >= scene.quorum_of(hold.process)
    });

    forbid(is_healthy && !had_no_time, || {
        format!("call {} lost {:?} on healthy nodes: {reason}", hold.call, hold.name)
    })
}

/// After finished work, `run` reports a loss only after a fault that removes keys without a
/// quarantine. A move of addresses is such a fault.
pub(super) fn true_loss(scene: &Scene, event: &Event<'_>) -> Verdict {
    let Event::FoundLost { hold } = event else { return Ok(()) };
    let hold = &scene.holds[*hold];
    let asked = scene.leases[&hold.owner].sent;

    let may_have_lost_keys = scene.is_excused(hold)
        || !scene.clock_error().is_zero()
        || scene.moved >= Some(asked)
        || scene.nodes().any(|node| scene.has_evicted(node, asked))
        || hold.owners.iter().any(|owner| !scene.leases[owner].revoked_by.is_empty());
    forbid(!may_have_lost_keys, || format!("call {} reports a false loss of {:?}", hold.call, hold.name))
}

/// A call does not blame the nodes while those that it needs are healthy.
pub(super) fn available(scene: &Scene, event: &Event<'_>) -> Verdict {
    let Event::Ended { call: number, result: CallResult::Unavailable(message) } = event else {
        return Ok(());
    };

    let call = &scene.calls[*number];
    forbid(had_needed_nodes(scene, call, message), || {
        format!("call {number} ({}) failed on healthy nodes: {message}", call.action)
    })
}

/// Whether the nodes give the call no reason to fail with this message.
fn had_needed_nodes(scene: &Scene, call: &Call, message: &str) -> bool {
    let members = scene.members_of(call.process);
    let listed = scene.list_of(call.process).addresses.len();

    // New nodes are in order for `init`.
    if matches!(call.action, Action::Init) {
        return scene.had_cpu(call.client, call.began)
            && members.iter().all(|&node| scene.health.link_was(call.client, node, Link::Good, call.began));
    }

    // During a change, a holder may have a quorum that the caller's list cannot exclude.
    let is_query = !matches!(call.action, Action::Acquire(_) | Action::Readiness | Action::Build);
    if is_query && !scene.has_settled_list(call.process, call.began) {
        return false;
    }

    // An owner on exactly half of the nodes may have a quorum of a set with one node more or less.
    if is_query && listed.is_multiple_of(2) && message.contains("one node more or less") {
        return false;
    }

    // A single missing reply can leave it open whether somebody has a majority.
    if matches!(call.action, Action::List | Action::View | Action::Revoke(_)) {
        return scene.healthy_nodes(call.process, call.began) == listed;
    }

    // A new process validates its slow nodes in the background. A caller with a short wait, or one
    // that stalls until its deadline, gets the result of a round from before that.
    let is_new_process = call.began < scene.processes[call.process].started + 10 * MAX_ROUND_TRIP;
    let may_precede_validation = call.stalled_until.is_some()
        || message.contains("passed the preflight checks")
        || message.contains("has another marker");
    if is_new_process && may_precede_validation {
        return false;
    }

    // This message blames the wait limit.
    if message.contains("too little time") {
        return false;
    }

    // This message blames the caller, which is right only if it has stalled.
    if message.contains("after its wait limit") && call.stalled_until.is_some() {
        return false;
    }

    // A lock on a bare quorum is lost before delivery if one of those nodes forgets it.
    let has_loss = members.iter().any(|&node| scene.health.lost[node] >= call.began);
    if has_loss && message.contains("the key is gone") {
        return false;
    }

    scene.has_healthy_quorum(call.process, call.began)
}

/// The nodes stay one fleet, which accepts clients with its settings and rejects others.
pub(super) fn one_fleet(scene: &Scene, event: &Event<'_>) -> Verdict {
    let Event::Ended { call: number, result } = event else { return Ok(()) };

    let call = &scene.calls[*number];
    match (scene.processes[call.process].role, result) {
        (Role::Misconfigured, CallResult::Ok) => {
            let is_wrong = scene.has_healthy_quorum(call.process, call.began);
            forbid(is_wrong, || format!("call {number} was accepted with another max_ttl"))
        }
        (Role::Member | Role::Reader, CallResult::Rejected(message)) => {
            let since = scene.with_recovery(call.process, call.began);
            let is_right = scene.has_settled_list(call.process, since);
            let names_eviction =
                message.contains("evicts locks") && scene.nodes().any(|node| scene.has_evicted(node, since));

            // An operator has put servers into another fleet. Only a quorum can show which of the
            // two is right.
            let is_undecided = (scene.has_stray()
                || scene.fleets.changed >= Some(scene.processes[call.process].started))
                && !scene.has_healthy_quorum(call.process, call.began);

            forbid(is_right && !names_eviction && !is_undecided, || {
                format!("call {number} was rejected: {message}")
            })
        }
        _ => Ok(()),
    }
}
