//! Limits the lines that wait for the log thread, and reports those that were dropped.

use std::sync::atomic::{AtomicU64, Ordering};

use tokio::runtime::Handle;
use tracing::Level;

use super::{Caller, Line};
use crate::env::{LogThread, catch_panic, side_runtime};
use crate::telemetry::events;

/// The number of lines that can wait. They take about 10 MB.
const CAPACITY: usize = 20_000;
/// DEBUG leaves the rest to more important lines.
const DEBUG_CAPACITY: usize = 16_000;

/// The lines that were dropped since the last report.
static DROPPED: AtomicU64 = AtomicU64::new(0);

/// Queues a line, or counts it as dropped.
pub(super) fn push(level: Level, line: &dyn Fn() -> Line) {
    let capacity = if level >= Level::DEBUG { DEBUG_CAPACITY } else { CAPACITY };
    if LogThread::backlog() >= capacity {
        return count_drop();
    }

    let line = line();
    let caller = Caller::current();
    submit(move || match catch_panic(|| line(caller.as_ref())) {
        Some(()) => report_drops(),
        None => count_drop(),
    });
}

/// Runs a job on the log thread. It gets a runtime, because a layer may spawn a task.
fn submit(job: impl FnOnce() + Send + 'static) {
    let runtime = side_runtime().or_else(|| Handle::try_current().ok());
    LogThread::submit(Box::new(move || {
        let _context = runtime.as_ref().map(Handle::enter);
        job();
    }));
}

pub(super) fn count_drop() {
    DROPPED.fetch_add(1, Ordering::Relaxed);
}

/// Lets the log thread report the dropped lines. A busy one does so after its next line anyway.
pub(super) fn report_drops_later() {
    if DROPPED.load(Ordering::Relaxed) > 0 && LogThread::backlog() == 0 {
        submit(report_drops);
    }
}

/// Logs the number of dropped lines, once the log has caught up.
fn report_drops() {
    let lines = DROPPED.load(Ordering::Relaxed);
    if lines == 0 || LogThread::backlog() > DEBUG_CAPACITY / 2 {
        return;
    }

    // After a panic the count stays for the next attempt.
    events::lines_dropped(lines);
    DROPPED.fetch_sub(lines, Ordering::Relaxed);
}
