//! A signal ends the faults early. The run still repairs them, and writes its report.

use std::io::{self, Write as _};
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};
use std::{fs, thread};

use tokio::runtime;
use tokio::signal::unix::{SignalKind, signal};

/// Returns a cell for the time until the first SIGINT, SIGTERM or SIGHUP.
///
/// The second signal removes the temporary `folder` and ends the process.
pub(super) fn on_signals(folder: PathBuf) -> io::Result<Arc<OnceLock<Duration>>> {
    let started = Instant::now();
    let stop = Arc::new(OnceLock::new());
    let stopped = Arc::clone(&stop);
    let runtime = runtime::Builder::new_current_thread().enable_io().build()?;
    let entered = runtime.enter();
    let mut signals = [SignalKind::interrupt(), SignalKind::terminate(), SignalKind::hangup()]
        .map(signal)
        .into_iter()
        .collect::<io::Result<Vec<_>>>()?;
    drop(entered);
    thread::Builder::new().name("signals".to_owned()).spawn(move || {
        runtime.block_on(async {
            for count in 0.. {
                futures::future::select_all(signals.iter_mut().map(|signal| Box::pin(signal.recv()))).await;
                if count > 0 {
                    // `exit` runs no destructors.
                    let _ = fs::remove_dir_all(&folder);
                    std::process::exit(130);
                }
                stopped.get_or_init(|| started.elapsed());
                // After SIGHUP the terminal is gone.
                let _ = writeln!(
                    io::stderr(),
                    "\nFinishing the run. Press Ctrl-C again to quit without a result.\n"
                );
            }
        });
    })?;
    Ok(stop)
}
