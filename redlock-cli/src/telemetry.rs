//! Metrics and logs of commands that run under a lock.

#[cfg(feature = "metrics")]
pub(crate) mod job_result;
#[cfg(feature = "metrics")]
mod metrics_file;
pub(crate) mod warnings;

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use redlock::LockName;
use rustix::io::Errno;
use tokio::time::{sleep, timeout};

use crate::exit::CliError;
use crate::file_thread::FileThread;
use crate::log;
use crate::parse::Lenient;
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
    /// Counters persist across runs. Each name needs its own file, and its metrics have the label
    /// lock="NAME". The alerts in examples/deploy use these metrics. The file is world-readable. A
    /// full disk causes only a warning. `redlock run` adds its exit code and the time of its last
    /// success, unless the command is skipped.
    #[arg(long, value_name = "FILE", hide = !cfg!(feature = "metrics"))]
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

    /// Runs `work` with its log and metrics. The work must build its locks itself: they register
    /// their metrics then.
    pub(crate) async fn observe(
        &self,
        name: &LockName,
        verbose: bool,
        work: impl Future<Output = Result<ExitCode, CliError>>,
    ) -> Result<ExitCode, CliError> {
        self.start_log(verbose);
        if self.log.is_none() {
            warnings::collect();
        }

        let metrics = self.start_metrics(name).await?;
        let result = work.await;
        if let Some((writer, thread)) = metrics {
            let written = thread.run(move || lock(&writer).write(MetricsFile::write_last));
            let _ = timeout(WRITE_TIMEOUT, written).await;
        }
        result
    }

    /// Writes the metrics now, and regularly from a task of this runtime.
    async fn start_metrics(
        &self,
        name: &LockName,
    ) -> Result<Option<(Arc<Mutex<Writer>>, FileThread)>, CliError> {
        let Some(path) = &self.metrics_file else { return Ok(None) };
        let refused = |why| CliError::Misconfigured(format!("--metrics-file: {}: {why}", path.display()));
        let file = MetricsFile::create(path, name).map_err(refused)?;
        let writer = Arc::new(Mutex::new(Writer { file, path: path.clone(), is_failing: false }));
        let thread = FileThread::start("--metrics-file")?;

        // The first write shows a wrong path before the job starts.
        let shared = Arc::clone(&writer);
        match timeout(WRITE_TIMEOUT, thread.run(move || lock(&shared).write_first())).await {
            Ok(Ok(written)) => written.map_err(refused)?,
            _ => log::warn(format_args!(
                "--metrics-file: {}: not written within {WRITE_TIMEOUT:?}; continuing. Check that it is a \
                 regular file, and that no other process locks its directory",
                path.display()
            )),
        }

        tokio::spawn(write_regularly(Arc::clone(&writer), thread.clone()));
        Ok(Some((writer, thread)))
    }
}

/// Writes the file of metrics, and warns once for each series of failures.
struct Writer {
    file: MetricsFile,
    path: PathBuf,
    is_failing: bool,
}

impl Writer {
    /// Fails only for a wrong path. A disk that is full or broken must not stop the job, which may
    /// be its clean-up.
    fn write_first(&mut self) -> Result<(), String> {
        let written = self.file.write();
        match &written {
            Err(error) if is_wrong_path(error, &self.path) => {
                return Err(format!("{error}{}", advice(error)));
            }
            _ => self.record_result(written),
        }
        Ok(())
    }

    fn write(&mut self, write: fn(&mut MetricsFile) -> io::Result<()>) {
        let written = write(&mut self.file);
        self.record_result(written);
    }

    fn record_result(&mut self, written: io::Result<()>) {
        let Err(error) = written else {
            self.is_failing = false;
            return;
        };
        if self.is_failing {
            return;
        }

        self.is_failing = true;
        let path = self.path.display();
        let advice = advice(&error);
        log::warn(format_args!("--metrics-file: {path}: metrics were not written: {error}{advice}"));
    }
}

fn is_wrong_path(error: &io::Error, path: &Path) -> bool {
    match Errno::from_io_error(error) {
        // A file system turns read-only after an error of its disk.
        Some(Errno::ROFS) => !path.exists(),
        Some(
            Errno::NOENT
            | Errno::NOTDIR
            | Errno::ISDIR
            | Errno::LOOP
            | Errno::NAMETOOLONG
            | Errno::ACCESS
            | Errno::PERM,
        ) => true,
        _ => error.kind() == ErrorKind::InvalidData,
    }
}

fn advice(error: &io::Error) -> &'static str {
    match error.kind() {
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => "; free up disk space",
        ErrorKind::ReadOnlyFilesystem => "; under systemd, add its directory to ReadWritePaths",
        _ => "",
    }
}

async fn write_regularly(writer: Arc<Mutex<Writer>>, thread: FileThread) {
    // The first write comes early, so that the file soon shows that the lock is held.
    sleep(WRITE_INTERVAL / 5).await;
    loop {
        let writer = Arc::clone(&writer);
        let _ = thread.run(move || lock(&writer).write(MetricsFile::write)).await;
        sleep(WRITE_INTERVAL).await;
    }
}

fn lock(writer: &Mutex<Writer>) -> MutexGuard<'_, Writer> {
    writer.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Stands in where metrics are not built in.
#[cfg(not(feature = "metrics"))]
struct MetricsFile;

#[cfg(not(feature = "metrics"))]
impl MetricsFile {
    fn create(_: &Path, _: &LockName) -> Result<Self, String> {
        Err("this redlock was built without metrics: install it with `cargo install --path redlock-cli --locked`".to_owned())
    }

    fn write(&mut self) -> io::Result<()> {
        Ok(())
    }

    fn write_last(&mut self) -> io::Result<()> {
        Ok(())
    }
}
