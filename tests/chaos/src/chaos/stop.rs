//! A signal ends the faults early. The run still repairs them, and writes its report.

use std::io::{self, Write as _};
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};
use std::{fs, thread};

use tokio::runtime;
use tokio::signal::unix::{Signal, SignalKind, signal};

#[derive(Clone, Copy)]
pub(super) struct Interruption {
    pub(super) after: Duration,
    /// Whether a user has asked for the result so far. Other signals come from a timeout or a
    /// cancelled job.
    pub(super) is_ctrl_c: bool,
}

/// Returns a cell for the first SIGINT, SIGTERM or SIGHUP.
///
/// The second signal removes the temporary `folder` and ends the process.
pub(super) fn on_signals(folder: PathBuf) -> io::Result<Arc<OnceLock<Interruption>>> {
    let started = Instant::now();
    let interruption = Arc::new(OnceLock::new());
    let cell = Arc::clone(&interruption);

    let runtime = runtime::Builder::new_current_thread().enable_io().build()?;
    let entered = runtime.enter();
    let mut signals =
        [signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?, signal(SignalKind::hangup())?];
    drop(entered);

    thread::Builder::new().name("signals".to_owned()).spawn(move || {
        let is_ctrl_c = runtime.block_on(next_signal(&mut signals)) == 0;
        cell.get_or_init(|| Interruption { after: started.elapsed(), is_ctrl_c });
        // After SIGHUP the terminal is gone.
        let _ = writeln!(io::stderr(), "\nFinishing the run. Press Ctrl-C again to quit without a result.\n");

        runtime.block_on(next_signal(&mut signals));
        // `exit` runs no destructors.
        let _ = fs::remove_dir_all(&folder);
        std::process::exit(130);
    })?;

    Ok(interruption)
}

/// Returns the index of the signal that arrives next.
async fn next_signal(signals: &mut [Signal]) -> usize {
    let (_, index, _) =
        futures::future::select_all(signals.iter_mut().map(|signal| Box::pin(signal.recv()))).await;
    index
}
