//! Tells how long the keys of a lease stay on the nodes if they are not released.

use std::time::Duration;

use super::{End, LeaseMachine, Steps};
use crate::id::Instant;
use crate::protocol::{DriftFactor, LostReason};

/// A store that counts in coarse units keeps a key for up to this many units beyond its TTL.
const MAX_ROUNDING_UNITS: u32 = 3;
/// The same after a revocation, because the expiry of the tombstone is rounded up again.
const MAX_REVOKED_ROUNDING_UNITS: u32 = 8;

impl LeaseMachine {
    /// The time until which the nodes must keep the keys of a lease that is left to expire.
    pub(crate) fn keys_needed_until(&self, now: Instant) -> Instant {
        let after_ttl = now.saturating_add(self.on_nodes(self.terms.ttl, now).get());

        // After a handoff from a holder with a longer TTL, the validity can exceed the current TTL.
        let after_validity = self.session.valid_until().saturating_add(self.extra_time());
        after_ttl.max(after_validity).max(self.cover.needed())
    }

    /// If a hold has ended and its keys were left on the nodes, the time by which they are
    /// released or normally expire. `granularity` is the unit in which the store counts TTLs.
    ///
    /// This only orders callers and fills reports. Safety does not depend on it, because a store
    /// can keep a key for longer.
    pub(crate) fn keys_stay_until(
        &self,
        hold: usize,
        drift: DriftFactor,
        granularity: Duration,
        now: Instant,
    ) -> Option<Instant> {
        // After a handoff, the keys belong to the next holder.
        if hold < self.hold() {
            return None;
        }

        let Some(end) = self.end(now) else {
            let Steps::Delaying { release_at, .. } = self.steps else { return None };
            return Some(release_at);
        };

        let units = match end {
            // No quorum has the keys, so they keep nobody out.
            End::Lost(LostReason::Missing | LostReason::Superseded) => return None,
            // Tombstones have replaced the keys, and a release does not remove those.
            End::Lost(LostReason::Revoked) => MAX_REVOKED_ROUNDING_UNITS,
            End::Lost(_) | End::Released if self.session.is_closing() => return None,
            End::Lost(_) | End::Released => MAX_ROUNDING_UNITS,
        };

        Some(self.latest_expiry(drift).saturating_add(granularity.saturating_mul(units)))
    }

    /// The expiry that follows from the latest round, which may have extended the keys even if it
    /// has failed.
    fn latest_expiry(&self, drift: DriftFactor) -> Instant {
        let requested = self.session.requested_until().saturating_add(self.extra_time()).max(self.kept_until);

        // The validity falls short of the TTL by one drift allowance, and a node with a slow clock
        // adds another. A node also counts from the time at which the request arrives.
        let allowance = drift.allowance(self.on_nodes(self.terms.ttl, self.held_since));
        let expiry = requested.saturating_add(allowance.saturating_mul(2));

        // A long step asks for two allowances more than it needs, and the same slow clock adds a
        // third.
        let covered_until = self.cover.needed();
        let allowance = drift.share(covered_until.saturating_since(self.held_since));
        let after_long_step = covered_until.saturating_add(allowance.saturating_mul(3));
        expiry.max(after_long_step).saturating_add(self.terms.node_timeout)
    }
}
