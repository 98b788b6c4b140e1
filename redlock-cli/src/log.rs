//! Messages and the log on stderr. A thread of its own writes them, because a slow reader must not
//! delay renewals or signals. Lines are dropped if too many wait to be written.

use std::fmt;
use std::io::{self, Write};
use std::sync::OnceLock;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread;
use std::time::Duration;

use tracing::Level;
use tracing::level_filters::LevelFilter;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::SubscriberExt as _;

use crate::signal_mask::without_signals;
use crate::terminal;

/// The format of the log.
#[derive(Debug, Clone, Copy, clap::ValueEnum)]
pub(crate) enum Format {
    Text,
    Json,
}

/// How many lines can wait to be written.
const QUEUE_LENGTH: usize = 1_000;

/// The queue of the writer's thread, once that has started.
static QUEUE: OnceLock<SyncSender<Entry>> = OnceLock::new();
/// The format of the log, once it is on.
static FORMAT: OnceLock<Format> = OnceLock::new();

enum Entry {
    /// A line for stderr, with its line break.
    Line(Vec<u8>),
    /// The writer drops this when it has written everything before it.
    Flush(#[allow(dead_code, reason = "its drop is the signal")] SyncSender<()>),
}

/// Starts the thread that writes to stderr. No message blocks from now on.
pub(crate) fn start_writer() {
    let (queue, entries) = sync_channel(QUEUE_LENGTH);

    // Signals are for the thread that forwards them.
    let writer =
        without_signals(|| thread::Builder::new().name("log".into()).spawn(|| write_entries(entries)));
    if writer.is_ok() {
        let _ = QUEUE.set(queue);
    }
}

fn write_entries(entries: Receiver<Entry>) {
    for entry in entries {
        if let Entry::Line(line) = entry {
            let _ = io::stderr().write_all(&line);
        }
    }
}

/// Starts to log the events of the library and the messages of the command.
pub(crate) fn start(format: Format, verbose: bool) {
    if QUEUE.get().is_none() || FORMAT.set(format).is_err() {
        return;
    }
    let level = if verbose { LevelFilter::DEBUG } else { LevelFilter::INFO };
    let log = tracing_subscriber::fmt().with_ansi(false).with_max_level(level).with_writer(|| QueueWriter);

    // The clients of the stores log each attempt to connect. The library reports an outage once.
    let targets = Targets::new().with_target("redlock", level).with_default(LevelFilter::ERROR);

    // Setting it fails only if another subscriber was set, and this program sets no other.
    let _ = match format {
        Format::Text => tracing::subscriber::set_global_default(log.finish().with(targets)),
        Format::Json => {
            tracing::subscriber::set_global_default(log.json().flatten_event(true).finish().with(targets))
        }
    };
}

pub(crate) fn has_writer() -> bool {
    QUEUE.get().is_some()
}

pub(crate) fn is_on() -> bool {
    FORMAT.get().is_some()
}

/// Writes a line to stderr, through the thread if there is one.
pub(crate) fn write(line: &[u8]) {
    match QUEUE.get() {
        Some(queue) => drop(queue.try_send(Entry::Line(line.to_vec()))),
        // A failure of stderr cannot be reported, and must not cause a panic.
        None => drop(io::stderr().write_all(line)),
    }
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
        write(line);
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Prints a message for the user.
pub(crate) fn info(text: impl fmt::Display) {
    message(Level::INFO, text);
}

/// Prints a warning.
pub(crate) fn warn(text: impl fmt::Display) {
    message(Level::WARN, text);
}

/// Writes to the log if there is one. Control characters are escaped: names, paths and servers may
/// contain some.
pub(crate) fn message(level: Level, text: impl fmt::Display) {
    let text = terminal::escape(&text.to_string());
    if !is_on() {
        write(format!("redlock: {text}\n").as_bytes());
        return;
    }

    match level {
        Level::ERROR => tracing::error!(target: "redlock::command", "{text}"),
        Level::WARN => tracing::warn!(target: "redlock::command", "{text}"),
        _ => tracing::info!(target: "redlock::command", "{text}"),
    }
}
