//! The bandwidth of one direction of a proxy. All its connections share it.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

/// The bytes a second, and the time at which all earlier bytes have passed; `None` without a limit.
#[derive(Debug, Default)]
pub(super) struct Wire(Mutex<Option<(u32, Instant)>>);

impl Wire {
    pub(super) fn limit(&self, bytes_per_second: u32) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some((bytes_per_second, Instant::now()));
    }

    /// Queues bytes, and returns the time at which they have passed.
    pub(super) fn carry(&self, bytes: usize) -> Instant {
        let mut limit = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let Some((rate, idle_at)) = &mut *limit else { return Instant::now() };
        *idle_at = Instant::now().max(*idle_at) + Duration::from_secs(bytes as u64) / *rate;
        *idle_at
    }
}
