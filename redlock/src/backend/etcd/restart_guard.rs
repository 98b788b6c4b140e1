//! The restart guard, which keeps a new client from granting the locks that an emptied etcd has
//! forgotten.
//!
//! The first client creates `#redlock:id` and `#redlock:quarantine` in one transaction. Every grant
//! compares the id. etcd does not report its time, so the lease of the second key serves as a
//! clock: the part of its TTL that has passed is a lower bound on the id's age. A restart or an
//! election resets that TTL, so a client that has waited also stores the age as the key's value.
//!
//! An id without the second key is old enough. Either that lease has ended, or `init` has run.

use std::sync::Arc;
use std::time::Duration;

use etcd_client::{Client, Compare, CompareOp, PutOptions, Txn, TxnOp, TxnOpResponse, TxnResponse};

use super::failure::{Failure, Result};
use super::keys::{ID, QUARANTINE};
use super::leases::{NO_LOCK_BIT, random_id};
use super::state::{EtcdState, TTL_ROUNDING};
use super::txn::{self, NO_LEASE};
use crate::id::Instant;
use crate::protocol::safety::replacement::{ADMITTED, AgedId};

/// The minimum TTL of the quarantine's lease. It far exceeds a usual quarantine, because other
/// programs on this etcd may have a longer `maxExpiration` than its first client.
const MIN_LEASE: Duration = Duration::from_secs(86_400);

/// The action on a store that has no id.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum IfMissing {
    /// Creates the id. The age of an id may be stored as well.
    Create,
    /// Writes nothing at all.
    Leave,
}

/// The keys of the restart guard.
pub(super) struct GuardKeys {
    id: String,
    /// The lease of `#redlock:quarantine`, or [`NO_LEASE`].
    lease: i64,
    /// The value of that key, or [`ADMITTED`] if there is no such key.
    stored_age: Duration,
}

impl EtcdState {
    /// The action for a request that only reads.
    pub(super) fn if_missing(&self) -> IfMissing {
        if self.is_read_only { IfMissing::Leave } else { IfMissing::Create }
    }

    /// The id that a store must have to grant a lock. `None` without the restart guard.
    pub(super) fn required_id(&self) -> Option<Arc<str>> {
        // No store has the empty id.
        self.quarantine.has_restart_guard().then(|| self.quarantine.id().unwrap_or_default())
    }

    /// Reads the store's id, and brings the quarantine up to date.
    pub(super) async fn check_id(&self, if_missing: IfMissing, until: Instant) -> Result<()> {
        let found = self.read_id(until).await?;
        self.follow_id(found, if_missing, until).await
    }

    pub(super) async fn read_id(&self, until: Instant) -> Result<Option<GuardKeys>> {
        if !self.quarantine.has_restart_guard() {
            return Ok(None);
        }

        self.guard_txn(Vec::new(), until).await
    }

    /// Brings the quarantine up to date with the result of [`read_id`](Self::read_id).
    pub(super) async fn follow_id(
        &self,
        mut found: Option<GuardKeys>,
        if_missing: IfMissing,
        until: Instant,
    ) -> Result<()> {
        if !self.quarantine.has_restart_guard() {
            return Ok(());
        }

        let may_write = if_missing == IfMissing::Create;
        if found.is_none() && may_write {
            found = self.create_id(until).await?;
        }
        self.record_id(found.as_ref(), until).await?;

        // Ignore a failure, because the lease shows the age too. The next check tries again.
        if let Some(found) = found
            && may_write
            && self.quarantine.should_store_age()
        {
            drop(self.store_age(&found.id, until).await);
        }
        Ok(())
    }

    /// Ends the quarantine for all clients.
    pub(super) async fn admit(self: Arc<Self>, until: Instant) -> Result<()> {
        let steps = vec![TxnOp::txn(if_no_id(vec![self.put_new_id()?])), TxnOp::delete(QUARANTINE, None)];

        let found = self.guard_txn(steps, until).await?;
        self.record_id(found.as_ref(), until).await?;
        self.quarantine.end();
        Ok(())
    }

    /// Creates the id and starts its quarantine, unless another client is faster.
    async fn create_id(&self, until: Instant) -> Result<Option<GuardKeys>> {
        let lasts = MIN_LEASE.max(self.quarantine.length());
        let lease = self.grant_lease(lasts.as_secs().saturating_add(1), NO_LOCK_BIT, until).await?;

        let put_age = TxnOp::put(QUARANTINE, txn::digits(0), Some(PutOptions::new().with_lease(lease)));
        let steps = vec![TxnOp::txn(if_no_id(vec![self.put_new_id()?, put_age]))];
        let found = self.guard_txn(steps, until).await?;

        // Ignore a failure, because an empty lease is harmless.
        if found.as_ref().is_some_and(|found| found.lease != lease) {
            let request = move |client: Client| async move { client.lease_client().revoke(lease).await };
            drop(self.ensemble.call(until, request).await);
        }
        Ok(found)
    }

    fn put_new_id(&self) -> Result<TxnOp> {
        let random = random_id(&*self.env).map_err(|error| Failure::unexpected(&error.to_string()))?;
        Ok(TxnOp::put(ID, format!("{random:016x}"), None))
    }

    async fn record_id(&self, found: Option<&GuardKeys>, until: Instant) -> Result<()> {
        let has_lost_data = match found {
            Some(found) => {
                let age = self.measure_age(found, until).await?;
                self.quarantine.record_id(Some(AgedId { id: &found.id, age }), found.stored_age)
            }
            None => self.quarantine.record_id(None, Duration::ZERO),
        };

        if has_lost_data {
            // Another etcd with the same flags has the same cluster id, and may have a later revision.
            self.ensemble.transport.dialer.distrust_fallback();
            self.forget_counter_lease();
        }
        Ok(())
    }

    /// A lower bound on the age of the id. Reads the lease only if that can shorten the wait.
    async fn measure_age(&self, found: &GuardKeys, until: Instant) -> Result<Duration> {
        let is_timed = self.quarantine.id().is_some_and(|known| *known == found.id);
        if is_timed || found.lease == NO_LEASE || found.stored_age >= self.quarantine.length() {
            return Ok(Duration::ZERO);
        }

        // A lagging leader does not know a new lease, which proves nothing.
        let Some(reply) = self.read_lease(found.lease, until).await? else { return Ok(Duration::ZERO) };

        let passed = u64::try_from(reply.granted_ttl().saturating_sub(reply.ttl())).unwrap_or(0);
        Ok(Duration::from_secs(passed).saturating_sub(TTL_ROUNDING))
    }

    /// Stores that the id is as old as this client's quarantine is long.
    async fn store_age(&self, id: &str, until: Instant) -> Result<()> {
        let millis = self.quarantine.length().as_nanos().div_ceil(1_000_000);
        let age = txn::digits(u64::try_from(millis).unwrap_or(u64::MAX));

        let is_outdated = [
            Compare::value(ID, CompareOp::Equal, id),
            Compare::value(QUARANTINE, CompareOp::Less, age.as_str()),
        ];
        let put_age = TxnOp::put(QUARANTINE, age, Some(PutOptions::new().with_ignore_lease()));
        let steps = vec![TxnOp::txn(Txn::new().when(is_outdated).and_then([put_age]))];

        let found = self.guard_txn(steps, until).await?;
        self.record_id(found.as_ref(), until).await
    }

    /// Runs these steps, which change no lock, and reads the guard's keys in the same transaction.
    async fn guard_txn(&self, mut steps: Vec<TxnOp>, until: Instant) -> Result<Option<GuardKeys>> {
        steps.extend([ID, QUARANTINE].map(|key| TxnOp::get(key, None)));
        parse(&self.txn(Txn::new().and_then(steps), until).await.map_err(Failure::harmless)?)
    }
}

fn if_no_id(writes: Vec<TxnOp>) -> Txn {
    Txn::new().when([Compare::create_revision(ID, CompareOp::Equal, 0)]).and_then(writes)
}

/// Returns `None` if the store has no id.
fn parse(reply: &TxnResponse) -> Result<Option<GuardKeys>> {
    let [.., TxnOpResponse::Get(id), TxnOpResponse::Get(quarantine)] = &reply.op_responses()[..] else {
        return Err(Failure::unexpected("the id of the store was not read"));
    };
    let Some(id) = txn::store_id_of(id) else { return Ok(None) };
    let Some(quarantine) = quarantine.kvs().first() else {
        return Ok(Some(GuardKeys { id, lease: NO_LEASE, stored_age: ADMITTED }));
    };

    // A damaged value proves no age.
    let stored_age = Duration::from_millis(txn::number(quarantine.value()).unwrap_or(0));
    Ok(Some(GuardKeys { id, lease: quarantine.lease(), stored_age }))
}
