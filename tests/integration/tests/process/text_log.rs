//! Captures the log of the whole process, as the usual subscriber prints it. It includes the `log`
//! crate.

use std::io::{self, Write};
use std::sync::Mutex;

use log::LevelFilter;
use tracing::Level;
use tracing_subscriber::fmt::format::FmtSpan;

static TEXT: Mutex<String> = Mutex::new(String::new());

/// Installs the subscriber. The test needs a process of its own.
///
/// `TRACE` also captures each span, and every level of the `log` crate.
pub(crate) fn start(level: Level) {
    let (spans, log_level) = match level {
        Level::TRACE => (FmtSpan::NEW | FmtSpan::CLOSE, LevelFilter::Trace),
        _ => (FmtSpan::NONE, LevelFilter::Info),
    };
    let subscriber = tracing_subscriber::fmt().without_time().with_max_level(level).with_span_events(spans);
    tracing::subscriber::set_global_default(subscriber.with_writer(|| Capture).finish()).unwrap();

    log::set_logger(&Capture).unwrap();
    log::set_max_level(log_level);
}

/// The lines that contain `text`.
pub(crate) fn lines_with(text: &str) -> Vec<String> {
    let log = TEXT.lock().unwrap();
    log.lines().filter(|line| line.contains(text)).map(str::to_owned).collect()
}

pub(crate) fn clear() {
    TEXT.lock().unwrap().clear();
}

struct Capture;

impl Write for Capture {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        TEXT.lock().unwrap().push_str(&String::from_utf8_lossy(line));
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl log::Log for Capture {
    fn enabled(&self, _: &log::Metadata<'_>) -> bool {
        true
    }

    fn log(&self, record: &log::Record<'_>) {
        let line = format!("{:>5} {}: {}\n", record.level(), record.target(), record.args());
        TEXT.lock().unwrap().push_str(&line);
    }

    fn flush(&self) {}
}
