//! The counter: a number in a plain file that only the lock protects.

use std::fs::{self, OpenOptions};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// A file with a decimal number.
#[derive(Debug, Clone)]
pub(super) struct Counter {
    file: PathBuf,
}

/// The file cannot be read or written, or contains something else.
#[derive(Debug, thiserror::Error)]
#[error("the counter {file}: {reason}")]
pub(super) struct CounterError {
    file: String,
    reason: String,
}

impl Counter {
    /// Creates the file with the number 0.
    pub(super) fn create(file: PathBuf) -> Result<Self, CounterError> {
        let counter = Self { file };
        fs::write(&counter.file, text(0)).map_err(|error| counter.failed("cannot be created", &error))?;
        Ok(counter)
    }

    /// A counter that exists already.
    pub(super) fn open(file: PathBuf) -> Self {
        Self { file }
    }

    pub(super) fn file(&self) -> &Path {
        &self.file
    }

    pub(super) fn read(&self) -> Result<u64, CounterError> {
        let text = fs::read_to_string(&self.file).map_err(|error| self.failed("cannot be read", &error))?;
        text.trim_end().parse().map_err(|_| CounterError {
            file: self.file.display().to_string(),
            reason: format!("expected a decimal number, found {text:?}"),
        })
    }

    /// Reads, pauses, and writes the next number. Another increment during the pause is lost.
    pub(super) async fn increment(&self, pause: Duration) -> Result<(), CounterError> {
        let value = self.read()?;
        tokio::task::yield_now().await;
        tokio::time::sleep(pause).await;
        self.write(value + 1).map_err(|error| self.failed("cannot be written", &error))
    }

    /// Overwrites the number in place. If the file were truncated first, somebody without the lock
    /// could read it empty.
    fn write(&self, value: u64) -> io::Result<()> {
        OpenOptions::new().write(true).open(&self.file)?.write_all(text(value).as_bytes())
    }

    fn failed(&self, what: &str, error: &io::Error) -> CounterError {
        CounterError { file: self.file.display().to_string(), reason: format!("{what}: {error}") }
    }
}

/// Always has the same length, so that a smaller number overwrites all of a larger one.
fn text(value: u64) -> String {
    format!("{value:010}\n")
}
