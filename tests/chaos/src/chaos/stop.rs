//! A signal ends the faults early. The run still repairs them, and writes its report.

use std::io::{self, Write as _};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use tokio::runtime;
use tokio::signal::unix::{SignalKind, signal};

/// Becomes true with the first SIGINT, SIGTERM or SIGHUP; the second one ends the process as usual.
pub(super) fn on_signals() -> io::Result<Arc<AtomicBool>> {
    let stop = Arc::new(AtomicBool::new(false));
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
                    std::process::exit(130);
                }
                // After SIGHUP the terminal is gone.
                let _ = writeln!(
                    io::stderr(),
                    "\nFinishing the run. Press Ctrl-C again to quit without a result.\n"
                );
                stopped.store(true, Ordering::SeqCst);
            }
        });
    })?;
    Ok(stop)
}
