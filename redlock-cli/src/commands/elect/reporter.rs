//! Keeps the health file up to date.

use std::path::PathBuf;
use std::time::Duration;

use redlock::{Election, Health, Instant};
use tokio::sync::watch;
use tokio::time::timeout;

use crate::exit::CliError;
use crate::file_thread::FileThread;
use crate::health::{MAX_VALIDITY, Report, State};

/// How long a resignation or an exit waits for the disk.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// The part of a report that does not come from the election.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Status {
    state: State,
    used_priority: Option<u64>,
}

/// Reports the state of the command, combined with the health of the election.
pub(super) struct Reporter {
    wanted: watch::Sender<Status>,
    written: watch::Receiver<Status>,
}

impl Reporter {
    /// A reporter without a file.
    pub(super) fn silent() -> Self {
        let status = Status { state: State::Standby, used_priority: None };
        Self { wanted: watch::Sender::new(status.clone()), written: watch::channel(status).1 }
    }

    /// Writes the file now, after every change, and at least once in `interval`. A runtime that hangs writes nothing.
    pub(super) fn start(
        file: PathBuf,
        election: Election,
        interval: Duration,
        used_priority: Option<u64>,
    ) -> Result<Self, CliError> {
        let thread = FileThread::start("--health-file")?;
        let status = Status { state: State::Standby, used_priority };
        report(&status, &election).write(&file).map_err(|error| {
            CliError::Misconfigured(format!("--health-file: {}: {error}", file.display()))
        })?;
        let (wanted, mut changes) = watch::channel(status.clone());
        let (confirm, written) = watch::channel(status);
        tokio::spawn(async move {
            while !matches!(timeout(interval, changes.changed()).await, Ok(Err(_))) {
                let status = changes.borrow_and_update().clone();
                let (file, report) = (file.clone(), report(&status, &election));
                // An error needs no report: the next write may succeed, and otherwise the probe finds an expired state.
                let _ = thread.run(move || report.write(&file)).await;
                confirm.send_replace(status);
            }
        });
        Ok(Self { wanted, written })
    }

    pub(super) fn set(&self, state: State) {
        self.wanted.send_modify(|status| status.state = state);
    }

    pub(super) fn has_used_priority(&self) -> bool {
        self.wanted.borrow().used_priority.is_some()
    }

    pub(super) fn set_used_priority(&self, priority: Option<u64>) {
        self.wanted.send_modify(|status| status.used_priority = priority);
    }

    /// Sets the state, but keeps the report of a failed check.
    pub(super) fn set_unless_stalled(&self, state: State) {
        if !self.is_stalled() {
            self.set(state);
        }
    }

    pub(super) fn is_stalled(&self) -> bool {
        matches!(self.wanted.borrow().state, State::Stalled(_))
    }

    /// Reports a leader until the result is dropped, and then one that is stopping.
    pub(super) fn leading(&self) -> Leading<'_> {
        self.set(State::Starting);
        Leading(self)
    }

    /// Waits until the file has the latest state.
    pub(super) async fn flush(&self) {
        let (wanted, mut written) = (self.wanted.borrow().clone(), self.written.clone());
        let _ = timeout(FLUSH_TIMEOUT, written.wait_for(|state| *state == wanted)).await;
    }
}

pub(super) struct Leading<'a>(&'a Reporter);

impl Drop for Leading<'_> {
    fn drop(&mut self) {
        self.0.set_unless_stalled(State::Stopping);
    }
}

fn report(Status { state, used_priority }: &Status, election: &Election) -> Report {
    // The clock is read first, so that the report ends no later than the leadership.
    let now = Instant::now();
    let (state, valid_for) = match (state, election.health()) {
        (State::Starting | State::Leading, Health::Leading { remaining }) => {
            (state.clone(), remaining.min(MAX_VALIDITY))
        }
        (State::Stalled(_) | State::Ended, _) | (_, Health::Leading { .. }) => (state.clone(), MAX_VALIDITY),
        (_, Health::Standby) => (State::Standby, MAX_VALIDITY),
        (_, Health::Overdue { .. }) => (State::Overdue, MAX_VALIDITY),
        (_, Health::CannotWin) => (State::Refused, MAX_VALIDITY),
        _ => (State::Wedged, MAX_VALIDITY),
    };
    Report { until: now.saturating_add(valid_for), state, used_priority: *used_priority }
}
