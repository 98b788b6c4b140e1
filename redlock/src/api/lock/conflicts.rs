//! Warns about durations that conflict with each other. They are not rejected, because a program
//! may still work with them.

use std::time::Duration;

use super::Lock;
use crate::api::guard::Held;
use crate::engine::core::ClientState;
use crate::id::Ttl;
use crate::protocol::DriftFactor;
use crate::protocol::renewal_pace::renewal_pause;
use crate::protocol::safety::failover;
use crate::telemetry::{Conflict, LongMargin, Purpose};

impl Lock {
    pub(super) fn warn_of_conflicts(&self, client: &ClientState, ttl: Ttl) {
        let conflicts = &client.driver.conflicts;

        let (valid, surplus) = client.settings.split_ttl(ttl);
        if !surplus.is_zero() {
            let max = client.settings.ttl_limit().get();
            conflicts.warn(Conflict::UnstatedMaxTtl { ttl: ttl.get(), valid: valid.get(), max });
        }

        if let Some(limit) = self.renew_limit
            && self.purpose == Purpose::Campaign
        {
            conflicts.warn(Conflict::LimitedLeadership { limit });
        }

        if self.purpose == Purpose::Campaign
            && client.driver.awaits_replicas
            && let Some(conflict) = long_replica_wait(ttl.get(), self.takeover_delay)
        {
            conflicts.warn(conflict);
        }

        if let Some(at_least) = self.at_least
            && let Some(period) = self.once_per
            && at_least > period
        {
            conflicts.warn(Conflict::HoldAbovePeriod { at_least, period });
        }
    }
}

/// Warns if the stop margin is too long for a lock that is valid for `ttl`, and returns the margin
/// to use.
pub(super) fn fit_stop_margin(client: &ClientState, wanted: Duration, ttl: Ttl) -> Duration {
    let driver = &client.driver;
    let Some(margin) = long_margin(wanted, ttl, driver.drift, driver.awaits_replicas) else { return wanted };

    // The work may need its whole margin, so shorten it only if it would stop a healthy holder
    // before the next renewal.
    let used = if margin.precedes_renewal { margin.max_margin } else { wanted };
    driver.conflicts.warn(Conflict::StopMargin { margin, used });
    used
}

/// Warns if `margin` is so long that [`Held::at_risk`] completes even though all renewals succeed.
pub(crate) fn warn_of_risk_margin(held: &Held, margin: Duration) {
    let driver = &held.holds[0].lease.driver;
    if let Some(margin) = long_margin(margin, held.ttl(), driver.drift, driver.awaits_replicas)
        && margin.precedes_renewal
        && held.is_valid()
        && held.is_renewed()
    {
        driver.conflicts.warn(Conflict::RiskMargin(margin));
    }
}

/// Reports a conflict if waiting for a replica can take more time than a renewal has to spare. That
/// wait grows with the takeover delay as well as the TTL, because it protects both.
fn long_replica_wait(ttl: Duration, delay: Duration) -> Option<Conflict> {
    const WAITS_PER_TTL: u32 = 4;

    let wait = failover::max_wait(ttl.saturating_add(delay));
    if wait <= ttl / WAITS_PER_TTL {
        return None;
    }

    let min_ttl = failover::max_wait(Duration::MAX) * WAITS_PER_TTL;
    Some(Conflict::ReplicaWait { ttl, delay, min_ttl })
}

/// Checks whether `margin` is too long for this TTL. Returns `None` if it leaves enough time for a
/// renewal.
fn long_margin(margin: Duration, ttl: Ttl, drift: DriftFactor, awaits_replicas: bool) -> Option<LongMargin> {
    let validity = ttl.get().saturating_sub(drift.allowance(ttl));
    let ttl = ttl.get();
    let left_at_renewal = validity.saturating_sub(renewal_pause(validity, ttl, awaits_replicas));

    // Allow a twentieth of the TTL for the renewal itself. With a large drift allowance, less than
    // half of the TTL is left when the renewal finishes.
    let replica_wait = if awaits_replicas { failover::max_wait(ttl) } else { Duration::ZERO };
    let left_at_reply = left_at_renewal.saturating_sub(ttl / 20 + replica_wait);
    let margins_per_ttl = match left_at_reply {
        left if left >= ttl / 2 => 2,
        left if left >= ttl / 3 || !awaits_replicas => 3,
        _ => 5,
    };
    let max_margin = ttl / margins_per_ttl;
    if margin <= max_margin {
        return None;
    }

    Some(LongMargin {
        margin,
        ttl,
        max_margin,
        min_ttl: margin.saturating_mul(margins_per_ttl),
        precedes_renewal: margin >= left_at_renewal,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accepted_margins_outlast_a_hanging_replica() {
        for millis in [200, 1_000, 3_000, 6_000, 10_000, 30_000, 600_000] {
            for factor in [0.0, 0.01, 0.1, 0.2, DriftFactor::MAX] {
                let full = Duration::from_millis(millis);
                let ttl = Ttl::new(full).unwrap();
                let drift = DriftFactor::new(factor).unwrap();
                let accepted = long_margin(full, ttl, drift, true).unwrap().max_margin;

                let validity = full.saturating_sub(drift.allowance(ttl));
                let renewed_after =
                    renewal_pause(validity, full, true) + failover::max_wait(full) + full / 20;
                assert!(renewed_after + accepted <= validity, "{full:?} with a drift of {factor}");
                assert!(accepted == full / 2 || factor > 0.1, "{full:?} with a drift of {factor}");
            }
        }
    }
}
