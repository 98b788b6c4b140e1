//! Metrics and logs of commands that run under a lock.

pub(crate) mod log;
#[cfg(feature = "metrics")]
mod metrics_file;

use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use redlock::LockName;
use tokio::time::{sleep, timeout};

use crate::exit::{self, CliError};
use crate::file_thread::FileThread;
use crate::typed::Lenient;
#[cfg(feature = "metrics")]
use metrics_file::MetricsFile;

/// Shorter than the interval at which node_exporter's files are usually collected.
const WRITE_INTERVAL: Duration = Duration::from_secs(5);
/// How long the first and the last write may delay the start and the exit.
const WRITE_TIMEOUT: Duration = Duration::from_secs(3);

/// The options that `redlock run` and `redlock elect` share.
#[derive(Debug, clap::Args)]
pub(crate) struct TelemetryArgs {
    /// Write metrics to this file, for node_exporter's textfile collector (*.prom)
    ///
    /// Counters continue from run to run. Each name needs its own file, and its metrics have the label lock="NAME". The alerts in examples/deploy
    /// use these metrics.
    #[arg(long, value_name = "FILE")]
    metrics_file: Option<PathBuf>,
    /// Write a log to stderr, as text or JSON lines; with --verbose it includes failed attempts
    #[arg(long, value_name = "FORMAT", value_parser = Lenient(clap::value_parser!(log::Format)))]
    log: Option<log::Format>,
}

impl TelemetryArgs {
    pub(crate) fn start_log(&self, verbose: bool) {
        log::start_writer();
        if let Some(format) = self.log {
            log::start(format, verbose);
        }
    }

    /// Runs `work` with its log and metrics. The work must build its locks itself: they register their metrics then.
    pub(crate) async fn observe(
        &self,
        name: &LockName,
        verbose: bool,
        work: impl Future<Output = Result<ExitCode, CliError>>,
    ) -> Result<ExitCode, CliError> {
        self.start_log(verbose);
        let metrics = self.start_metrics(name).await?;
        let result = work.await;
        if let Some((file, thread)) = metrics {
            let written = thread.run(move || write(&file, MetricsFile::write_last));
            let _ = timeout(WRITE_TIMEOUT, written).await;
        }
        result
    }

    /// Writes the metrics now, and regularly from a task of this runtime.
    async fn start_metrics(
        &self,
        name: &LockName,
    ) -> Result<Option<(Arc<Mutex<MetricsFile>>, FileThread)>, CliError> {
        let Some(path) = &self.metrics_file else { return Ok(None) };
        let refused = |why| CliError::Misconfigured(format!("--metrics-file: {}: {why}", path.display()));
        let file = Arc::new(Mutex::new(MetricsFile::create(path, name).map_err(refused)?));
        let shared = Arc::clone(&file);
        let thread = FileThread::start("--metrics-file")?;
        let first = thread.run(move || shared.lock().unwrap_or_else(PoisonError::into_inner).write());
        match timeout(WRITE_TIMEOUT, first).await {
            Ok(Ok(written)) => written.map_err(refused)?,
            _ => exit::warn(format_args!(
                "--metrics-file: {}: not written within {WRITE_TIMEOUT:?}; going on. Check that it is a regular file, \
                 and that no other process locks its directory",
                path.display()
            )),
        }
        let (shared, writer) = (Arc::clone(&file), thread.clone());
        tokio::spawn(async move {
            // The first write comes early, so that the file soon shows that the lock is held.
            let mut pause = WRITE_INTERVAL / 5;
            loop {
                sleep(pause).await;
                pause = WRITE_INTERVAL;
                let file = Arc::clone(&shared);
                let _ = writer.run(move || write(&file, MetricsFile::write)).await;
            }
        });
        Ok(Some((file, thread)))
    }
}

fn write(file: &Mutex<MetricsFile>, write: fn(&mut MetricsFile) -> Result<(), String>) {
    if let Err(why) = write(&mut file.lock().unwrap_or_else(PoisonError::into_inner)) {
        tracing::warn!(target: "redlock::command", why, "metrics were not written");
    }
}

/// Stands in where metrics are not built in.
#[cfg(not(feature = "metrics"))]
struct MetricsFile;

#[cfg(not(feature = "metrics"))]
impl MetricsFile {
    fn create(_: &std::path::Path, _: &LockName) -> Result<Self, String> {
        Err("this redlock was built without metrics: install it with `cargo install --path redlock-cli --locked`".to_owned())
    }

    fn write(&mut self) -> Result<(), String> {
        Ok(())
    }

    fn write_last(&mut self) -> Result<(), String> {
        Ok(())
    }
}
