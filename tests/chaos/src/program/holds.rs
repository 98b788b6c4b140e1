//! Turns reported holds into events. Only the part of a hold that its lock covered for certain is judged.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::fault::FaultKind;
use crate::history::{ClientEvent, Event, HoldId, RunEvent, Target};

/// A hold from `enter` to its last line. Times are on the clock of the history.
#[derive(Debug, Clone)]
pub struct ReportedHold {
    client: usize,
    name: String,
    token: Option<u64>,
    entered: u64,
    last_line: u64,
    has_left: bool,
    validity: Validity,
    /// The end of a delay by the tool. The delay may have pushed the rest of the work beyond the validity.
    delayed_until: Option<u64>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Validity {
    Unreported,
    /// The lock was valid at `confirmed`, and the library promises it up to `until`.
    Promised {
        confirmed: u64,
        until: u64,
    },
    Ended(u64),
    /// The first report said that the lock had expired.
    Never,
}

impl ReportedHold {
    pub const fn enter(at: u64, client: usize, name: String, token: Option<u64>) -> Self {
        Self {
            client,
            name,
            token,
            entered: at,
            last_line: at,
            has_left: false,
            validity: Validity::Unreported,
            delayed_until: None,
        }
    }

    /// Records `valid`. The program has read `remaining` between the reply at `last_ok` and `at`.
    pub fn valid(&mut self, at: u64, last_ok: u64, remaining: Duration) {
        self.last_line = at;
        self.validity = match self.validity {
            Validity::Ended(_) | Validity::Never => return,
            _ if !remaining.is_zero() => {
                Validity::Promised { confirmed: last_ok, until: last_ok.saturating_add(nanos(remaining)) }
            }
            Validity::Unreported => Validity::Never,
            // The library gave the lock up early, at an unknown time after the last confirmation.
            Validity::Promised { confirmed, until } if at < until => Validity::Ended(confirmed),
            Validity::Promised { until, .. } => Validity::Ended(until),
        };
    }

    /// Records that the program still waits for a reply, which the tool delays until `until`.
    pub fn delayed(&mut self, at: u64, until: u64) {
        (self.last_line, self.delayed_until) = (at, Some(until));
    }

    pub const fn alive(&mut self, at: u64) {
        self.last_line = at;
    }

    pub const fn leave(&mut self, at: u64) {
        (self.last_line, self.has_left) = (at, true);
    }

    /// The end of the lock's cover. `None` if not even `enter` is certain to be covered.
    fn covered_until(&self, pauses: &[Pause], ttl: Duration, expects_valid: bool) -> Option<u64> {
        match self.validity {
            Validity::Promised { until, .. } | Validity::Ended(until) => Some(until),
            Validity::Never => None,
            Validity::Unreported if expects_valid && !self.has_left => None,
            Validity::Unreported => {
                // A pause shortly before `enter` may have begun after the acquire.
                let affects = |pause: &&Pause| {
                    pause.client == self.client && pause.to.saturating_add(nanos(ttl)) >= self.entered
                };
                let until = pauses
                    .iter()
                    .filter(affects)
                    .map(|pause| pause.from)
                    .chain(self.delayed_until)
                    .fold(self.last_line, u64::min);
                (until >= self.entered).then_some(until)
            }
        }
    }

    fn add_events(&self, hold: HoldId, covered_until: Option<u64>, events: &mut Vec<Event>) {
        let mut add = |at, what| events.push(Event::Client { at, client: self.client, what });
        add(self.entered, ClientEvent::Wants { hold, name: self.name.clone(), shared: false });
        let Some(valid_until) = covered_until else {
            add(self.last_line, ClientEvent::LateWork { hold, from: self.entered });
            let why = "the lock may have expired before `enter`".to_owned();
            return add(self.last_line, ClientEvent::GaveUp { hold, why });
        };
        add(self.entered, ClientEvent::Acquired { hold, token: self.token, valid_until });
        add(valid_until.min(self.last_line), ClientEvent::Holds { hold, valid_until });
        if valid_until < self.last_line {
            add(self.last_line, ClientEvent::LateWork { hold, from: valid_until });
        }
        let outcome = if self.has_left { "`leave`" } else { "its last line, without `leave`" }.to_owned();
        add(self.last_line, ClientEvent::Releases { hold });
        add(self.last_line, ClientEvent::Released { hold, outcome });
    }
}

/// Adds the events of the holds to the other events of a run, which say when each client was paused.
pub fn add_events(holds: &[ReportedHold], ttl: Duration, events: &mut Vec<Event>) {
    let pauses = pauses(events);
    let with_validity = holds.iter().filter(|hold| hold.validity != Validity::Unreported);
    let with_validity: BTreeSet<_> = with_validity.map(|hold| &hold.name).collect();
    for (id, hold) in (0..).zip(holds) {
        hold.add_events(id, hold.covered_until(&pauses, ttl, with_validity.contains(&hold.name)), events);
    }
}

struct Pause {
    client: usize,
    from: u64,
    to: u64,
}

fn pauses(events: &[Event]) -> Vec<Pause> {
    let (mut injected, mut starved) = (BTreeMap::new(), Vec::new());
    for event in events {
        match event {
            Event::Run { at, what: RunEvent::Fault { id, kind, target: Target::Client(client), .. } }
                if kind == FaultKind::ClientPause.name() =>
            {
                injected.insert(id, Pause { client: *client, from: *at, to: u64::MAX });
            }
            Event::Run { at, what: RunEvent::Healed { id } } => {
                injected.entry(id).and_modify(|pause| pause.to = *at);
            }
            Event::Client { at, client, what: ClientEvent::Starved { from } } => {
                starved.push(Pause { client: *client, from: *from, to: *at });
            }
            _ => {}
        }
    }
    injected.into_values().chain(starved).collect()
}

pub(super) fn nanos(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}
