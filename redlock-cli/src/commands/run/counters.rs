//! Adds to the library's metrics where only the command knows that a job has failed.

use std::time::Duration;

use crate::exit::CliError;

/// Counts a job that found too few nodes at its start, and so never asked for its lock.
#[cfg_attr(not(feature = "metrics"), allow(unused_variables))]
pub(super) fn count_unavailable(waited: Duration) {
    #[cfg(feature = "metrics")]
    metrics::histogram!("redlock_acquire_seconds", "outcome" => "unavailable").record(waited);
}

/// Records the exit code of a run that was not skipped.
#[cfg_attr(not(feature = "metrics"), allow(unused_variables))]
pub(super) fn record_exit(code: u8) {
    #[cfg(feature = "metrics")]
    crate::telemetry::job_result::record(code);
}

/// Records a run that could not start its command. An interrupted wait counts as a skipped run.
pub(super) fn record_error(error: &CliError) {
    if !matches!(error, CliError::Interrupted(_)) {
        record_exit(error.code());
    }
}
