//! The log on stderr. A thread of its own writes it, because a slow reader must not delay renewals. Lines are dropped if too many
//! wait to be written.

use std::io::{self, Write};
use std::sync::OnceLock;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread;
use std::time::Duration;

use tracing::level_filters::LevelFilter;

use crate::supervise::without_signals;

/// The format of the log.
#[derive(Debug, Clone, Copy, clap::ValueEnum)]
pub(crate) enum Format {
    Text,
    Json,
}

/// How many lines can wait to be written.
const QUEUE_LENGTH: usize = 1_000;

static QUEUE: OnceLock<SyncSender<Entry>> = OnceLock::new();

enum Entry {
    Line(Vec<u8>),
    /// The writer drops this when it has written everything before it.
    Flush(#[allow(dead_code, reason = "its drop is the signal")] SyncSender<()>),
}

/// Starts to log the events of the library and the messages of the command.
pub(super) fn start(format: Format, verbose: bool) {
    let (queue, entries) = sync_channel(QUEUE_LENGTH);
    let write = move || {
        for entry in entries {
            if let Entry::Line(line) = entry {
                let _ = io::stderr().write_all(&line);
            }
        }
    };
    // Signals are for the thread that forwards them.
    let writer = without_signals(|| thread::Builder::new().name("log".into()).spawn(write));
    if writer.is_err() || QUEUE.set(queue).is_err() {
        return;
    }
    let level = if verbose { LevelFilter::DEBUG } else { LevelFilter::INFO };
    let log = tracing_subscriber::fmt().with_ansi(false).with_max_level(level).with_writer(|| QueueWriter);
    // Setting it fails only if another subscriber was set, and this program sets no other.
    let _ = match format {
        Format::Text => tracing::subscriber::set_global_default(log.finish()),
        Format::Json => tracing::subscriber::set_global_default(log.json().flatten_event(true).finish()),
    };
}

pub(crate) fn is_on() -> bool {
    QUEUE.get().is_some()
}

/// Waits until everything is written, but not longer than a second.
pub(crate) fn flush() {
    if let Some(queue) = QUEUE.get() {
        let (flush, flushed) = sync_channel(1);
        let _ = queue.try_send(Entry::Flush(flush));
        let _ = flushed.recv_timeout(Duration::from_secs(1));
    }
}

/// Puts lines into the queue. The subscriber writes each event with one call.
struct QueueWriter;

impl Write for QueueWriter {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        if let Some(queue) = QUEUE.get() {
            let _ = queue.try_send(Entry::Line(line.to_vec()));
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
