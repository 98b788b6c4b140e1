//! Lets all processes share the leases of fencing counters that are far ahead of the clock.
//!
//! Such a counter is kept until the clock has caught up, which can take years after one client had
//! a wrong clock. etcd stores a lease until it expires, even without keys, so a lease for each
//! process would pile up. Processes therefore derive the id from the lease's rounded end.
//!
//! The id only says where to look. A lease is used only if etcd reports enough time for it, and no
//! client ever revokes it.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::time::Duration;

use etcd_client::{Client, LeaseGrantOptions, LeaseTimeToLiveOptions};

use super::{CounterLease, EtcdState, MAX_COUNTER_USES, sharing_period};
use crate::backend::etcd::keys::Keys;
use crate::backend::etcd::leases::NO_LOCK_BIT;
use crate::id::Instant;

/// How far the clocks of clients normally differ. A counter with a greater lead gets a common
/// lease, and that lease lasts this much longer, so that it suits a client whose clock is behind.
pub(crate) const CLOCK_TOLERANCE: Duration = Duration::from_secs(60);

impl EtcdState {
    /// Finds or creates a common lease that lasts for at least `keep`. Returns `None` if the caller
    /// needs a lease of its own.
    pub(super) async fn common_lease(
        &self,
        keys: &Keys,
        keep: Duration,
        until: Instant,
    ) -> Option<CounterLease> {
        let now = Duration::from_micros(self.env.wall_micros());
        let end = rounded_end(now, keep);
        let lasts = end.saturating_sub(now).saturating_add(CLOCK_TOLERANCE);

        // Prefixes share no lease, because a user needs the permission for every key on it. Once
        // the lease of the prefix is full, each name gets one.
        for scope in [self.prefix.as_bytes(), &keys.counter] {
            let id = lease_id(scope, end);
            let mut lease = self.find_lease(id, until).await;
            if lease.is_none() {
                self.offer_lease(id, lasts, until).await;
                lease = self.find_lease(id, until).await;
            }

            let needed = self.env.now().saturating_add(keep);
            if let Some(lease) = lease
                && lease.ends >= needed
                && lease.uses < MAX_COUNTER_USES
            {
                return Some(lease);
            }
        }

        None
    }

    /// Reads a lease. Each of its keys counts as one use.
    async fn find_lease(&self, id: i64, until: Instant) -> Option<CounterLease> {
        let request = move |client: Client| async move {
            client.lease_client().time_to_live(id, Some(LeaseTimeToLiveOptions::new().with_keys())).await
        };
        let asked = self.env.now();
        let reply = self.ensemble.call(until, request).await.ok()?;

        // The time is negative if the lease does not exist.
        let left = Duration::from_secs(u64::try_from(reply.ttl()).ok()?);
        let uses = u32::try_from(reply.keys().len()).ok()?;
        Some(CounterLease { id, ends: asked.saturating_add(left), uses })
    }

    /// Tries to create a lease. That fails if another process has just done so.
    async fn offer_lease(&self, id: i64, lasts: Duration, until: Instant) {
        let ttl = i64::try_from(lasts.as_secs()).unwrap_or(i64::MAX);
        let request = move |client: Client| async move {
            client.lease_client().grant(ttl, Some(LeaseGrantOptions::new().with_id(id))).await
        };

        drop(self.ensemble.call(until, request).await);
    }
}

/// Rounds `now + keep` up to a multiple of a power of two, so that processes agree on it for a long
/// time although `keep` shrinks.
fn rounded_end(now: Duration, keep: Duration) -> Duration {
    let step = 1 << sharing_period(keep).as_secs().ilog2();
    let steps = now.saturating_add(keep).as_secs() / step + 1;

    Duration::from_secs(steps.saturating_mul(step))
}

/// Another version of Rust may hash differently, which only costs one more lease.
fn lease_id(scope: &[u8], end: Duration) -> i64 {
    let hash = BuildHasherDefault::<DefaultHasher>::new().hash_one((scope, end.as_secs()));

    hash.cast_signed() & (NO_LOCK_BIT - 1) | NO_LOCK_BIT
}
