//! Settings for managed Redis services. Each of them weakens the guarantee: see `docs/hosting.md`.

use super::LocksBuilder;

impl LocksBuilder {
    /// Accepts a Redis whose `maxmemory-policy` evicts keys (`allowEviction`, off by default).
    ///
    /// When its memory is full, such a server can evict a held lock and grant it to a second holder.
    /// [Preflight](crate::preflight) then reports a warning instead of an error.
    pub fn allow_eviction(mut self, on: bool) -> Self {
        self.settings.allow_eviction = on;
        self
    }

    /// Treats each Redis host as the endpoint of a whole Redis Cluster (`cluster`, off by default). Give one
    /// address for each Cluster. Sentinels and Unix sockets are not affected.
    ///
    /// The [restart guard](Self::restart_guard) does not cover a Cluster: after a failover or restart it can
    /// grant a held lock again.
    pub fn cluster(mut self, on: bool) -> Self {
        self.settings.cluster = on;
        self
    }
}
