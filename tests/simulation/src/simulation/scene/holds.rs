//! The leases that processes have requested, and the locks that callers got.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use redlock::env::Env;
use redlock::testing::faulty::Op;
use redlock::testing::virtual_env::ClientEnv;
use redlock::{Held, Instant, LockName, LockState, LostReason, OwnerToken, Term};

use super::Scene;
use crate::simulation::call::{Action, Call, Request};
use crate::simulation::event::Asked;
use crate::simulation::health::Link;
use crate::simulation::spy::Group;

/// One owner token, from its first request on.
#[derive(Debug)]
pub(crate) struct Lease {
    pub(crate) number: usize,
    pub(crate) process: usize,
    pub(crate) group: Group,
    pub(crate) name: LockName,
    pub(crate) sent: Instant,
    /// The members that have granted it.
    pub(crate) granted_by: BTreeSet<usize>,
    /// By address: the end of the time that a deducting node has promised, by the client's clock.
    pub(crate) promised_until: BTreeMap<usize, Instant>,
    /// The fencing counters that came with those grants.
    pub(crate) counters: Vec<u64>,
    /// The servers of the other fleet that have granted it.
    pub(crate) foreign_grants: BTreeSet<usize>,
    /// The fleets in which a node has stored it.
    pub(crate) fleets: BTreeSet<u64>,
    /// `redlock init` could not see it, and has ended the quarantine of a node that may have
    /// forgotten it.
    pub(crate) is_overlooked: bool,
    /// The latest hold; `None` if no caller ever got the lease.
    pub(crate) hold: Option<usize>,
    /// The calls that may have sent a revocation.
    pub(crate) revoked_by: BTreeSet<usize>,
    /// The node that has missed its release.
    pub(crate) missed_by: Option<usize>,
}

/// A lock, permit or leadership that a caller got.
#[derive(Debug)]
pub(crate) struct Hold {
    /// The key that follows from the request.
    pub(crate) name: LockName,
    /// Whether the caller asked for a shared lock.
    pub(crate) is_shared: bool,
    pub(crate) call: usize,
    pub(crate) process: usize,
    pub(crate) client: usize,
    /// The owner token in the main group.
    pub(crate) owner: OwnerToken,
    /// The owner tokens in all groups.
    pub(crate) owners: Vec<OwnerToken>,
    /// The number of earlier holds of the same lease.
    pub(crate) handed: usize,
    /// The number of members that the call could reach throughout.
    pub(crate) good_links: usize,
    pub(crate) acquired: Instant,
    /// The first call that began after the caller got the lock, also at the same instant.
    pub(crate) next_call: usize,
    /// The validity that was left when the caller got the lock.
    pub(crate) validity: Duration,
    /// A holder that crashes never lets go.
    pub(crate) let_go: Option<Instant>,
    pub(crate) is_left_to_expire: bool,
    /// Whether the library has dropped its work for a loss, a lack of validity or a stall.
    pub(crate) is_cut_short: bool,
    /// Whether its renewals were failing when its holder let go, or late when its work ended.
    pub(crate) has_ended_in_outage: bool,
    /// The end of its validity, if its work has ended within the stop margin. By its own clock.
    pub(crate) margin_ends: Option<Instant>,
    /// Whether the library has polled its work, and not dropped it yet.
    pub(crate) is_supervised: bool,
    /// The shortest time that its work has asked for a clean-up.
    pub(crate) clean_up: Option<Duration>,
    /// Whether its work has returned an error, or its leader has missed a heartbeat or been revoked.
    pub(crate) has_failed: bool,
    /// Whether its work has a token, and cannot be cancelled.
    pub(crate) has_token: bool,
    pub(crate) steps: Steps,
    /// The steps that its work takes on another lock.
    pub(crate) inner_steps: Steps,
    pub(crate) held: Held,
    pub(crate) term: Option<Term>,
    /// When the leader's next heartbeat is due, by its own clock. A late heartbeat does not move
    /// it.
    pub(crate) heartbeat_due: Option<Instant>,
    /// The holder's clock.
    pub(crate) env: Arc<ClientEnv>,
}

/// The steps of a hold, which has at most one at a time. All times are by the holder's clock.
#[derive(Debug, Default)]
pub(crate) struct Steps {
    /// Whether a step has begun, or a long one was asked for.
    pub(crate) has_any: bool,
    /// Whether a long step was asked for.
    pub(crate) has_long: bool,
    /// Whether a step was refused.
    pub(crate) was_refused: bool,
    running: Option<Step>,
    /// The steps that were abandoned.
    abandoned: Vec<Step>,
    /// The latest end of the stated time of an abandoned step, counted from its abandonment.
    pub(crate) release_at: Option<Instant>,
    /// The time at which the latest step has ended, or else is overdue.
    pub(crate) over_at: Option<Instant>,
    /// The same, with the time that the result of a step gets to reach its work.
    pub(crate) result_at: Option<Instant>,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct Step {
    pub(crate) began: Instant,
    /// The end of the stated time.
    pub(crate) end: Instant,
    pub(crate) is_long: bool,
    /// Whether it has begun during a step of another hold of its process.
    pub(crate) is_beside_other: bool,
}

impl Steps {
    pub(super) fn ask_for_long(&mut self) {
        self.has_any = true;
        self.has_long = true;
    }

    pub(super) fn begin(&mut self, step: Step) {
        self.has_any = true;
        self.running = Some(step);
        self.over_at = Some(step.end);
        self.result_at = Some(step.end);
    }

    pub(super) fn finish(&mut self, now: Instant) {
        self.running = None;
        self.over_at = self.over_at.min(Some(now));
        self.result_at = self.result_at.min(Some(now + Duration::from_millis(100)));
    }

    pub(super) fn abandon(&mut self, longest: Duration, now: Instant) {
        self.abandoned.extend(self.running);
        self.release_at = self.release_at.max(Some(now + longest));
        self.finish(now);
    }

    pub(crate) fn running(&self) -> Option<Step> {
        self.running
    }

    /// The steps during which not even an outage may let a rival in now.
    pub(crate) fn protected(&self, now: Instant) -> impl Iterator<Item = &Step> {
        self.running.iter().chain(&self.abandoned).filter(move |step| now < step.end)
    }
}

impl Hold {
    /// Whether the two must not overlap.
    pub(crate) fn conflicts_with(&self, other: &Self) -> bool {
        self.name == other.name && !(self.is_shared && other.is_shared)
    }

    /// Whether it has missed a heartbeat.
    pub(crate) fn is_stalled(&self) -> bool {
        self.heartbeat_due.is_some_and(|due| self.env.now() >= due)
    }

    /// The step that is running, unless it is overdue.
    pub(crate) fn timely_step(&self) -> Option<Step> {
        self.steps.running.filter(|step| self.env.now() < step.end)
    }

    pub(crate) fn is_in_long_step(&self) -> bool {
        self.timely_step().is_some_and(|step| step.is_long)
    }

    /// Whether its work has outlasted a guard in two groups. Each then judges the end by itself.
    pub(crate) fn ends_in_each_group(&self) -> bool {
        self.has_token && self.owners.len() > 1
    }

    /// The time before which an abandoned step or the stop margin forbids a release, by its own
    /// clock.
    pub(crate) fn release_at(&self) -> Option<Instant> {
        self.steps.release_at.max(self.margin_ends)
    }

    /// Whether its validity has ended by its own clock.
    pub(crate) fn is_past(&self) -> bool {
        self.env.now() >= self.held.valid_until()
    }
}

impl Scene {
    pub(crate) fn open_holds(&self) -> impl Iterator<Item = (usize, &Hold)> {
        self.open.iter().map(|&hold| (hold, &self.holds[hold]))
    }

    /// `None` if no caller has got the lease, or the run has closed.
    pub(crate) fn latest_hold_of(&self, owner: &OwnerToken) -> Option<&Hold> {
        self.holds.get(self.leases.get(owner)?.hold?)
    }

    /// The same, unless any client may release the keys of this owner: they are long, its validity is
    /// over, and a quorum lacks them.
    pub(crate) fn protected_hold_of(&self, owner: &OwnerToken) -> Option<&Hold> {
        self.latest_hold_of(owner).filter(|hold| !self.is_stray(hold, *owner))
    }

    pub(crate) fn is_stray(&self, hold: &Hold, owner: OwnerToken) -> bool {
        let Some(lease) = self.leases.get(&owner) else { return false };

        let lacking = self.nodes().len() - self.nodes_of(&lease.group.key(&lease.name), owner);
        self.has_long_delay(hold) && !hold.held.is_valid() && lacking >= self.quorum_of(hold.process)
    }

    pub(crate) fn has_long_delay(&self, hold: &Hold) -> bool {
        self.request_of(hold).takeover_delay > self.setting.longest_ttl
    }

    pub(crate) fn request_of(&self, hold: &Hold) -> &Request {
        self.calls[hold.call].request().expect("only an acquiring call gets a lock")
    }

    /// Whether the keys of a hold must stay for its takeover delay, although its work is gone.
    pub(crate) fn is_delayed(&self, hold: &Hold) -> bool {
        (hold.is_cut_short || hold.has_ended_in_outage) && !self.request_of(hold).takeover_delay.is_zero()
    }

    /// Whether only a long step that was refused can have kept the keys of a hold until now.
    pub(crate) fn has_only_surplus(&self, hold: &Hold) -> bool {
        let expiry = hold.held.valid_until() + self.request_of(hold).takeover_delay;
        hold.steps.has_long && hold.env.now() >= expiry
    }

    pub(super) fn on_step_begun(&mut self, number: usize, longest: Duration, is_long: bool) {
        let process = self.holds[number].process;
        let is_beside_other =
            self.holds.iter().any(|other| other.process == process && other.timely_step().is_some());

        self.on_step(number, |steps, now| {
            steps.begin(Step { began: now, end: now + longest, is_long, is_beside_other })
        });
    }

    /// Applies an event of a step to its hold, and to the hold whose work has taken that lock.
    pub(super) fn on_step(&mut self, number: usize, record: impl Fn(&mut Steps, Instant)) {
        let now = self.holds[number].env.now();
        record(&mut self.holds[number].steps, now);

        if let Some(outer) = self.request_of(&self.holds[number]).outer {
            record(&mut self.holds[outer].inner_steps, now);
        }
    }

    /// Whether the keys of a hold may stay for its takeover delay.
    pub(crate) fn may_be_delayed(&self, hold: &Hold) -> bool {
        // The renewal of an expired hold may fail while an abandoned step delays its release.
        let may_fail_later =
            hold.steps.release_at.is_some() && hold.held.state() == LockState::Lost(LostReason::Expired);
        let has_delay = !self.request_of(hold).takeover_delay.is_zero();

        self.is_delayed(hold) || (has_delay && (hold.margin_ends.is_some() || may_fail_later))
    }

    /// Whether a hold is valid, but for no longer than its stop margin.
    pub(crate) fn is_at_risk(&self, hold: &Hold) -> bool {
        hold.held.is_valid() && hold.held.remaining() <= self.request_of(hold).margin()
    }

    /// The most validity that a renewal can give to a hold.
    pub(crate) fn longest_validity(&self, hold: &Hold) -> Duration {
        if hold.steps.has_long { self.setting.longest_ttl } else { hold.held.ttl().get() }
    }

    /// The validity at which work outside of a step must be cancelled.
    pub(crate) fn reserve_of(&self, hold: &Hold) -> Duration {
        let margin = self.request_of(hold).margin();
        hold.clean_up.map_or(margin, |clean_up| clean_up.min(margin) / 4)
    }

    /// Whether the renewals of a hold cannot have been stopped on purpose.
    pub(crate) fn must_be_renewed(&self, hold: &Hold) -> bool {
        let request = self.request_of(hold);

        // The limit counts from a moment within the call, on a clock that may be fast.
        let since_call = self.now.saturating_since(self.calls[hold.call].began);
        let may_be_past_limit = request.renew_limit.is_some_and(|limit| since_call >= limit * 99 / 100);
        let may_be_past_grace = hold.has_token && request.grace.is_some();

        !may_be_past_limit && !may_be_past_grace && !hold.is_stalled()
    }

    /// Records that the work of a hold ends now. Work tokens may remain.
    pub(super) fn on_end_of_work(&mut self, number: usize) {
        let hold = &self.holds[number];
        if !self.is_at_risk(hold) {
            return;
        }

        let is_late = self.must_be_renewed(hold) && !hold.ends_in_each_group();
        let hold = &mut self.holds[number];
        hold.margin_ends = Some(hold.env.now() + hold.held.remaining());
        hold.has_ended_in_outage |= is_late;
    }

    /// Whether a lock may have a second holder through no fault of the library.
    pub(crate) fn is_excused(&self, hold: &Hold) -> bool {
        self.is_excused_without_step(hold) || Some(self.calls[hold.call].began) <= self.stepped_ahead
    }

    /// The same, for another reason than a step of all clocks.
    pub(crate) fn is_excused_without_step(&self, hold: &Hold) -> bool {
        let asked = self.calls[hold.call].began;
        self.stopped[hold.client].is_some_and(|until| asked < until)
            || asked < self.excused
            || self.leases[&hold.owner].is_overlooked
            || self.is_foreign_hold(hold)
    }

    /// Excuses every lock that was requested until now.
    pub(crate) fn excuse(&mut self) {
        self.excused = self.now;
        self.forgot.fill(None);
    }

    /// Adds a hold, and returns its number.
    pub(crate) fn acquired(&mut self, call: usize, name: LockName, held: Held, term: Option<Term>) -> usize {
        let (number, owners) = (self.holds.len(), redlock::testing::owners_of(&held));
        let main = owners.iter().find(|owner| self.leases[owner].group == Group::Main);
        let owner = *main.unwrap_or(&owners[0]);
        let handed = self.leases[&owner].hold.map_or(0, |before| self.holds[before].handed + 1);
        for owner in &owners {
            self.leases.entry(*owner).and_modify(|lease| lease.hold = Some(number));
        }
        self.calls[call].holds += 1;
        let Call { process, client, began, .. } = self.calls[call];
        let is_good = |&node: &usize| self.health.link_was(client, node, Link::Good, began);
        let good_links = self.members_of(process).into_iter().filter(is_good).count();
        self.open.push(number);
        self.holds.push(Hold {
            is_shared: !self.calls[call].writes(&name),
            name,
            call,
            process,
            client,
            owner,
            owners,
            handed,
            good_links,
            acquired: self.now,
            next_call: self.calls.len(),
            validity: held.remaining(),
            let_go: None,
            is_left_to_expire: false,
            is_cut_short: false,
            has_ended_in_outage: false,
            margin_ends: None,
            is_supervised: false,
            clean_up: None,
            has_failed: false,
            has_token: false,
            steps: Steps::default(),
            inner_steps: Steps::default(),
            heartbeat_due: None,
            held,
            term,
            env: Arc::clone(&self.envs[client]),
        });
        number
    }

    pub(super) fn on_request(&mut self, asked: &Asked) {
        self.processes[asked.process].last_request = Some(self.now);
        match asked.op {
            Op::Acquire => {
                let number = self.leases.len();
                self.leases.entry(asked.owner).or_insert_with(|| Lease {
                    number,
                    process: asked.process,
                    group: asked.group,
                    name: asked.name.clone(),
                    sent: asked.sent,
                    granted_by: BTreeSet::new(),
                    promised_until: BTreeMap::new(),
                    counters: Vec::new(),
                    foreign_grants: BTreeSet::new(),
                    fleets: BTreeSet::new(),
                    is_overlooked: false,
                    hold: None,
                    revoked_by: BTreeSet::new(),
                    missed_by: None,
                });
            }
            Op::Extend => self.renewed[asked.client] = Some(self.now),
            Op::Mark => {
                let revoke = Action::Revoke(asked.name.clone());
                let calls = self
                    .open_calls()
                    .filter(|(_, call)| call.process == asked.process && call.action == revoke);
                let calls: Vec<_> = calls.map(|(number, _)| number).collect();
                // A second revocation names the tombstone of the first.
                let tombstone = asked.owner.tombstone();
                let revoked = self.leases.iter_mut().filter(|(owner, _)| owner.tombstone() == tombstone);
                revoked.for_each(|(_, lease)| lease.revoked_by.extend(&calls));
            }
            _ => {}
        }
    }
}
