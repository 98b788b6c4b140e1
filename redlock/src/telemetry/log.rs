//! Passes events to the program's subscriber, so that a log that blocks or panics costs no lock.
//!
//! The [`relay`] takes the subscriber's place while an event is emitted. It copies the event into a [`line`], which
//! the log thread delivers. A caller's thread waits briefly for that, so a healthy log keeps the order of the
//! program's lines and ours. On the I/O thread the relay is permanent, because the clients of the stores log there too.

mod line;
mod relay;

use std::io;
use std::time::Duration;

use tracing::Dispatch;

use super::events;
use crate::env::{LogThread, RealEnv, catch_panic};

/// The longest time for which a stalled log delays a call.
pub(super) const CALL_WAIT: Duration = Duration::from_millis(200);
/// The same for a result that is due now, such as a loss. The program may abort next, so the log gets a moment.
pub(crate) const SHORT_WAIT: Duration = Duration::from_millis(5);
/// The same for the overrun hook. Its line is the only explanation of an abort.
pub(crate) const OVERRUN_WAIT: Duration = Duration::from_millis(50);

/// As `tracing::event!`, through [`emit`]. The command selects some events by their `name`.
macro_rules! event {
    ($level:ident, $target:expr, name: $name:literal, $($fields:tt)+) => {
        $crate::telemetry::log::emit($crate::telemetry::log::CALL_WAIT, &|| {
            tracing::event!(name: $name, target: $target, tracing::Level::$level, $($fields)+)
        })
    };
    ($level:ident, $target:expr, wait: $wait:expr, $($fields:tt)+) => {
        $crate::telemetry::log::emit($wait, &|| tracing::event!(target: $target, tracing::Level::$level, $($fields)+))
    };
    ($level:ident, $target:expr, $($fields:tt)+) => {
        event!($level, $target, wait: $crate::telemetry::log::CALL_WAIT, $($fields)+)
    };
}
pub(super) use event;

/// Starts the library's threads, and protects them from the log.
pub(crate) fn start_env() -> io::Result<RealEnv> {
    let env = RealEnv::start(events::timer_failed)?;

    // A program may install its subscriber at any time.
    env.on_each_wakeup(relay::cover_thread);
    Ok(env)
}

/// Runs a macro of `tracing`. A caller's thread then waits for the line, for `max_wait` at most.
pub(super) fn emit(max_wait: Duration, event: &dyn Fn()) {
    catch_panic(|| {
        let subscriber = Dispatch::default();
        if !relay::is_needed_for(&subscriber) || !LogThread::is_running() {
            return event();
        }

        relay::cover_event(subscriber, event);
        LogThread::flush(max_wait);
    });
}

/// Waits briefly for the lines of background tasks. Call it before a result returns that they may explain.
#[inline]
pub(crate) fn flush() {
    LogThread::flush(CALL_WAIT);
}

/// As [`flush`], for a caller that has less time.
pub(crate) fn flush_within(max_wait: Duration) {
    LogThread::flush(max_wait.min(CALL_WAIT));
}

/// Calls [`flush`] on every way out of a function.
pub(crate) struct FlushOnDrop;

impl Drop for FlushOnDrop {
    fn drop(&mut self) {
        flush();
    }
}
