//! The result of `redlock run`. Unlike other gauges, these stay in the metrics file until a later
//! run replaces them.

use std::time::{SystemTime, UNIX_EPOCH};

const EXIT_CODE: &str = "redlock_job_exit_code";
const LAST_SUCCESS: &str = "redlock_job_last_success_timestamp_seconds";

/// The time of the last success if there has been none. An alert needs a series to fire on.
const NEVER: f64 = 0.0;

pub(crate) fn record(exit_code: u8) {
    metrics::describe_gauge!(EXIT_CODE, "The exit code of the latest run that was not skipped.");
    metrics::gauge!(EXIT_CODE).set(exit_code);

    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    metrics::describe_gauge!(LAST_SUCCESS, "When a run last succeeded, in Unix time; 0 if none has.");
    metrics::gauge!(LAST_SUCCESS).set(if exit_code == 0 { now.as_secs_f64() } else { NEVER });
}

/// Whether this metric is part of the result.
pub(super) fn includes(name: &str) -> bool {
    name == EXIT_CODE || name == LAST_SUCCESS
}

/// Whether this run's value replaces a stored one. A failure keeps the time of the last success.
pub(super) fn replaces(name: &str, value: f64) -> bool {
    name == EXIT_CODE || value > NEVER
}
