//! Turns reported holds into events. Only the part of a hold that its lock covered for certain is
//! evaluated.

use std::collections::BTreeSet;
use std::time::Duration;

use super::excuses::{Pause, Work, excuses, pauses, time_to_stop};
use super::heartbeats::Heartbeats;
use crate::history::{ClientEvent, Event, HoldId, nanos};

/// A hold from `enter` to its last line. Times are on the clock of the history.
#[derive(Debug, Clone)]
pub struct ReportedHold {
    client: usize,
    pub(super) name: String,
    token: Option<u64>,
    pub(super) is_shared: bool,
    entered: u64,
    pub(super) last_line: u64,
    heartbeats: Heartbeats,
    /// The time of the first `valid 0`.
    loss_reported: Option<u64>,
    has_left: bool,
    validity: Validity,
    /// The start and end of a delay by the tool. The delay may have pushed the rest of the work
    /// beyond the validity.
    delay: Option<(u64, u64)>,
    foreign_renewal: Option<u64>,
    /// The time at which renewals had raised the TTL of the key too far, and that TTL.
    grown_ttl: Option<(u64, Duration)>,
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
            is_shared: false,
            entered: at,
            last_line: at,
            heartbeats: Heartbeats::new(),
            loss_reported: None,
            has_left: false,
            validity: Validity::Unreported,
            delay: None,
            foreign_renewal: None,
            grown_ttl: None,
        }
    }

    /// Marks the hold as that of a reader, or as exclusive.
    #[must_use]
    pub const fn shared(mut self, is_shared: bool) -> Self {
        self.is_shared = is_shared;
        self
    }

    /// Records `valid`. The program has read `remaining` between the reply at `last_ok` and `at`.
    pub fn valid(&mut self, at: u64, last_ok: u64, remaining: Duration) {
        self.alive(at);
        if remaining.is_zero() {
            self.loss_reported.get_or_insert(at);
        }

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
        let is_same_delay = self.delay.is_some_and(|(_, end)| end == until);
        if !is_same_delay {
            self.delay = Some((self.last_line, until));
        }
        self.last_line = at;
    }

    pub(super) const fn has_duration(&self) -> bool {
        self.last_line > self.entered
    }

    pub(super) fn is_delayed(&self, at: u64) -> bool {
        self.delay.is_some_and(|(_, until)| at < until)
    }

    /// Records that the holder extended or overwrote the key of another client. Only the first time
    /// counts.
    pub fn renewed_foreign_key(&mut self, at: u64) {
        self.foreign_renewal.get_or_insert(at);
    }

    /// Records that the TTL of the key keeps rising. Only the first time counts.
    pub fn ttl_grew(&mut self, at: u64, ttl: Duration) {
        self.grown_ttl.get_or_insert((at, ttl));
    }

    pub fn alive(&mut self, at: u64) {
        self.last_line = at;
        self.heartbeats.record(at);
    }

    pub const fn leave(&mut self, at: u64) {
        self.last_line = at;
        self.has_left = true;
    }

    /// The time up to which a busy machine is no excuse, because the work then had its whole time
    /// to stop.
    fn kept_reporting_until(&self, ttl: Duration) -> Option<u64> {
        let until = self.heartbeats.last_followed_by(time_to_stop(ttl))?;

        // The program already knew of its loss, so no later wait can have hidden it.
        if self.loss_reported.is_some_and(|loss| loss <= until) {
            return Some(self.last_line);
        }

        Some(until)
    }

    /// The pauses of the client, without the waits for a CPU that the reports of this hold refute.
    fn own_pauses(&self, pauses: &[Pause], ttl: Duration) -> Vec<Pause> {
        let reporting_until = self.kept_reporting_until(ttl).unwrap_or(0);
        let mut own = Vec::new();

        for &pause in pauses.iter().filter(|pause| pause.client == self.client) {
            if pause.is_injected {
                own.push(pause);
            } else if pause.to > reporting_until {
                own.push(Pause { from: pause.from.max(reporting_until), ..pause });
            }
        }

        own
    }

    /// The end of the lock's cover. `None` if not even `enter` is certain to be covered.
    fn covered_until(&self, pauses: &[Pause], ttl: Duration, expects_valid: bool) -> Option<u64> {
        match self.validity {
            Validity::Promised { until, .. } | Validity::Ended(until) => Some(until),
            Validity::Never => None,
            Validity::Unreported if expects_valid && !self.has_left => None,
            Validity::Unreported => {
                let until = self.excuses(pauses, ttl).map(|(from, _)| from).fold(self.last_line, u64::min);
                (until >= self.entered).then_some(until)
            }
        }
    }

    /// The intervals in which a hold may have lost its lock and not have noticed yet.
    fn excuses(&self, pauses: &[Pause], ttl: Duration) -> impl Iterator<Item = (u64, u64)> {
        // The tool ends its delay before the lock can expire.
        let survived_until = self.delay.map_or(self.entered, |(_, until)| until);
        let work = Work { from: self.entered, to: self.last_line, delay: self.delay, survived_until };

        excuses(&work, pauses.iter().map(|pause| (pause.from, pause.to)), ttl).into_iter()
    }

    /// The end of the time to stop after `valid 0`. A later pause only interrupts that time.
    fn stop_deadline(&self, loss_reported: u64, pauses: &[Pause], ttl: Duration) -> u64 {
        let own = pauses.iter().map(|pause| (pause.from, pause.to));
        let mut later: Vec<_> = own.chain(self.delay).filter(|&(_, to)| to > loss_reported).collect();
        later.sort_unstable();

        let mut deadline = loss_reported.saturating_add(nanos(time_to_stop(ttl)));
        for (from, to) in later {
            if from <= deadline {
                deadline = deadline.saturating_add(to.saturating_sub(from));
            }
        }
        deadline
    }

    /// The intervals of late work that lie outside all excuses.
    fn after_excuses(&self, pauses: &[Pause], ttl: Duration) -> Vec<(u64, u64)> {
        let expired = match self.validity {
            Validity::Unreported => None,
            Validity::Promised { until, .. } if until >= self.last_line => return Vec::new(),
            Validity::Promised { until, .. } | Validity::Ended(until) => Some(until),
            Validity::Never => Some(self.entered),
        };

        let after_expiry = expired.map(|at| (at, at.saturating_add(nanos(time_to_stop(ttl)))));
        let after_loss = self.loss_reported.map(|at| (at, self.stop_deadline(at, pauses, ttl)));
        let known_until = self.loss_reported.unwrap_or(self.last_line);
        let after_pauses = self.excuses(pauses, ttl).filter(|&(from, _)| from < known_until);
        let mut excuses: Vec<_> = after_pauses.chain(after_expiry).chain(after_loss).collect();
        excuses.sort_unstable();

        let next_starts = excuses.iter().skip(1).map(|&(from, _)| from).chain([self.last_line]);
        // The time within the validity is covered, and needs no excuse.
        let mut excused_until = expired.unwrap_or(0);
        let mut gaps = Vec::new();
        for (&(_, to), next) in excuses.iter().zip(next_starts) {
            excused_until = excused_until.max(to);
            if excused_until < next {
                gaps.push((excused_until, next));
            }
        }

        gaps
    }

    /// A renewal tells a correct client of its loss. So nothing excuses the work after that of
    /// another's key.
    fn unexcused(&self, pauses: &[Pause], ttl: Duration, covered_until: Option<u64>) -> Vec<(u64, u64)> {
        let mut intervals = self.after_excuses(pauses, ttl);
        if self.validity == Validity::Unreported
            && let Some(renewed) = self.foreign_renewal
        {
            let start = renewed.max(covered_until.unwrap_or(0));
            intervals.iter_mut().for_each(|(_, to)| *to = start.min(*to));
            intervals.push((start, self.last_line));
            intervals.retain(|(from, to)| from < to);
        }
        intervals
    }

    fn add_events(
        &self,
        hold: HoldId,
        ttl: Duration,
        covered_until: Option<u64>,
        unexcused: &[(u64, u64)],
        mut add: impl FnMut(u64, ClientEvent),
    ) {
        add(self.entered, ClientEvent::Wants { hold, name: self.name.clone(), shared: self.is_shared });
        if let Some((from, until)) = self.delay {
            add(until.min(self.last_line), ClientEvent::Delayed { hold, from });
        }
        if let Some(at) = self.foreign_renewal {
            add(at.min(self.last_line), ClientEvent::ForeignRenewal { hold });
        }
        if let Some((at, ttl)) = self.grown_ttl {
            add(at.min(self.last_line), ClientEvent::TtlGrew { hold, ttl: nanos(ttl) });
        }
        if let Some(at) = self.kept_reporting_until(ttl) {
            add(at, ClientEvent::KeptReporting { hold });
        }

        for &(from, to) in unexcused {
            add(
                to,
                ClientEvent::StillHolds { hold, from, is_expired: self.validity != Validity::Unreported },
            );
        }

        let Some(valid_until) = covered_until else {
            add(self.last_line, ClientEvent::LateWork { hold, from: self.entered });
            let why = "the lock may have expired before `enter`".to_owned();
            add(self.last_line, ClientEvent::GaveUp { hold, why });
            return;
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

/// Adds the events of the holds to the other events of a run, which say when each client was
/// paused.
pub fn add_events(holds: &[ReportedHold], ttl: Duration, events: &mut Vec<Event>) {
    let pauses = pauses(events, ttl);
    let with_validity = holds.iter().filter(|hold| hold.validity != Validity::Unreported);
    let with_validity: BTreeSet<_> = with_validity.map(|hold| &hold.name).collect();

    for (id, hold) in (0..).zip(holds) {
        let pauses = hold.own_pauses(&pauses, ttl);
        let covered_until = hold.covered_until(&pauses, ttl, with_validity.contains(&hold.name));
        let unexcused = hold.unexcused(&pauses, ttl, covered_until);
        hold.add_events(id, ttl, covered_until, &unexcused, |at, what| {
            events.push(Event::Client { at, client: hold.client, what });
        });
    }
}
