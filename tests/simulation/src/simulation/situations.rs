//! The situations that a set of runs must reach. Otherwise the code for them is untested.

use std::collections::BTreeMap;

use redlock::env::Env as _;
use redlock::node::{LockMode, Mark, RefusalReason, Reply, Stage};
use redlock::testing::faulty::Op;
use redlock::{LockState, LostReason, NodeSetError};

use super::call::{Action, Call, CallResult, Claim, Method};
use super::event::{Event, Ran};
use super::operators::{Procedure, Step};
use super::scene::{Hold, Phase, Role, Scene};
use super::sets::Change;

const ALL: &[&str] = &[
    "an acquire by callback",
    "an extension by callback",
    "a raise by callback",
    "a release by callback",
    "a timeout by callback",
    "a reply inside submit",
    "an error inside submit",
    "a request handed back",
    "a validity shortened",
    "split vote",
    "raise round",
    "stale refusal",
    "quarantine",
    "restore",
    "refused behind an earlier waiter",
    "clock of a node moved",
    "a clock passes its check",
    "a wrong clock is reported",
    "admission with a floor from others",
    "admission while others are away",
    "floor raised",
    "lost by its own clock",
    "lost by expiry",
    "an extension fails",
    "renewed at a reconnect",
    "handed over",
    "readers side by side",
    "a reader yields to a writer",
    "a reader restored beside others",
    "a reader revoked",
    "span used up",
    "elected",
    "elected by priority",
    "a leader seen",
    "a late heartbeat",
    "a leader fails",
    "a standby follows a failed leader",
    "left to expire",
    "a step of work",
    "a step done",
    "a step overruns",
    "a step abandoned",
    "a step abandoned after a loss",
    "a step abandoned in two groups",
    "a step abandoned in a shutdown",
    "a step of a leader abandoned",
    "a long step done",
    "a long step overruns",
    "a long step abandoned",
    "a long step of a permit",
    "a long step of a reader",
    "a long step of a leader",
    "a long step in two groups",
    "a long step outlasts a loss",
    "a long step outlasts a shutdown",
    "a long step outlasts its renewal limit",
    "a crash in a long step",
    "a key restored in a long step",
    "a step defers a cancellation",
    "an inner step cancelled at the outer margin",
    "a step acquires in a shutdown",
    "a step refused by a shutdown",
    "a transfer of a leader done in a shutdown",
    "a scheduled job starts",
    "a scheduled job is taken over",
    "work cancelled at its margin",
    "a clean-up cancelled",
    "a guard ends within its margin",
    "work cut short",
    "work cut short with a takeover delay",
    "a release missed",
    "stray keys removed",
    "stray keys removed by short processes",
    "a holder takes a work token",
    "a leader takes a work token",
    "lost after a stall",
    "shut out with an old node set",
    "a permit of another slot",
    "permits asked for together",
    "lost since it was revoked",
    "held in two groups",
    "several locks held",
    "names overlap after a wait",
    "acquired after a stall",
    "handed over to a caller that is a TTL late",
    "a race lost on healthy nodes",
    "an acquire cancelled",
    "an acquire ended by shutdown",
    "a round waits for room",
    "a call overloaded",
    "a late caller passed",
    "a node dies in a burst",
    "renewed under load",
    "a job skipped",
    "a period reset",
    "a period given back",
    "a period given back after a loss",
    "a job retried",
    "a success recorded",
    "a success recorded after a loss",
    "a holder seen",
    "a query without a result",
    "a revocation completed",
    "a forced revocation completed",
    "a tombstone released",
    "other settings rejected",
    "a change finished",
    "a change without a node that is gone",
    "a command interrupted",
    "a step repeated",
    "another plan refused",
    "a plan abandoned",
    "periods copied",
    "acquired during a change",
    "a query during a change",
    "a call with an edited list",
    "an address at a new server",
    "an address at another member",
    "an address back at a server with old data",
    "acquired beside a wrong clock",
    "a time promised",
    "recovered",
    "recovered beside a fault",
    "clients recover with different views",
    "two fleets wait for a hidden node",
    "a reset before a shutdown",
    "a delay that varies",
    "advice followed",
    "a node late at a start",
    "acquired with a mixed list",
    "acquired after a switch of fleets",
    "acquired beside a stray member",
    "init waits for a lock",
    "init ends a quarantine",
    "a key evicted",
    "an AOF trusted",
    "an incomplete replay",
    "a stale clone",
];

/// How often each situation came up, in one run or in many.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub struct Record(BTreeMap<&'static str, u64>);

impl Record {
    /// Counts the situations of an event, before the event changes the scene.
    pub(super) fn see(&mut self, scene: &Scene, event: &Event<'_>) {
        let kinds = [situation, of_long_step, of_stopping, of_deploy, of_schedule];
        kinds.into_iter().filter_map(|kind| kind(scene, event)).for_each(|situation| self.count(situation));
    }

    pub(super) fn count(&mut self, situation: &'static str) {
        *self.0.entry(situation).or_default() += 1;
    }

    /// Adds the counts of another run.
    pub(super) fn add(&mut self, other: &Self) {
        other.0.iter().for_each(|(situation, count)| *self.0.entry(situation).or_default() += count);
    }

    /// Every situation there is, with how often it came up.
    pub fn counts(&self) -> impl Iterator<Item = (&'static str, u64)> {
        ALL.iter().map(|&situation| (situation, self.0.get(situation).copied().unwrap_or(0)))
    }
}

fn situation(scene: &Scene, event: &Event<'_>) -> Option<&'static str> {
    Some(match event {
        Event::Ran(ran) => return of_request(scene, ran),
        Event::Released { owner, was_held: true, .. } if owner.is_tombstone() => "a tombstone released",
        Event::Heard(asked, Err(_)) if asked.op == Op::Extend => "an extension fails",
        Event::Marked { node, mark, was_admitted, is_admitted, .. } => match mark {
            // Only a clock jump puts an admitted node in quarantine.
            Mark::Quarantine { .. } if *was_admitted => "clock of a node moved",
            Mark::Admit { .. } if *is_admitted && !was_admitted => "admission with a floor from others",
            Mark::AdmitProvisionally { .. } if *is_admitted && !was_admitted => {
                "admission while others are away"
            }
            Mark::Init { .. } if !was_admitted && scene.emptied[*node].is_some() => "init ends a quarantine",
            Mark::Raise { .. } if *is_admitted => "floor raised",
            _ => return None,
        },
        Event::Acquired { hold } => match &scene.holds[*hold] {
            new if scene.members_of(new.process).iter().any(|&node| scene.is_foreign(node)) => {
                "acquired with a mixed list"
            }
            new if scene.saw_switch(new.process) => "acquired after a switch of fleets",
            _ if scene.has_stray() => "acquired beside a stray member",
            new if has_taken_old_offer(scene, new) => "handed over to a caller that is a TTL late",
            new if has_passed_local_waiter(scene, new) => "a late caller passed",
            new if new.handed > 0 && new.handed == scene.setting.clients[new.client].handoff as usize => {
                "span used up"
            }
            new if new.handed > 0 => "handed over",
            new if new.is_shared
                && scene
                    .open_holds()
                    .filter(|(_, hold)| hold.name == new.name && hold.held.is_valid())
                    .count()
                    > 1 =>
            {
                "readers side by side"
            }
            new if is_of_batch(scene, new) => "permits asked for together",
            new if follows_failed_leader(scene, new) => "a standby follows a failed leader",
            new if has_passed_by_priority(scene, new) => "elected by priority",
            new if is_retry(scene, new) => "a job retried",
            new if is_in_change(scene, new.process) => "acquired during a change",
            _ if scene.setting.wrong_clocks.iter().any(|&node| !scene.has_right_clock(node)) => {
                "acquired beside a wrong clock"
            }
            new if has_overlapped_after_wait(scene, new) => "names overlap after a wait",
            new if new.term.is_some() => "elected",
            new if new.owners.len() > 1 => "held in two groups",
            new if scene.calls[new.call].holds > 1 => "several locks held",
            new if scene.calls[new.call].stalled_until.is_some() => "acquired after a stall",
            new if new.name.permit().is_some_and(|(_, slot)| slot > 0) => "a permit of another slot",
            _ => return None,
        },
        Event::LetGo { hold } => match scene.holds[*hold].held.state() {
            LockState::Lost(LostReason::ClockMoved) => "lost by its own clock",
            LockState::Lost(LostReason::Stalled) => "lost after a stall",
            LockState::Lost(LostReason::Expired) => "lost by expiry",
            LockState::Lost(LostReason::Revoked) if scene.holds[*hold].is_shared => "a reader revoked",
            LockState::Lost(LostReason::Revoked) => "lost since it was revoked",
            _ => return None,
        },
        Event::Ended { call, result } => return of_result(scene, *call, result),
        Event::Operated { change, step, result } => return of_command(scene, change, *step, *result),
        Event::Began { call } if !scene.sets.is_issued(scene.list_of(scene.calls[*call].process)) => {
            "a call with an edited list"
        }
        Event::Heartbeat { hold, .. }
            if scene.holds[*hold].is_stalled() && scene.holds[*hold].held.is_valid() =>
        {
            "a late heartbeat"
        }
        Event::WorkFailed { hold } if scene.holds[*hold].term.is_some() => "a leader fails",
        Event::TookToken { hold } if scene.holds[*hold].term.is_some() => "a leader takes a work token",
        Event::TookToken { .. } => "a holder takes a work token",
        Event::Step { .. } => "a step of work",
        Event::StepDone { hold } if is_overdue(&scene.holds[*hold]) => "a step overruns",
        Event::StepDone { .. } => "a step done",
        Event::StepAbandoned { hold, .. } => of_abandoned_step(scene, &scene.holds[*hold]),
        Event::CutShort { hold } if scene.request_of(&scene.holds[*hold]).takeover_delay.is_zero() => {
            "work cut short"
        }
        Event::CutShort { .. } => "work cut short with a takeover delay",
        Event::LeftToExpire { .. } => "left to expire",
        Event::Evicted { .. } => "a key evicted",
        Event::Replayed { is_trusted: true, .. } => "an AOF trusted",
        Event::Abandoned => "a plan abandoned",
        Event::Copied { records, .. } if !records.is_empty() => "periods copied",
        Event::Moved { is_outdated: true, .. } => "an address back at a server with old data",
        Event::Moved { to, .. } if scene.marker(*to).is_none() => "an address at a new server",
        Event::Moved { .. } if scene.alias.is_none() && scene.fleets.switched.is_none() => {
            "an address at another member"
        }
        Event::Promised { .. } => "a time promised",
        Event::Advised { .. } => "advice followed",
        Event::ShutOut => "shut out with an old node set",
        _ => return None,
    })
}

fn is_overdue(hold: &Hold) -> bool {
    hold.steps.running().is_some_and(|step| hold.env.now() > step.end)
}

fn of_long_step(scene: &Scene, event: &Event<'_>) -> Option<&'static str> {
    let runs_long_step = |hold: usize| scene.holds[hold].steps.running().is_some_and(|step| step.is_long);
    let mut in_long_steps = scene.open_holds().map(|(_, hold)| hold).filter(|hold| hold.is_in_long_step());

    Some(match event {
        Event::StepBegan { hold, is_long: true, .. } => match &scene.holds[*hold] {
            hold if hold.owners.len() > 1 => "a long step in two groups",
            hold if hold.term.is_some() => "a long step of a leader",
            hold if hold.is_shared => "a long step of a reader",
            hold if hold.name.permit().is_some() => "a long step of a permit",
            _ => return None,
        },
        Event::StepDone { hold } if runs_long_step(*hold) => match &scene.holds[*hold] {
            hold if is_overdue(hold) => "a long step overruns",
            hold if !hold.held.is_valid() => "a long step outlasts a loss",
            hold if scene.processes[hold.process].phase == Phase::Closed => "a long step outlasts a shutdown",
            hold if is_past_renew_limit(scene, hold) => "a long step outlasts its renewal limit",
            _ => "a long step done",
        },
        Event::StepAbandoned { hold, .. } if runs_long_step(*hold) => "a long step abandoned",
        Event::Crashed { client } => {
            in_long_steps.find(|hold| hold.client == *client)?;
            "a crash in a long step"
        }
        Event::Ran(ran) if ran.op == Op::Extend && ran.granted() && !ran.before.held => {
            in_long_steps.find(|hold| hold.owner == ran.owner)?;
            "a key restored in a long step"
        }
        _ => return None,
    })
}

fn is_past_renew_limit(scene: &Scene, hold: &Hold) -> bool {
    scene.request_of(hold).renew_limit.is_some_and(|limit| scene.now > hold.acquired + limit)
}

fn of_stopping(scene: &Scene, event: &Event<'_>) -> Option<&'static str> {
    let (Event::Cancelled { hold } | Event::Polled { hold } | Event::LetGo { hold }) = event else {
        return None;
    };
    let hold = &scene.holds[*hold];
    if !scene.is_at_risk(hold) {
        return None;
    }

    let is_out_of_time = hold.held.remaining() <= scene.reserve_of(hold);
    Some(match event {
        Event::Cancelled { .. } if is_out_of_time && hold.inner_steps.running().is_some() => {
            "an inner step cancelled at the outer margin"
        }
        Event::Polled { .. } if is_out_of_time => "a step defers a cancellation",
        Event::Cancelled { .. } if is_out_of_time && hold.clean_up.is_some() => "a clean-up cancelled",
        Event::Cancelled { .. } if is_out_of_time => "work cancelled at its margin",
        Event::LetGo { .. }
            if !matches!(scene.request_of(hold).method, Method::Run | Method::KeepRunning) =>
        {
            "a guard ends within its margin"
        }
        _ => return None,
    })
}

fn of_deploy(scene: &Scene, event: &Event<'_>) -> Option<&'static str> {
    let (Event::Acquired { hold } | Event::StepRefused { hold } | Event::StepDone { hold }) = event else {
        return None;
    };
    let hold = &scene.holds[*hold];
    if scene.processes[hold.process].phase != Phase::Closing {
        return None;
    }

    let outer = scene.request_of(hold).outer.map(|outer| &scene.holds[outer]);
    let is_healthy = hold.held.is_valid() && !scene.is_at_risk(hold);
    Some(match event {
        Event::Acquired { .. } if outer.is_some() => "a step acquires in a shutdown",
        Event::StepRefused { .. } if is_healthy && hold.term.is_none() => "a step refused by a shutdown",
        Event::StepDone { .. } if outer?.term.is_some() => "a transfer of a leader done in a shutdown",
        _ => return None,
    })
}

fn of_schedule(scene: &Scene, event: &Event<'_>) -> Option<&'static str> {
    let Event::Acquired { hold: number } = event else { return None };
    let new = &scene.holds[*number];
    if scene.request_of(new).method != Method::KeepRunning {
        return None;
    }

    let old = scene.holds[..*number].iter().rfind(|old| old.name == new.name);
    let is_taken_over = old.is_some_and(|old| {
        old.client != new.client && old.has_failed && scene.request_of(old).retries_failed
    });
    Some(if is_taken_over { "a scheduled job is taken over" } else { "a scheduled job starts" })
}

fn of_abandoned_step(scene: &Scene, hold: &Hold) -> &'static str {
    match hold.held.state() {
        _ if scene.processes[hold.process].phase == Phase::Closing => "a step abandoned in a shutdown",
        LockState::Lost(_) => "a step abandoned after a loss",
        _ if hold.owners.len() > 1 => "a step abandoned in two groups",
        _ if hold.term.is_some() => "a step of a leader abandoned",
        _ => "a step abandoned",
    }
}

fn of_result(scene: &Scene, call: usize, result: &CallResult) -> Option<&'static str> {
    let call = &scene.calls[call];
    match (&call.action, result) {
        (Action::Acquire(request), CallResult::Busy) if request.method == Method::Try => {
            let rivals = scene.calls.iter().filter(|other| other.began == call.began).count() - 1;
            let is_healthy = scene.has_healthy_quorum(call.process, call.began);
            (rivals > 0 && is_healthy).then_some("a race lost on healthy nodes")
        }
        (Action::Acquire(_), CallResult::NotDue(_)) => Some("a job skipped"),
        (Action::Acquire(request), CallResult::Ok) if request.method == Method::Reset => {
            Some("a period reset")
        }
        (Action::GiveBack(hold), CallResult::Ok) => match scene.holds[*hold].held.state() {
            LockState::Lost(_) => Some("a period given back after a loss"),
            _ => Some("a period given back"),
        },
        (Action::MarkSucceeded(hold), CallResult::Ok) => match scene.holds[*hold].held.state() {
            LockState::Lost(_) => Some("a success recorded after a loss"),
            _ => Some("a success recorded"),
        },
        (Action::Acquire(_), CallResult::Overloaded) => Some("a call overloaded"),
        (Action::Acquire(_), CallResult::Cancelled) => Some("an acquire cancelled"),
        (Action::Acquire(_), CallResult::Closed) => Some("an acquire ended by shutdown"),
        (Action::List | Action::Look(_), CallResult::Unavailable(_)) => Some("a query without a result"),
        (Action::Build, CallResult::Rejected(_))
            if scene.processes[call.process].role == Role::Misconfigured =>
        {
            Some("other settings rejected")
        }
        (Action::Look(_) | Action::List | Action::Leader(_), _) if is_in_change(scene, call.process) => {
            Some("a query during a change")
        }
        (_, CallResult::Claims(claims)) => match claims.first()? {
            Claim::Held(..) => Some("a holder seen"),
            Claim::Leader(..) => Some("a leader seen"),
            Claim::Ended(_) if call.is_forced => Some("a forced revocation completed"),
            Claim::Ended(_) => Some("a revocation completed"),
            _ => None,
        },
        _ => None,
    }
}

fn of_request(scene: &Scene, ran: &Ran) -> Option<&'static str> {
    match (&ran.reply, ran.op) {
        (Reply::Refused(refusal), _) => match refusal.reason {
            RefusalReason::Quarantined => Some("quarantine"),
            RefusalReason::Queued if ran.mode == LockMode::Shared => Some("a reader yields to a writer"),
            RefusalReason::Queued => Some("refused behind an earlier waiter"),
            RefusalReason::Stale => Some("stale refusal"),
            _ => None,
        },
        (_, Op::Raise) => Some("raise round"),
        (_, Op::Extend) if !ran.before.held => Some("restore"),
        (_, Op::Extend) if ran.after.readers.len() > ran.before.readers.len() => {
            Some("a reader restored beside others")
        }
        (_, Op::Extend) if scene.health.congested[ran.node] > scene.now => Some("renewed under load"),
        (_, Op::Acquire) => is_split(scene, ran).then_some("split vote"),
        _ => None,
    }
}

/// Whether a quorum of nodes has the key, but no single owner has a quorum.
fn is_split(scene: &Scene, ran: &Ran) -> bool {
    let others = (0..scene.promises.len()).filter(|&node| node != ran.node);
    let others = others.filter_map(|node| Some(scene.promised(node, &ran.name).next()?.owner));
    let owners: Vec<_> = others.chain([ran.owner]).collect();
    let of = |one| owners.iter().filter(|other| *other == one).count();
    let quorum = scene.sets.latest().quorum();
    owners.len() >= quorum && owners.iter().all(|one| of(one) < quorum)
}

/// Whether an earlier call with a lower priority still waits in the queue of the nodes.
fn has_passed_by_priority(scene: &Scene, new: &Hold) -> bool {
    let is_queued = |call: &Call| {
        scene.setting.clients[call.client].wait_queue
            && call
                .request()
                .is_some_and(|request| request.method != Method::Try && request.retries.is_none())
    };
    let winner = &scene.calls[new.call];
    is_queued(winner)
        && scene.open_calls().any(|(number, call)| {
            number < new.call
                && call.priority() < winner.priority()
                && call.wants(&new.name)
                && is_queued(call)
        })
}

/// Whether the previous leader has failed, and is still a candidate.
fn follows_failed_leader(scene: &Scene, new: &Hold) -> bool {
    let Some(old) = scene.holds.iter().rev().skip(1).find(|old| old.name == new.name) else { return false };

    new.term.is_some() && old.call != new.call && old.has_failed && scene.calls[old.call].ended.is_none()
}

/// Whether the lease had been on offer for so long that its renewals had stopped.
fn has_taken_old_offer(scene: &Scene, new: &Hold) -> bool {
    if new.handed == 0 {
        return false;
    }

    let mut of_lease = scene.holds.iter().rev().filter(|hold| hold.owner == new.owner);
    let Some(previous) = of_lease.nth(1) else { return false };
    previous.let_go.is_some_and(|at| at + scene.request_of(previous).ttl < scene.now)
}

/// Whether an earlier writer of the same local queue still waits.
fn has_passed_local_waiter(scene: &Scene, new: &Hold) -> bool {
    let Some(target) = scene.request_of(new).queue() else { return false };

    !new.is_shared && scene.waiters(new.process, target).any(|(number, _)| number < new.call)
}

/// Whether the rounds for this hold and for another waiter of its local queue were sent together.
fn is_of_batch(scene: &Scene, new: &Hold) -> bool {
    let Some(target) = scene.request_of(new).queue().filter(|target| target.keys.len() > 1) else {
        return false;
    };
    scene.open_holds().any(|(_, other)| {
        other.owner != new.owner
            && other.process == new.process
            && scene.request_of(other).queue() == Some(target)
            && scene.leases[&other.owner].sent == scene.leases[&new.owner].sent
    })
}

/// Whether a call has waited for one name, and has then asked for its two other names together.
fn has_overlapped_after_wait(scene: &Scene, new: &Hold) -> bool {
    let call = &scene.calls[new.call];
    if call.holds != 3 {
        return false;
    }

    let holds = scene.open_holds().filter(|(_, hold)| hold.call == new.call);
    let mut sent: Vec<_> = holds.map(|(_, hold)| scene.leases[&hold.owner].sent).collect();
    sent.sort_unstable();
    let [first, second, third] = sent[..] else { return false };
    call.began < first && first < second && second == third
}

/// Whether a job starts within a period that was given back.
fn is_retry(scene: &Scene, new: &Hold) -> bool {
    let would_last = |old: &Hold| {
        old.name == new.name
            && scene.request_of(old).once_per.is_some_and(|period| scene.now < old.acquired + period)
    };
    scene.request_of(new).once_per.is_some()
        && scene
            .calls
            .iter()
            .any(|call| matches!(call.action, Action::GiveBack(old) if would_last(&scene.holds[old])))
}

/// Whether a node of the process is open to two sets.
fn is_in_change(scene: &Scene, process: usize) -> bool {
    let mut markers = scene.members_of(process).into_iter().filter_map(|node| scene.marker(node));
    markers.any(|marker| matches!(marker.node_set.stage, Stage::Open { .. }))
}

fn of_command(
    scene: &Scene,
    change: &Change,
    step: Step,
    result: Option<&Result<(), NodeSetError>>,
) -> Option<&'static str> {
    let issued = scene.sets.changes.get(change.from.number);
    Some(match (step, result) {
        (_, None) => "a command interrupted",
        (_, Some(Err(NodeSetError::OtherPlan { .. } | NodeSetError::OtherChange { .. }))) => {
            "another plan refused"
        }
        (Step::Open, Some(Ok(()))) if issued.is_some() => "a step repeated",
        (Step::Finish, Some(Ok(()))) if scene.setting.has_procedure(Procedure::Gone) => {
            "a change without a node that is gone"
        }
        (Step::Finish, Some(Ok(()))) => "a change finished",
        _ => return None,
    })
}
