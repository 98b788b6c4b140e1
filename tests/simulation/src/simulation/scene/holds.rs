//! The leases that processes have requested, and the locks that callers got.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use redlock::env::Env;
use redlock::testing::faulty::Op;
use redlock::testing::virtual_env::ClientEnv;
use redlock::{Held, Instant, LockName, OwnerToken, Term};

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
    /// Whether its renewals were failing or late when its holder let go.
    pub(crate) has_ended_in_outage: bool,
    /// Whether its leader had less validity than its stop margin when it let go.
    pub(crate) has_ended_at_risk: bool,
    /// Whether its leader's work has returned an error, missed a heartbeat or been revoked.
    pub(crate) has_failed: bool,
    /// Whether its work has a token, and cannot be cancelled.
    pub(crate) has_token: bool,
    pub(crate) steps: Steps,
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
    pub(crate) has_any: bool,
    /// The end of the stated time of the step that is running.
    running_until: Option<Instant>,
    /// The latest end of the stated time of an abandoned step, counted from its start.
    promised_until: Option<Instant>,
    /// The same, counted from the time at which it was abandoned.
    pub(crate) release_at: Option<Instant>,
}

impl Steps {
    pub(super) fn begin(&mut self, end: Instant) {
        self.has_any = true;
        self.running_until = Some(end);
    }

    pub(super) fn finish(&mut self) {
        self.running_until = None;
    }

    pub(super) fn abandon(&mut self, release_at: Instant) {
        self.promised_until = self.promised_until.max(self.running_until.take());
        self.release_at = self.release_at.max(Some(release_at));
    }

    pub(crate) fn is_running(&self) -> bool {
        self.running_until.is_some()
    }

    /// The time before which not even an outage may let a rival in.
    pub(crate) fn protected_until(&self) -> Option<Instant> {
        self.running_until.max(self.promised_until)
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

    /// Whether its validity has ended by its own clock.
    pub(crate) fn is_past(&self) -> bool {
        self.env.now() >= self.held.valid_until()
    }
}

impl Scene {
    pub(crate) fn open_holds(&self) -> impl Iterator<Item = (usize, &Hold)> {
        self.open.iter().map(|&hold| (hold, &self.holds[hold]))
    }

    pub(crate) fn request_of(&self, hold: &Hold) -> &Request {
        self.calls[hold.call].request().expect("only an acquiring call gets a lock")
    }

    /// Whether the keys of a hold must stay for its takeover delay, although its work is gone.
    pub(crate) fn is_delayed(&self, hold: &Hold) -> bool {
        (hold.is_cut_short || hold.has_ended_in_outage) && !self.request_of(hold).takeover_delay.is_zero()
    }

    /// Whether the keys of a hold may stay for its takeover delay.
    pub(crate) fn may_be_delayed(&self, hold: &Hold) -> bool {
        self.is_delayed(hold) || (hold.has_ended_at_risk && !self.request_of(hold).takeover_delay.is_zero())
    }

    /// Whether a leader has less validity than its stop margin.
    pub(super) fn is_at_risk(&self, hold: &Hold) -> bool {
        let Some(margin) = self.request_of(hold).stop_margin else { return false };

        hold.held.is_valid() && hold.held.remaining() <= margin
    }

    /// Whether a lock may have a second holder through no fault of the library.
    pub(crate) fn is_excused(&self, hold: &Hold) -> bool {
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
            has_ended_at_risk: false,
            has_failed: false,
            has_token: false,
            steps: Steps::default(),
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
                    counters: Vec::new(),
                    foreign_grants: BTreeSet::new(),
                    fleets: BTreeSet::new(),
                    is_overlooked: false,
                    hold: None,
                    revoked_by: BTreeSet::new(),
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
