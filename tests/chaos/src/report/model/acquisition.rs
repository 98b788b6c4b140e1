//! One acquisition, from the request to the release.

use crate::history::{ClientEvent, HoldId, Write};

/// One acquisition. All times are of the history's clock.
#[derive(Debug)]
pub(in crate::report) struct Acquisition<'a> {
    pub(in crate::report) client: usize,
    pub(in crate::report) hold: HoldId,
    /// The index of the name in the timeline. `None` if the history lacks it.
    pub(in crate::report) name: Option<usize>,
    pub(in crate::report) wants: Option<u64>,
    pub(in crate::report) acquired: Option<u64>,
    pub(in crate::report) shared: bool,
    pub(in crate::report) token: Option<u64>,
    /// The last time at which the lock was certainly held.
    pub(in crate::report) certain_to: u64,
    /// The last validity that the library reported.
    pub(in crate::report) valid_until: u64,
    pub(in crate::report) outcome: Outcome<'a>,
    pub(in crate::report) begin: u64,
    /// The time of the last event, or the end of the process.
    pub(in crate::report) end: u64,
    /// The number of writes that were refused for its token.
    pub(in crate::report) refused: usize,
    pub(in crate::report) late_work: Option<(u64, u64)>,
    /// The time in which the tool withheld an `ok`.
    pub(in crate::report) delay: Option<(u64, u64)>,
    /// The start of the late work that no pause excuses.
    pub(in crate::report) unexcused_from: Option<u64>,
    releases: Option<u64>,
    died: Option<u64>,
}

/// The outcome of an acquisition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::report) enum Outcome<'a> {
    Open,
    GaveUp(&'a str),
    Lost(u64, &'a str),
    /// Released, with the result of the release.
    Released(&'a str),
}

impl<'a> Acquisition<'a> {
    pub(super) const fn new(client: usize, hold: HoldId, at: u64) -> Self {
        Self {
            client,
            hold,
            name: None,
            wants: None,
            acquired: None,
            shared: false,
            token: None,
            certain_to: at,
            valid_until: at,
            outcome: Outcome::Open,
            begin: at,
            end: at,
            refused: 0,
            late_work: None,
            delay: None,
            unexcused_from: None,
            releases: None,
            died: None,
        }
    }

    pub(super) fn apply(&mut self, at: u64, what: &'a ClientEvent) {
        self.end = self.end.max(at);
        match what {
            ClientEvent::GaveUp { why, .. } => self.outcome = Outcome::GaveUp(why),
            ClientEvent::Acquired { token, valid_until, .. } => {
                (self.acquired, self.token) = (Some(at), *token);
                (self.certain_to, self.valid_until) = (at, *valid_until);
            }
            ClientEvent::Holds { valid_until, .. } => {
                self.acquired.get_or_insert(at);
                (self.certain_to, self.valid_until) = (at, *valid_until);
            }
            ClientEvent::Lost { why, valid_until, .. } => {
                self.outcome = Outcome::Lost(at, why);
                self.valid_until = *valid_until;
            }
            ClientEvent::LateWork { from, .. } => self.late_work = Some((*from, at)),
            ClientEvent::Delayed { from, .. } => self.delay = Some((*from, at)),
            ClientEvent::StillHolds { from, .. } => self.unexcused_from = self.unexcused_from.or(Some(*from)),
            ClientEvent::Releases { .. } => self.releases = Some(at),
            // A lost lock is released too, and still counts as lost.
            ClientEvent::Released { outcome, .. } if !matches!(self.outcome, Outcome::Lost(..)) => {
                self.outcome = Outcome::Released(outcome);
            }
            ClientEvent::Added { fenced: Write::Refused, .. } => self.refused += 1,
            _ => {}
        }
    }

    pub(super) fn process_ends(&mut self, at: u64) {
        if self.is_open() {
            self.died = Some(at);
            self.end = self.end.max(at);
        }
    }

    pub(super) fn run_ends(&mut self, at: u64) {
        if self.is_open() && self.died.is_none() {
            self.end = self.end.max(at);
        }
    }

    fn is_open(&self) -> bool {
        self.outcome == Outcome::Open && self.releases.is_none()
    }

    /// Whether the process ended during the acquisition.
    pub(in crate::report) const fn died(&self) -> bool {
        self.died.is_some()
    }

    pub(in crate::report) fn wait(&self) -> Option<(u64, u64)> {
        Some((self.wants?, self.acquired.unwrap_or(self.end)))
    }

    /// The interval in which the lock was certainly held.
    pub(in crate::report) fn certain(&self) -> Option<(u64, u64)> {
        Some((self.acquired?, self.certain_to))
    }

    /// The remaining validity, up to the release or the loss. It outlasts a dead process, because the lock does too.
    pub(in crate::report) fn promised(&self) -> Option<(u64, u64)> {
        self.acquired?;
        let lost = if let Outcome::Lost(at, _) = self.outcome { Some(at) } else { None };
        let to = [self.releases, lost].into_iter().flatten().fold(self.valid_until, u64::min);
        (to > self.certain_to).then_some((self.certain_to, to))
    }

    /// The end of its last shape.
    pub(in crate::report) fn drawn_to(&self) -> u64 {
        self.promised().map_or(self.end, |(_, to)| to.max(self.end))
    }
}
