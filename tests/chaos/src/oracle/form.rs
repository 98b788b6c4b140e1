//! The events of each hold are in a possible order. Without this rule, a history with missing acquires would pass.

use std::collections::{BTreeMap, BTreeSet};

use super::{Rule, Violation};
use crate::history::{ClientEvent, Event, History, HoldId, RunEvent, Workload, Write};

pub(super) fn violations(history: &History) -> Vec<Violation> {
    let mut form = Form::default();
    for event in &history.events {
        match event {
            // A reported hold can outlive a restart if a daemon reports it.
            Event::Client { client, what: ClientEvent::Started { .. }, .. }
                if history.run.workload != Workload::BuiltIn && form.processes.contains_key(client) => {}
            Event::Client { at, client, what } => {
                if *client >= history.run.clients {
                    form.reject(*at, *client, None, &format!("is not one of {}", history.run.clients));
                }
                form.client(*at, *client, what);
            }
            Event::Run { at, what } => form.run(*at, what),
        }
    }
    form.finish(history.events.last().map_or(0, Event::at))
}

/// The state after the events so far.
#[derive(Default)]
struct Form<'h> {
    processes: BTreeMap<usize, Process>,
    elements: BTreeSet<&'h str>,
    faults: BTreeSet<u64>,
    faults_repaired: bool,
    sets: bool,
    accepted: bool,
    violations: Vec<Violation>,
}

#[derive(Default)]
struct Process {
    ended: bool,
    holds: BTreeMap<HoldId, HoldState>,
    lost: BTreeSet<HoldId>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum HoldState {
    Wanted,
    GivenUp,
    Held,
    Releasing,
    Released,
}

impl<'h> Form<'h> {
    fn client(&mut self, at: u64, client: usize, what: &'h ClientEvent) {
        if let ClientEvent::Started { .. } = what {
            self.processes.insert(client, Process::default());
            return;
        }
        let Some(process) = self.processes.get_mut(&client) else {
            return self.reject(at, client, None, "has an event before its start");
        };
        if process.ended && !matches!(what, ClientEvent::Starved { .. }) {
            return self.reject(at, client, None, "has an event after it has ended");
        }
        let problem = match what {
            ClientEvent::Started { .. } => None,
            ClientEvent::Starved { from } => {
                (*from > at).then_some((None, "recorded a wait for the CPU that ends before it begins"))
            }
            ClientEvent::Ended => {
                process.ended = true;
                let open = |state: &HoldState| {
                    matches!(state, HoldState::Wanted | HoldState::Held | HoldState::Releasing)
                };
                let left = process.holds.iter().find(|(_, state)| open(state));
                left.map(|(hold, _)| (Some(*hold), "exited with an open hold"))
            }
            ClientEvent::Added { hold, element, fenced, unfenced } => {
                if *fenced == Write::Done || *unfenced == Write::Done {
                    self.accepted = true;
                }
                let known = !self.elements.insert(element);
                let problem = process.step(at, *hold, what);
                problem
                    .or(known.then_some("added an element that was added before"))
                    .map(|what| (Some(*hold), what))
            }
            _ => what.hold().and_then(|hold| Some((Some(hold), process.step(at, hold, what)?))),
        };
        if let Some((hold, problem)) = problem {
            self.reject(at, client, hold, problem);
        }
    }

    fn run(&mut self, at: u64, what: &RunEvent) {
        match what {
            RunEvent::Fault { id, .. } if !self.faults.insert(*id) => {
                self.report(at, format!("fault {id} began twice"), Vec::new());
            }
            RunEvent::Healed { id } if !self.faults.contains(id) => {
                self.report(at, format!("fault {id} was healed and had not begun"), Vec::new());
            }
            RunEvent::FaultsRepaired => self.faults_repaired = true,
            RunEvent::Sets { .. } => self.sets = true,
            RunEvent::Fault { .. }
            | RunEvent::Healed { .. }
            | RunEvent::TookEffect { .. }
            | RunEvent::Evaded { .. }
            | RunEvent::Failed { .. }
            | RunEvent::Checked { .. }
            | RunEvent::LockIdle { .. }
            | RunEvent::LeftKey { .. } => {}
        }
    }

    fn finish(mut self, at: u64) -> Vec<Violation> {
        if self.faults_repaired && !self.sets && self.accepted {
            self.report(
                at,
                "the resource was updated, but its final content is missing".to_owned(),
                Vec::new(),
            );
        }
        self.violations
    }

    fn reject(&mut self, at: u64, client: usize, hold: Option<HoldId>, problem: &str) {
        let of = hold.map_or_else(String::new, |hold| format!(" (its hold {hold})"));
        let holds = hold.map(|hold| (client, hold)).into_iter().collect();
        self.report(at, format!("client {client} {problem}{of}"), holds);
    }

    fn report(&mut self, at: u64, detail: String, holds: Vec<(usize, HoldId)>) {
        self.violations.push(Violation {
            rule: Rule::WellFormed,
            blocked_lock: None,
            detail,
            span: (at, at),
            holds,
        });
    }
}

impl Process {
    /// Applies an event to a hold, and returns its error.
    fn step(&mut self, at: u64, hold: HoldId, what: &ClientEvent) -> Option<&'static str> {
        use HoldState::{GivenUp, Held, Released, Releasing, Wanted};
        let state = self.holds.get(&hold).copied();
        let (next, problem) = match (what, state) {
            (ClientEvent::Wants { .. }, None) => (Wanted, None),
            (ClientEvent::Wants { .. }, Some(state)) => (state, Some("reused the id of a hold")),
            (ClientEvent::GaveUp { .. }, Some(Wanted)) => (GivenUp, None),
            (ClientEvent::Acquired { valid_until, .. }, Some(Wanted)) => {
                (Held, (*valid_until < at).then_some("acquired an expired lock"))
            }
            (ClientEvent::Holds { valid_until, .. }, Some(Held)) => {
                let problem = if self.lost.contains(&hold) {
                    Some("holds a lost lock")
                } else {
                    (*valid_until < at).then_some("holds an expired lock")
                };
                (Held, problem)
            }
            // A client may be notified of a loss during its release, and may write late.
            (ClientEvent::Lost { .. }, Some(state @ (Held | Releasing | Released))) => {
                (state, (!self.lost.insert(hold)).then_some("lost it twice"))
            }
            (ClientEvent::Added { .. } | ClientEvent::Works { .. }, Some(Held)) => (Held, None),
            (
                ClientEvent::LateWork { .. }
                | ClientEvent::StillHolds { .. }
                | ClientEvent::Delayed { .. }
                | ClientEvent::KeptReporting { .. }
                | ClientEvent::ForeignRenewal { .. },
                Some(state @ (Wanted | Held)),
            ) => (state, None),
            (ClientEvent::Releases { .. }, Some(Held)) => (Releasing, None),
            (ClientEvent::Released { .. }, Some(Releasing)) => (Released, None),
            (ClientEvent::Released { .. }, state) => {
                (state.unwrap_or(Released), Some("finished a release that it had not begun"))
            }
            (ClientEvent::GaveUp { .. } | ClientEvent::Acquired { .. }, state) => {
                (state.unwrap_or(GivenUp), Some("finished an acquire that it had not begun"))
            }
            (_, state) => {
                (state.unwrap_or(GivenUp), Some("does something with a lock that it does not have"))
            }
        };
        self.holds.insert(hold, next);
        problem
    }
}
