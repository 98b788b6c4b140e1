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
    /// The latest status.
    wanted: watch::Sender<Status>,
    /// The status of the latest attempt to write the file.
    written: watch::Receiver<Status>,
}

impl Reporter {
    /// A reporter without a file.
    pub(super) fn silent(used_priority: Option<u64>) -> Self {
        let status = Status { state: State::Standby, used_priority };
        Self { wanted: watch::Sender::new(status.clone()), written: watch::channel(status).1 }
    }

    /// Writes the file now, after every change, and at least once in `interval`. A runtime that
    /// hangs writes nothing.
    pub(super) fn start(
        file: PathBuf,
        election: Election,
        interval: Duration,
        used_priority: Option<u64>,
    ) -> Result<Self, CliError> {
        let thread = FileThread::start("--health-file")?;

        // The first write shows a wrong path at the start.
        let status = Status { state: State::Standby, used_priority };
        report(&status, &election).write(&file).map_err(|error| {
            CliError::Misconfigured(format!("--health-file: {}: {error}", file.display()))
        })?;

        let (wanted, mut changes) = watch::channel(status.clone());
        let (confirm, written) = watch::channel(status);
        tokio::spawn(async move {
            loop {
                if let Ok(Err(_)) = timeout(interval, changes.changed()).await {
                    // The reporter was dropped.
                    return;
                }

                let status = changes.borrow_and_update().clone();
                let file = file.clone();
                let report = report(&status, &election);

                // An error needs no report: the next write may succeed, and otherwise the probe
                // finds an expired state.
                let _ = thread.run(move || report.write(&file)).await;
                confirm.send_replace(status);
            }
        });
        Ok(Self { wanted, written })
    }

    pub(super) fn set(&self, state: State) {
        self.wanted.send_modify(|status| status.state = state);
    }

    /// Sets the state, and returns the previous one.
    pub(super) fn replace(&self, state: State) -> State {
        let previous = self.wanted.borrow().state.clone();
        self.set(state);
        previous
    }

    pub(super) fn used_priority(&self) -> Option<u64> {
        self.wanted.borrow().used_priority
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
        let wanted = self.wanted.borrow().clone();
        let mut written = self.written.clone();
        let _ = timeout(FLUSH_TIMEOUT, written.wait_for(|state| *state == wanted)).await;
    }
}

/// Reports a leader that is stopping when it is dropped.
pub(super) struct Leading<'a>(&'a Reporter);

impl Drop for Leading<'_> {
    fn drop(&mut self) {
        self.0.set_unless_stalled(State::Stopping);
    }
}

fn report(status: &Status, election: &Election) -> Report {
    // The clock is read first, so that the report ends no later than the leadership.
    let now = Instant::now();
    let health = election.health();

    let mut validity = MAX_VALIDITY;
    if let Health::Leading { remaining } = health
        && matches!(status.state, State::Starting | State::Leading)
    {
        validity = validity.min(remaining);
    }

    Report {
        until: now.saturating_add(validity),
        state: reported_state(&status.state, &health),
        used_priority: status.used_priority,
    }
}

/// The state of the command counts while the election leads. A failed check and the end always
/// count.
fn reported_state(state: &State, health: &Health) -> State {
    if matches!(state, State::Stalled(_) | State::Ended) {
        return state.clone();
    }

    match health {
        Health::Leading { .. } => state.clone(),
        Health::Standby => State::Standby,
        Health::Overdue { .. } => State::Overdue,
        Health::CannotWin => State::Refused,
        _ => State::Wedged,
    }
}
