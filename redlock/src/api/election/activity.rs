//! Counts the campaigns of a candidate, and records why they have ended.

use std::any::Any;
use std::fmt;
use std::sync::Mutex;

use crate::env::{MutexGuard, lock};

/// Why a candidate has stopped campaigning.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Interruption {
    /// A panic, with its message if that is known.
    Panicked(Option<String>),
    /// The future of the loop was dropped.
    Cancelled,
    /// The work has returned `Break`.
    Finished,
}

impl Interruption {
    pub(super) fn of_panic(payload: &(dyn Any + Send)) -> Self {
        // The payload is a `&str` if the message is a literal, and a `String` if it was formatted.
        let message = match payload.downcast_ref::<&str>() {
            Some(&text) => Some(text.to_owned()),
            None => payload.downcast_ref::<String>().cloned(),
        };

        Self::Panicked(message)
    }
}

impl fmt::Display for Interruption {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Panicked(Some(message)) => write!(f, "the leader's work panicked: {message}"),
            Self::Panicked(None) => f.write_str("the leader's work panicked"),
            Self::Cancelled => f.write_str(
                "the future of `run` or `keep_running` was dropped; run the election again, \
                 or call `retire` to leave it",
            ),
            Self::Finished => f.write_str(
                "this candidate stopped campaigning, because `run` ended with `Break`; use `keep_running` \
                 for work that can fail, or call `retire` to leave the election",
            ),
        }
    }
}

#[derive(Debug)]
enum State {
    /// No campaign is running. Contains the interruption that ended the last one, if any.
    Idle(Option<Interruption>),
    /// The number of running campaigns; at least one.
    Campaigning(usize),
}

#[derive(Debug)]
pub(super) struct Activity(Mutex<State>);

impl Activity {
    pub(super) fn new() -> Self {
        Self(Mutex::new(State::Idle(None)))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.0)
    }

    /// Counts a campaign as running until the returned guard is dropped, and clears any earlier
    /// interruption.
    pub(super) fn begin(&self, on_drop: Option<Interruption>) -> Campaigning<'_> {
        let mut state = self.state();
        *state = match *state {
            State::Idle(_) => State::Campaigning(1),
            State::Campaigning(count) => State::Campaigning(count + 1),
        };
        Campaigning { activity: self, outcome: on_drop }
    }

    /// Remembers an interruption, unless the candidate still campaigns.
    pub(super) fn interrupt(&self, interruption: Interruption) {
        if let State::Idle(latest) = &mut *self.state() {
            *latest = Some(interruption);
        }
    }

    pub(super) fn interruption(&self) -> Option<Interruption> {
        match &*self.state() {
            State::Idle(latest) => latest.clone(),
            State::Campaigning(_) => None,
        }
    }
}

/// A running campaign, or loop of campaigns.
pub(super) struct Campaigning<'a> {
    activity: &'a Activity,
    outcome: Option<Interruption>,
}

impl Campaigning<'_> {
    pub(super) fn end(mut self, outcome: Option<Interruption>) {
        self.outcome = outcome;
    }
}

impl Drop for Campaigning<'_> {
    fn drop(&mut self) {
        let mut state = self.activity.state();
        *state = match *state {
            State::Campaigning(count @ 2..) => State::Campaigning(count - 1),
            _ => State::Idle(self.outcome.take()),
        };
    }
}
