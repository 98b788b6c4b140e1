//! Keeps the health file up to date.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use redlock::{Election, Health, Instant};
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use super::health::{Report, State, VALID_FOR};

/// How long a resignation or an exit waits for the disk.
const FLUSH_LIMIT: Duration = Duration::from_secs(1);

/// Reports the state of the command, combined with the health of the election.
pub(super) struct Reporter {
    wanted: watch::Sender<State>,
    written: watch::Receiver<State>,
}

impl Reporter {
    /// A reporter without a file.
    pub(super) fn silent() -> Self {
        Self { wanted: watch::Sender::new(State::Standby), written: watch::channel(State::Standby).1 }
    }

    /// Writes the file now, after every change, and at least once in `interval`. A runtime that hangs writes nothing.
    pub(super) fn start(file: PathBuf, election: Election, interval: Duration) -> io::Result<Self> {
        report(&State::Standby, &election).write(&file)?;
        let (wanted, mut changes) = watch::channel(State::Standby);
        let (confirm, written) = watch::channel(State::Standby);
        tokio::spawn(async move {
            while !matches!(timeout(interval, changes.changed()).await, Ok(Err(_))) {
                let state = changes.borrow_and_update().clone();
                let (file, report) = (file.clone(), report(&state, &election));
                // A disk that hangs must not block this runtime, which ends the command in time. An error needs no report: the
                // next write may succeed, and otherwise the probe finds an expired state.
                let _ = spawn_blocking(move || report.write(&file)).await;
                confirm.send_replace(state);
            }
        });
        Ok(Self { wanted, written })
    }

    pub(super) fn set(&self, state: State) {
        self.wanted.send_replace(state);
    }

    /// Sets the state, unless a failed check is reported: that says more.
    pub(super) fn set_unless_stalled(&self, state: State) {
        if !self.is_stalled() {
            self.set(state);
        }
    }

    pub(super) fn is_stalled(&self) -> bool {
        matches!(*self.wanted.borrow(), State::Stalled(_))
    }

    /// Reports a leader until the result is dropped, and then one that is stopping.
    pub(super) fn leading(&self) -> Leading<'_> {
        self.set(State::Leading);
        Leading(self)
    }

    /// Waits until the file has the latest state.
    pub(super) async fn flush(&self) {
        let (wanted, mut written) = (self.wanted.borrow().clone(), self.written.clone());
        let _ = timeout(FLUSH_LIMIT, written.wait_for(|state| *state == wanted)).await;
    }
}

pub(super) struct Leading<'a>(&'a Reporter);

impl Drop for Leading<'_> {
    fn drop(&mut self) {
        self.0.set_unless_stalled(State::Stopping);
    }
}

fn report(state: &State, election: &Election) -> Report {
    // The clock is read first, so that the report ends no later than the leadership.
    let now = Instant::now();
    let (state, valid_for) = match (state, election.health()) {
        (State::Leading, Health::Leading { remaining }) => (State::Leading, remaining.min(VALID_FOR)),
        (State::Stalled(_) | State::Ended, _) | (_, Health::Leading { .. }) => (state.clone(), VALID_FOR),
        (_, Health::Standby) => (State::Standby, VALID_FOR),
        (_, Health::Overdue { .. }) => (State::Overdue, VALID_FOR),
        (_, Health::CannotWin) => (State::Refused, VALID_FOR),
        _ => (State::Wedged, VALID_FOR),
    };
    Report { until: now.saturating_add(valid_for), state }
}
