//! A query says yes, no or unknown. Yes and no were true at some moment of the call.

use std::collections::{BTreeMap, BTreeSet};

use redlock::node::OwnerId;
use redlock::{Candidate, FencingToken, LockName, LockState, LostReason, OwnerToken};

use super::{Rule, Verdict, forbid};
use crate::simulation::call::{Action, Call, CallResult, Claim};
use crate::simulation::event::Event;
use crate::simulation::health::Link;
use crate::simulation::scene::{Hold, Scene};

/// The keys that nodes had at some moment of a call: node, name and owner.
type Stored = Vec<(usize, LockName, OwnerToken)>;

pub(super) fn true_results() -> Rule {
    let mut queries = BTreeMap::<usize, Stored>::new();

    Box::new(move |scene, event| {
        match event {
            Event::Began { call }
                if scene.calls[*call].request().is_none()
                    && !scene.has_foreign_quorum(scene.calls[*call].process) =>
            {
                let stored = scene.stored().map(|(node, name, owner)| (node, name.clone(), owner));
                queries.insert(*call, stored.collect());
            }
            Event::Ran(ran)
                if ran.granted()
                    && (ran.before.owner != ran.after.owner || !ran.after.readers.is_empty()) =>
            {
                for stored in queries.values_mut() {
                    stored.push((ran.node, ran.name.clone(), ran.owner));
                }
            }
            Event::Ended { call: number, result } => {
                let Some(stored) = queries.remove(number) else { return Ok(()) };
                let CallResult::Claims(claims) = result else { return Ok(()) };

                let call = &scene.calls[*number];
                let truth = Truth { scene, number: *number, call, stored };
                for claim in claims {
                    if let Err(fact) = truth.check(claim) {
                        return Err(format!("call {number} ({}) says {claim:?}, but {fact}", call.action));
                    }
                }
            }
            _ => {}
        }
        Ok(())
    })
}

/// The facts about the duration of one call, which ends now.
struct Truth<'a> {
    scene: &'a Scene,
    number: usize,
    call: &'a Call,
    stored: Stored,
}

impl Truth<'_> {
    fn check(&self, claim: &Claim) -> Verdict {
        match claim {
            Claim::Held(name, owner) => self.had_quorum(name, *owner),
            Claim::NotHeld(name) => {
                self.had_no_holder(name, |_| true)?;
                self.revoked_nobody(name)
            }
            Claim::Leader(name, epoch, candidate) => self.led(name, *epoch, candidate),
            Claim::NoLeader(name) => self.had_no_holder(name, |hold| hold.term.is_some()),
            Claim::Ended(name) => {
                self.had_no_holder(name, |_| true)?;
                self.has_ended(name)
            }
            Claim::Ready => self.was_ready(),
        }
    }

    /// No client can read all nodes at one instant, so each node may have had the key at another
    /// moment.
    fn had_quorum(&self, name: &LockName, owner: OwnerId) -> Verdict {
        let own = self.stored.iter().filter(|(_, key, token)| key == name && OwnerId::from(token) == owner);
        let nodes: BTreeSet<_> = own.map(|(node, ..)| node).collect();

        // The owner may have the list of another set.
        let lease = self.scene.leases.iter().find(|(token, _)| OwnerId::from(*token) == owner);
        let processes = lease.map(|(_, lease)| lease.process).into_iter().chain([self.call.process]);
        let quorum = processes.map(|process| self.scene.quorum_of(process)).min();
        forbid(Some(nodes.len()) < quorum, || format!("only nodes {nodes:?} had that owner"))
    }

    fn had_no_holder(&self, name: &LockName, counts: impl Fn(&Hold) -> bool) -> Verdict {
        for (_, hold) in self.scene.open_holds() {
            if hold.name != *name || self.scene.is_excused(hold) {
                continue;
            }

            // A query does not check the settings of a server, so it can miss that one evicts.
            let asked = self.scene.leases[&hold.owner].sent;
            if self.scene.nodes().any(|node| self.scene.has_evicted(node, asked)) {
                continue;
            }

            let spans_call = hold.next_call <= self.number && hold.held.is_valid();
            forbid(spans_call && counts(hold), || format!("call {} held it all the time", hold.call))?;
        }

        Ok(())
    }

    /// The holds that this call, and no other, has tried to revoke.
    fn revoked(&self, name: &LockName) -> impl Iterator<Item = &Hold> {
        let holds = self.scene.holds.iter().filter(move |hold| hold.name == *name);
        holds.filter(|hold| self.scene.leases[&hold.owner].revoked_by.iter().eq([&self.number]))
    }

    fn revoked_nobody(&self, name: &LockName) -> Verdict {
        match self.revoked(name).find(|hold| hold.held.state() == LockState::Lost(LostReason::Revoked)) {
            Some(hold) => Err(format!("it has revoked the lock of call {}", hold.call)),
            None => Ok(()),
        }
    }

    /// The revoked holder has no time left to act, and its keys keep nobody out.
    fn has_ended(&self, name: &LockName) -> Verdict {
        for hold in self.revoked(name) {
            if self.scene.is_excused(hold) {
                continue;
            }

            let is_stopping = hold.held.state() == LockState::Lost(LostReason::Revoked) && !hold.is_past();
            let may_act = hold.let_go.is_none() && (is_stopping || hold.held.is_valid());
            forbid(may_act, || format!("call {} still has time left", hold.call))?;

            let list = self.scene.list_of(self.call.process);
            let members = self.scene.members_of(self.call.process);
            let nodes = members
                .into_iter()
                .filter(|&node| self.scene.has_right_clock(node) && self.scene.keeps(node, name, hold.owner))
                .count();
            forbid(nodes + list.quorum() > list.addresses.len(), || {
                format!("{nodes} nodes still keep it for call {}", hold.call)
            })?;
        }

        Ok(())
    }

    fn led(&self, name: &LockName, epoch: FencingToken, candidate: &Candidate) -> Verdict {
        if let Action::Observe(_, Some(latest)) = self.call.action {
            forbid(epoch < latest, || format!("the observer has reported epoch {latest} before"))?;
        }

        let mut holds = self.scene.holds.iter().filter(|hold| hold.name == *name);
        if let Some(hold) = holds.find(|hold| hold.held.fencing_token() == Some(epoch)) {
            let is_right = hold.term.as_ref().is_some_and(|term| term.candidate() == candidate);
            forbid(!is_right, || format!("that epoch belongs to call {}", hold.call))?;
            return self.had_quorum(name, OwnerId::from(&hold.owner));
        }

        // A winner announces itself before its campaign returns, and the caller may cancel in
        // between.
        let has_winner = self.stored.iter().any(|(_, _, owner)| self.has_won(name, owner, epoch));
        forbid(!has_winner, || "no owner with that epoch had a quorum".to_owned())
    }

    fn has_won(&self, name: &LockName, owner: &OwnerToken, epoch: FencingToken) -> bool {
        let Some(lease) = self.scene.leases.get(owner) else { return false };

        lease.counters.contains(&epoch.get()) && self.had_quorum(name, OwnerId::from(owner)).is_ok()
    }

    fn was_ready(&self) -> Verdict {
        let process = self.call.process;
        let usable = self.scene.members_of(process).into_iter().filter(|&node| self.was_usable(node)).count();

        forbid(usable < self.scene.quorum_of(process) && self.scene.moved < Some(self.call.began), || {
            format!("only {usable} nodes could grant")
        })
    }

    fn was_usable(&self, node: usize) -> bool {
        let health = &self.scene.health;
        let began = self.call.began;
        health.was_ever_admitted(node, began) && !health.link_was(self.call.client, node, Link::Cut, began)
    }
}
