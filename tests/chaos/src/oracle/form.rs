//! The events of each hold are in a possible order. Without this rule, a history with missing
//! acquires would pass.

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
                form.check_client_event(*at, *client, what);
            }
            Event::Run { at, what } => form.check_run_event(*at, what),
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
    are_faults_repaired: bool,
    has_final_sets: bool,
    has_accepted_update: bool,
    violations: Vec<Violation>,
}

#[derive(Default)]
struct Process {
    has_ended: bool,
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

impl HoldState {
    const fn is_open(self) -> bool {
        matches!(self, Self::Wanted | Self::Held | Self::Releasing)
    }
}

impl<'h> Form<'h> {
    fn check_client_event(&mut self, at: u64, client: usize, event: &'h ClientEvent) {
        if let ClientEvent::Started { .. } = event {
            self.processes.insert(client, Process::default());
            return;
        }

        let Some(process) = self.processes.get_mut(&client) else {
            self.reject(at, client, None, "has an event before its start");
            return;
        };

        // A wait for the CPU is the only event that may follow the end of its process.
        if let ClientEvent::Starved { from } = event {
            if *from > at {
                self.reject(at, client, None, "recorded a wait for the CPU that ends before it begins");
            }
            return;
        }

        if process.has_ended {
            self.reject(at, client, None, "has an event after it has ended");
            return;
        }

        if let ClientEvent::Ended = event {
            process.has_ended = true;
            if let Some(hold) = process.first_open_hold() {
                self.reject(at, client, Some(hold), "exited with an open hold");
            }
            return;
        }

        let Some(hold) = event.hold() else { return };
        let transition = process.apply(at, hold, event);
        let update = self.check_update(event);
        if let Err(problem) = transition.and(update) {
            self.reject(at, client, Some(hold), problem);
        }
    }

    /// Each element must be unique. Otherwise a second update could hide the loss of the first.
    fn check_update(&mut self, event: &'h ClientEvent) -> Result<(), &'static str> {
        let ClientEvent::Added { element, fenced, unfenced, .. } = event else { return Ok(()) };

        if *fenced == Write::Done || *unfenced == Write::Done {
            self.has_accepted_update = true;
        }

        let is_new = self.elements.insert(element);
        if !is_new {
            return Err("added an element that was added before");
        }

        Ok(())
    }

    fn check_run_event(&mut self, at: u64, event: &RunEvent) {
        match event {
            RunEvent::Fault { id, .. } => {
                let is_new = self.faults.insert(*id);
                if !is_new {
                    self.report(at, format!("fault {id} began twice"), Vec::new());
                }
            }
            RunEvent::Healed { id } if !self.faults.contains(id) => {
                self.report(at, format!("fault {id} was healed and had not begun"), Vec::new());
            }
            RunEvent::FaultsRepaired => self.are_faults_repaired = true,
            RunEvent::Sets { .. } => self.has_final_sets = true,

            RunEvent::Healed { .. }
            | RunEvent::TookEffect { .. }
            | RunEvent::Evaded { .. }
            | RunEvent::Failed { .. }
            | RunEvent::Checked { .. }
            | RunEvent::ProxiesStarved { .. }
            | RunEvent::LockIdle { .. }
            | RunEvent::LeftKey { .. } => {}
        }
    }

    fn finish(mut self, at: u64) -> Vec<Violation> {
        if self.are_faults_repaired && self.has_accepted_update && !self.has_final_sets {
            let detail = "the resource was updated, but its final content is missing";
            self.report(at, detail.to_owned(), Vec::new());
        }

        self.violations
    }

    fn reject(&mut self, at: u64, client: usize, hold: Option<HoldId>, problem: &str) {
        let detail = format!("client {client} {problem}");
        match hold {
            Some(hold) => self.report(at, format!("{detail} (its hold {hold})"), vec![(client, hold)]),
            None => self.report(at, detail, Vec::new()),
        }
    }

    fn report(&mut self, at: u64, detail: String, holds: Vec<(usize, HoldId)>) {
        self.violations.push(Violation {
            rule: Rule::WellFormed,
            blocked_lock: None,
            open_detail: None,
            detail,
            span: (at, at),
            holds,
        });
    }
}

impl Process {
    fn first_open_hold(&self) -> Option<HoldId> {
        let (&hold, _) = self.holds.iter().find(|(_, state)| state.is_open())?;
        Some(hold)
    }

    /// Applies an event to a hold. The error says why the event is impossible.
    fn apply(&mut self, at: u64, hold: HoldId, event: &ClientEvent) -> Result<(), &'static str> {
        let state = self.holds.get(&hold).copied();

        match next_state(state, event) {
            Ok(next) => {
                self.holds.insert(hold, next);
                self.check_validity(at, hold, event)
            }
            Err(problem) => {
                // An unknown hold counts as closed, so that the exit does not report it again.
                let is_release = matches!(event, ClientEvent::Released { .. });
                let closed = if is_release { HoldState::Released } else { HoldState::GivenUp };
                self.holds.entry(hold).or_insert(closed);
                Err(problem)
            }
        }
    }

    /// A client cannot hold a lock after its expiry or its loss.
    fn check_validity(&mut self, at: u64, hold: HoldId, event: &ClientEvent) -> Result<(), &'static str> {
        let is_lost = self.lost.contains(&hold);

        match event {
            ClientEvent::Acquired { valid_until, .. } if *valid_until < at => Err("acquired an expired lock"),
            ClientEvent::Holds { .. } if is_lost => Err("holds a lost lock"),
            ClientEvent::Holds { valid_until, .. } if *valid_until < at => Err("holds an expired lock"),
            ClientEvent::Lost { .. } if is_lost => Err("lost it twice"),
            ClientEvent::Lost { .. } => {
                self.lost.insert(hold);
                Ok(())
            }
            _ => Ok(()),
        }
    }
}

/// The state machine of a hold. An unknown hold has no `state`.
fn next_state(state: Option<HoldState>, event: &ClientEvent) -> Result<HoldState, &'static str> {
    use HoldState::{GivenUp, Held, Released, Releasing, Wanted};

    match (event, state) {
        (ClientEvent::Wants { .. }, None) => Ok(Wanted),
        (ClientEvent::Wants { .. }, Some(_)) => Err("reused the id of a hold"),

        (ClientEvent::GaveUp { .. }, Some(Wanted)) => Ok(GivenUp),
        (ClientEvent::Acquired { .. }, Some(Wanted)) => Ok(Held),
        (ClientEvent::GaveUp { .. } | ClientEvent::Acquired { .. }, _) => {
            Err("finished an acquire that it had not begun")
        }

        (ClientEvent::Holds { .. } | ClientEvent::Added { .. } | ClientEvent::Works { .. }, Some(Held)) => {
            Ok(Held)
        }

        // A client may be notified of a loss during its release.
        (ClientEvent::Lost { .. }, Some(state @ (Held | Releasing | Released))) => Ok(state),

        // A hold that is late work from its start has no `Acquired`.
        (
            ClientEvent::LateWork { .. }
            | ClientEvent::StillHolds { .. }
            | ClientEvent::Delayed { .. }
            | ClientEvent::KeptReporting { .. }
            | ClientEvent::TtlGrew { .. }
            | ClientEvent::ForeignRenewal { .. },
            Some(state @ (Wanted | Held)),
        ) => Ok(state),

        (ClientEvent::Releases { .. }, Some(Held)) => Ok(Releasing),
        (ClientEvent::Released { .. }, Some(Releasing)) => Ok(Released),
        (ClientEvent::Released { .. }, _) => Err("finished a release that it had not begun"),

        _ => Err("does something with a lock that it does not have"),
    }
}
