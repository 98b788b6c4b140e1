//! Adds to the library's metrics where only the command knows that a job has failed.

use std::time::Duration;

/// Counts a job that found too few nodes at its start, and so never asked for its lock.
#[cfg_attr(not(feature = "metrics"), allow(unused_variables))]
pub(super) fn count_unavailable(waited: Duration) {
    #[cfg(feature = "metrics")]
    metrics::histogram!("redlock_acquire_seconds", "outcome" => "unavailable").record(waited);
}

/// Counts a job that was stopped because its renewals failed. The library sees only a release in
/// time.
pub(super) fn count_expiry() {
    #[cfg(feature = "metrics")]
    metrics::counter!("redlock_losses_total", "reason" => "expired").increment(1);
}
