//! A thread for writes to one file. A disk that hangs must not block the runtime, which ends the
//! command in time.
//!
//! The thread starts before the lock is taken. tokio's `spawn_blocking` would panic whenever no
//! thread can start.

use std::sync::mpsc;
use std::thread;

use tokio::sync::oneshot;

use crate::exit::CliError;
use crate::signal_mask::without_signals;

/// The thread ends with the last clone.
#[derive(Clone)]
pub(crate) struct FileThread(mpsc::Sender<Box<dyn FnOnce() + Send>>);

impl FileThread {
    /// Starts the thread for the file of this option.
    pub(crate) fn start(option: &str) -> Result<Self, CliError> {
        let (sender, jobs) = mpsc::channel::<Box<dyn FnOnce() + Send>>();
        let serve = move || jobs.into_iter().for_each(|job| job());
        match without_signals(|| thread::Builder::new().name("file".into()).spawn(serve)) {
            Ok(_) => Ok(Self(sender)),
            Err(error) => Err(CliError::Internal(format!(
                "{option}: cannot start a thread: {error}; try again, or raise the limit (ulimit -u)"
            ))),
        }
    }

    /// Runs `work` after all earlier work.
    pub(crate) fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> oneshot::Receiver<T> {
        let (sender, result) = oneshot::channel();
        // The receiver reports a failure.
        let _ = self.0.send(Box::new(move || drop(sender.send(work()))));
        result
    }
}
