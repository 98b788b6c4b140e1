//! The options for the safeguards against restarts, evictions, paused holders and clock drift.

use std::time::Duration;

#[cfg(doc)]
use super::BuildError;
use super::LocksBuilder;

/// # Safeguards
impl LocksBuilder {
    /// Whether nodes refuse new locks while they may have forgotten held ones, or while their
    /// clocks cannot be trusted. Enabled by default. All clients of a lock must use the same
    /// setting.
    ///
    /// After a restart, a flush or a promotion, a node does not grant new locks for
    /// [`max_ttl`](LocksBuilder::max_ttl) plus an allowance for drift. Held locks are still
    /// renewed. The nodes of a new fleet wait once too, unless the operator confirms that nobody
    /// holds a lock ([`init`](LocksBuilder::init)).
    ///
    /// While the guard is on, a node that it cannot protect is refused with
    /// [`BuildError::Unguardable`].
    pub fn restart_guard(mut self, on: bool) -> Self {
        self.settings.restart_guard = on;
        self
    }

    /// Whether the [restart guard](LocksBuilder::restart_guard) trusts a restarted Redis to have
    /// kept its locks, provided that it had `appendfsync always` before and after the restart.
    /// Disabled by default.
    ///
    /// Use it only for nodes without replicas, on disks that never lose acknowledged writes. Do not
    /// change `appendonly` or `appendfsync` while the server runs. The client checks them about
    /// every 10 s with `CONFIG GET`, which its ACL must allow.
    ///
    /// The server must also show that it has replayed its whole AOF. For that, its default user
    /// needs the permissions `~* +@all`, even if that user is `off`. The server must also not have
    /// been without clients for [`max_ttl`](LocksBuilder::max_ttl) or longer. Otherwise the restart
    /// causes a quarantine. A restart always causes one on Redis 6.0, with
    /// `aof-load-corrupt-tail-max-size`, and with `io-threads` above 1, except on Redis 7.0 to 8.0
    /// and on Valkey up to 9.0. Delete the server's data after any repair or restore.
    pub fn trust_aof(mut self, on: bool) -> Self {
        self.settings.trust_aof = on;
        self
    }

    /// Takes new locks from a Redis whose `maxmemory-policy` evicts keys, and from a memcached that
    /// has evicted items (`allowEviction`, off by default).
    ///
    /// When its memory is full, such a server can evict a held lock and grant it to a second
    /// holder. [Preflight](crate::preflight) then reports a warning instead of an error.
    pub fn allow_eviction(mut self, on: bool) -> Self {
        self.settings.allow_eviction = on;
        self
    }

    /// Whether every acquisition gets a [fencing token](crate::Held::fencing_token). Enabled by
    /// default. All clients of a lock must use the same setting, because an acquisition without a
    /// token does not advance the counter.
    pub fn fencing(mut self, on: bool) -> Self {
        self.settings.fencing = on.then_some(self.fencing_retention);
        self
    }

    /// How long the nodes keep the fencing counter of a name after its last use: 10 min by default.
    /// This bounds the memory that unused names take. It has no effect while fencing is off.
    pub fn fencing_retention(mut self, retention: Duration) -> Self {
        self.fencing_retention = retention;
        self.settings.fencing = self.settings.fencing.and(Some(retention));
        self
    }

    /// The fraction of the TTL that is reserved for clocks that run at different rates: 0.01 by
    /// default, 0 to 0.5.
    pub fn drift_factor(mut self, factor: f64) -> Self {
        self.drift_factor = factor;
        self
    }
}
