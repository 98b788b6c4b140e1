//! One acquisition, from the request to the release.

use crate::history::{ClientEvent, HoldId, Write};

/// One acquisition. All times are of the history's clock.
#[derive(Debug)]
pub(in crate::report) struct Acquisition<'a> {
    /// Its index in the timeline, by which links refer to its shape.
    pub(in crate::report) index: usize,
    pub(in crate::report) client: usize,
    pub(in crate::report) hold: HoldId,
    /// The index of the name in the timeline. `None` if the history lacks it.
    pub(in crate::report) name: Option<usize>,
    pub(in crate::report) wanted_at: Option<u64>,
    pub(in crate::report) acquired_at: Option<u64>,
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
    /// The start of the release.
    released_at: Option<u64>,
    /// Whether the process ended during the acquisition.
    pub(in crate::report) has_died: bool,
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
    pub(super) const fn new(index: usize, client: usize, hold: HoldId, at: u64) -> Self {
        Self {
            index,
            client,
            hold,
            name: None,
            wanted_at: None,
            acquired_at: None,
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
            released_at: None,
            has_died: false,
        }
    }

    pub(super) fn apply(&mut self, at: u64, event: &'a ClientEvent) {
        self.end = self.end.max(at);

        match event {
            ClientEvent::GaveUp { why, .. } => self.outcome = Outcome::GaveUp(why),
            ClientEvent::Acquired { token, valid_until, .. } => {
                self.acquired_at = Some(at);
                self.token = *token;
                self.certain_to = at;
                self.valid_until = *valid_until;
            }
            ClientEvent::Holds { valid_until, .. } => {
                self.acquired_at.get_or_insert(at);
                self.certain_to = at;
                self.valid_until = *valid_until;
            }
            ClientEvent::Lost { why, valid_until, .. } => {
                self.outcome = Outcome::Lost(at, why);
                self.valid_until = *valid_until;
            }
            ClientEvent::LateWork { from, .. } => self.late_work = Some((*from, at)),
            ClientEvent::Delayed { from, .. } => self.delay = Some((*from, at)),
            ClientEvent::StillHolds { from, .. } => self.unexcused_from = self.unexcused_from.or(Some(*from)),
            ClientEvent::Releases { .. } => self.released_at = Some(at),
            // A lost lock is released too, and still counts as lost.
            ClientEvent::Released { outcome, .. } if !self.is_lost() => {
                self.outcome = Outcome::Released(outcome);
            }
            ClientEvent::Added { fenced: Write::Refused, .. } => self.refused += 1,
            _ => {}
        }
    }

    pub(super) fn process_ends(&mut self, at: u64) {
        if self.is_open() {
            self.has_died = true;
            self.end = self.end.max(at);
        }
    }

    pub(super) fn run_ends(&mut self, at: u64) {
        if self.is_open() && !self.has_died {
            self.end = self.end.max(at);
        }
    }

    fn is_open(&self) -> bool {
        self.outcome == Outcome::Open && self.released_at.is_none()
    }

    pub(in crate::report) const fn is_lost(&self) -> bool {
        matches!(self.outcome, Outcome::Lost(..))
    }

    pub(in crate::report) const fn has_failed(&self) -> bool {
        matches!(self.outcome, Outcome::GaveUp(_))
    }

    pub(in crate::report) fn wait(&self) -> Option<(u64, u64)> {
        Some((self.wanted_at?, self.acquired_at.unwrap_or(self.end)))
    }

    /// The interval in which the lock was certainly held.
    pub(in crate::report) fn certain(&self) -> Option<(u64, u64)> {
        Some((self.acquired_at?, self.certain_to))
    }

    /// The remaining validity, up to the release or the loss. It outlasts a dead process, because
    /// the lock does too.
    pub(in crate::report) fn promised(&self) -> Option<(u64, u64)> {
        let (_, from) = self.certain()?;

        let mut to = self.valid_until;
        if let Some(released_at) = self.released_at {
            to = to.min(released_at);
        }
        if let Outcome::Lost(lost_at, _) = self.outcome {
            to = to.min(lost_at);
        }

        if to <= from {
            return None;
        }

        Some((from, to))
    }

    /// The end of its last shape.
    pub(in crate::report) fn drawn_to(&self) -> u64 {
        self.promised().map_or(self.end, |(_, to)| to.max(self.end))
    }
}
