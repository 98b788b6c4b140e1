//! Waits for conditions instead of fixed times.

use std::thread;
use std::time::{Duration, Instant};

/// How long a test waits for what must happen. A machine that is busy with other tests is slow.
pub const LIMIT: Duration = Duration::from_secs(30);

/// Waits until a condition holds.
#[track_caller]
pub fn eventually(what: &str, condition: impl FnMut() -> bool) {
    assert!(poll(LIMIT, paced(condition), |&holds| holds), "not within {LIMIT:?}: {what}");
}

/// Pauses before each read, so that a long wait or a read that starts a process keeps no core busy.
pub(crate) fn paced<T>(mut read: impl FnMut() -> T) -> impl FnMut() -> T {
    let start = Instant::now();
    let mut pause = Duration::ZERO;
    move || {
        thread::sleep(pause);
        let before = Instant::now();
        let value = read();
        let backoff = (start.elapsed() / 10).min(Duration::from_millis(50));
        pause = (4 * before.elapsed()).clamp(backoff, Duration::from_millis(200));
        value
    }
}

/// Whether a condition holds within the limit. An error ends the wait.
pub fn try_eventually<E>(limit: Duration, condition: impl FnMut() -> Result<bool, E>) -> Result<bool, E> {
    poll(limit, condition, |result| !matches!(result, Ok(false)))
}

/// Reads a value until `is_done` accepts it or the limit has passed. Returns the last value.
pub fn poll<T>(limit: Duration, mut read: impl FnMut() -> T, is_done: impl Fn(&T) -> bool) -> T {
    let start = Instant::now();
    loop {
        let value = read();
        if is_done(&value) || start.elapsed() >= limit {
            return value;
        }
        thread::sleep(Duration::from_millis(5));
    }
}
