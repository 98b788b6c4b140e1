//! Computes how long a holder may rely on its lock.

use std::time::Duration;

use crate::id::{Instant, Ttl};
use crate::protocol::InvalidDriftFactor;

/// The precision of key expiry and of clock readings, as in the Redlock specification: 2 ms.
const FIXED_ALLOWANCE: Duration = Duration::from_millis(2);

/// The share of a TTL that is reserved for clocks that run at different rates.
///
/// It must be at least twice the rate error of a single clock. The default of 0.01 covers an error
/// of 0.5 % for each clock.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct DriftFactor(f64);

impl DriftFactor {
    /// The default of the Redlock specification.
    pub const DEFAULT: Self = Self(0.01);
    /// The largest factor. A larger one would leave too little of the TTL.
    pub const MAX: f64 = 0.5;

    /// Checks and wraps a factor.
    ///
    /// # Errors
    /// [`InvalidDriftFactor`] unless 0 <= factor <= [`DriftFactor::MAX`].
    pub fn new(factor: f64) -> Result<Self, InvalidDriftFactor> {
        if (0.0..=Self::MAX).contains(&factor) {
            Ok(Self(factor))
        } else {
            Err(InvalidDriftFactor { factor })
        }
    }

    /// The factor as a number.
    pub const fn get(self) -> f64 {
        self.0
    }

    /// The time that is reserved out of `ttl`: factor x ttl + 2 ms.
    pub fn allowance(self, ttl: Ttl) -> Duration {
        self.share(ttl.get())
    }

    /// The allowance for any duration up to about the longest TTL.
    pub(crate) fn share(self, time: Duration) -> Duration {
        // The factor is between 0 and 0.5, so this cannot overflow.
        time.mul_f64(self.0).saturating_add(FIXED_ALLOWANCE)
    }

    /// When the validity of a lease ends. `started` is the time that was read before the requests
    /// were sent. If the allowance is larger than the TTL, the validity is empty.
    pub(crate) fn valid_until(self, started: Instant, ttl: Ttl, allowance_is_on: bool) -> Instant {
        let drift = if allowance_is_on { self.allowance(ttl) } else { Duration::ZERO };
        started.saturating_add(ttl.get().saturating_sub(drift))
    }
}

impl Default for DriftFactor {
    fn default() -> Self {
        Self::DEFAULT
    }
}
