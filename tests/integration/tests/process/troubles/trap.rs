//! The point at which the user's code blocks or panics, and a log that passes it. Each process has
//! one.

use std::io::{self, Write};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Condvar, Mutex};

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Trouble {
    Blocks,
    PanicsOnce,
    Panics,
}

static TROUBLE: Mutex<Option<Trouble>> = Mutex::new(None);
static ENDED: Condvar = Condvar::new();
static HITS: AtomicUsize = AtomicUsize::new(0);
static WRITES: AtomicUsize = AtomicUsize::new(0);
static LOG: Mutex<String> = Mutex::new(String::new());

pub(super) fn begin(trouble: Trouble) {
    *TROUBLE.lock().unwrap() = Some(trouble);
}

pub(super) fn end() {
    *TROUBLE.lock().unwrap() = None;
    ENDED.notify_all();
}

/// The number of calls that have met a trouble.
pub(super) fn hits() -> usize {
    HITS.load(Ordering::SeqCst)
}

/// Blocks or panics while a trouble lasts.
pub(super) fn pass() {
    let mut current = TROUBLE.lock().unwrap();
    let Some(trouble) = *current else { return };

    // A span that closes during the unwinding writes a line too, and a second panic would abort any
    // program.
    if std::thread::panicking() {
        return;
    }
    HITS.fetch_add(1, Ordering::SeqCst);

    if trouble == Trouble::Blocks {
        return drop(ENDED.wait_while(current, |trouble| trouble.is_some()));
    }
    if trouble == Trouble::PanicsOnce {
        *current = None;
    }

    drop(current);
    std::panic::resume_unwind(Box::new("the test's trouble"));
}

/// As [`pass`], only on the thread that renews locks.
pub(super) fn pass_on_io_thread() {
    if std::thread::current().name() == Some("redlock-io") {
        pass();
    }
}

/// The writer of a subscriber.
pub(super) fn writer() -> impl Write {
    pass();
    LogWriter
}

/// The number of written lines. Unlike [`lines_with`], this does not delay the writer.
pub(super) fn writes() -> usize {
    WRITES.load(Ordering::SeqCst)
}

/// The written lines that contain `text`.
pub(super) fn lines_with(text: &str) -> Vec<String> {
    LOG.lock().unwrap().lines().filter(|line| line.contains(text)).map(str::to_owned).collect()
}

struct LogWriter;

impl Write for LogWriter {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        LOG.lock().unwrap().push_str(&String::from_utf8_lossy(line));
        WRITES.fetch_add(1, Ordering::SeqCst);
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
