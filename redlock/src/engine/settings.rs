//! The settings of a `Locks`, and their defaults.

use std::time::Duration;

use crate::id::Ttl;
use crate::protocol::DriftFactor;
use crate::protocol::safety::restart::{DEFAULT_MAX_TTL, MaxTtlSource};

/// The default TTL. A holder survives an outage of several seconds, and a dead one blocks others no
/// longer than this.
pub(crate) const DEFAULT_TTL: Ttl = Ttl::from_const(Duration::from_secs(10));

/// The lower bound of the default timeout for one round trip of a request.
const MIN_ROUND_TRIP_TIMEOUT: Duration = Duration::from_millis(50);
/// The upper bound of the default timeout for one round trip of a request.
const MAX_ROUND_TRIP_TIMEOUT: Duration = Duration::from_millis(500);

/// How locks are acquired, renewed and released. A single lock can override some of these settings.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Settings {
    /// The TTL of locks that do not set their own.
    pub(crate) ttl: Ttl,
    /// `maxExpiration`, which no validity exceeds.
    pub(crate) max_ttl: Ttl,
    /// The origin of `max_ttl`, which decides how much of a TTL a holder may rely on.
    pub(crate) max_ttl_source: MaxTtlSource,
    /// A further limit of each validity.
    pub(crate) max_validity: Option<Ttl>,
    /// How long a node may take to reply; `None` for the default, see [`Settings::node_timeout`].
    pub(crate) node_timeout: Option<Duration>,
    /// The largest number of round trips that any of the nodes needs for a request.
    pub(crate) round_trips: u32,
    /// The share of a TTL that is reserved for clock drift.
    pub(crate) drift_factor: DriftFactor,
    /// About how often a waiting client tries again.
    pub(crate) acquire_interval: Duration,
    /// How many times a failed attempt is repeated (N retries are N + 1 attempts); `None` for no
    /// limit.
    pub(crate) max_retries: Option<u32>,
    /// How long an acquisition waits; `None` for no limit.
    pub(crate) wait_limit: Option<Duration>,
    /// How long a guard is renewed after its acquisition; `None` for no limit.
    pub(crate) renew_limit: Option<Duration>,
    /// How many times a lease is handed to the next waiter of this process before others may try; 0
    /// for never.
    pub(crate) handoff: u32,
    /// A limit on concurrent calls to the nodes, in addition to flow control.
    pub(crate) max_rounds: Option<usize>,
    /// Whether waiters use the wait queue of nodes that have one.
    pub(crate) wait_queue: bool,
    /// How long the nodes keep a lock beyond its TTL, if its holder has not released it.
    pub(crate) takeover_delay: Duration,
    /// How long the nodes keep an unused fencing counter; `None` for no fencing tokens.
    pub(crate) fencing: Option<Duration>,
    /// Whether nodes that may have lost their data, or whose clock was set, must not grant.
    pub(crate) restart_guard: bool,
    /// Whether a node that writes every change to disk is trusted to keep its data over a restart.
    pub(crate) trust_aof: bool,
    /// Whether a server that evicts keys may grant new locks.
    pub(crate) allow_eviction: bool,
    /// Whether the address of a Redis is the endpoint of a Cluster.
    pub(crate) cluster: bool,
    /// Whether a holder stores its host and process id on the nodes.
    pub(crate) describe_holder: bool,
    /// The process id to show; `None` for that of this process.
    pub(crate) holder_pid: Option<u32>,
    /// The number of the node set that this client's list of nodes belongs to.
    pub(crate) node_set: u64,
    /// How long dropping the client's last handle waits for pending releases.
    pub(crate) linger: Duration,
    /// Whether the nodes are only examined, and nothing is created on them.
    pub(crate) is_read_only: bool,
}

impl Settings {
    /// The process id that holders and candidates show.
    pub(crate) fn holder_pid(&self) -> u32 {
        self.holder_pid.unwrap_or_else(std::process::id)
    }

    pub(crate) fn new(ttl: Ttl) -> Self {
        Self {
            ttl,
            max_ttl: ttl.max(DEFAULT_MAX_TTL),
            max_ttl_source: MaxTtlSource::Unstated,
            max_validity: None,
            node_timeout: None,
            round_trips: 1,
            drift_factor: DriftFactor::DEFAULT,
            acquire_interval: Duration::from_millis(20),
            max_retries: None,
            wait_limit: None,
            renew_limit: None,
            handoff: DEFAULT_HANDOFF,
            max_rounds: None,
            wait_queue: true,
            takeover_delay: Duration::ZERO,
            fencing: Some(DEFAULT_FENCING_RETENTION),
            restart_guard: true,
            trust_aof: false,
            allow_eviction: false,
            cluster: false,
            describe_holder: true,
            holder_pid: None,
            node_set: 0,
            linger: Duration::ZERO,
            is_read_only: false,
        }
    }

    /// Sets the longest TTL, and lowers the default TTL to it if necessary.
    pub(crate) fn with_max_ttl(self, max_ttl: Ttl) -> Self {
        Self { ttl: self.ttl.min(max_ttl), max_ttl, ..self }
    }

    /// The longest TTL that a lock may have. The default TTL can exceed a `maxExpiration` that was
    /// adopted from the nodes.
    pub(crate) fn ttl_limit(&self) -> Ttl {
        self.max_ttl.max(self.ttl)
    }

    /// Splits a TTL into two parts. The holder may rely on the lock during the first. During the
    /// second, the key only stays on the nodes to keep other clients out.
    pub(crate) fn split_ttl(&self, ttl: Ttl) -> (Ttl, Duration) {
        let valid = self.max_ttl_source.reliable_part(self.max_validity.map_or(ttl, |max| max.min(ttl)));
        (valid, ttl.get().saturating_sub(valid.get()))
    }

    /// How long a node may take to reply to a request about a lock with this TTL. It never exceeds
    /// the TTL.
    pub(crate) fn node_timeout(&self, ttl: Ttl) -> Duration {
        let timeout = self.node_timeout.unwrap_or_else(|| self.default_node_timeout(ttl));
        timeout.min(ttl.get())
    }

    /// Allows a twentieth of the TTL for each round trip of a request, clamped between
    /// [`MIN_ROUND_TRIP_TIMEOUT`] and [`MAX_ROUND_TRIP_TIMEOUT`].
    fn default_node_timeout(&self, ttl: Ttl) -> Duration {
        let one_round_trip = (ttl.get() / 20).clamp(MIN_ROUND_TRIP_TIMEOUT, MAX_ROUND_TRIP_TIMEOUT);

        // Cap the total, so that there is time for a failed attempt and a successful one within one
        // TTL.
        let limit = (ttl.get() / 4).max(one_round_trip);
        one_round_trip.saturating_mul(self.round_trips).min(limit)
    }

    /// The node timeout of the longest TTL. Fixed timeouts elsewhere must be at least this long.
    pub(crate) fn max_node_timeout(&self) -> Duration {
        self.node_timeout(self.max_ttl)
    }
}

/// The longest round trip of a node that does not count as slow. A longer one leaves too little
/// headroom for a latency spike.
pub(crate) fn fast_round_trip(node_timeout: Duration) -> Duration {
    node_timeout / 4
}

/// How long the nodes keep an unused fencing counter. An expired counter restarts from the current
/// time, so this must exceed the difference between clocks. A longer time costs memory for each
/// name.
pub(crate) const DEFAULT_FENCING_RETENTION: Duration = Duration::from_secs(600);

/// The default limit on handoffs of one lease within a process. A higher limit is faster, but less
/// fair to other processes. A hundred waiters for one lock on loopback take about 1.3 times as long
/// with a limit of 64 as with 128.
pub(crate) const DEFAULT_HANDOFF: u32 = 128;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timeout_grows_with_the_round_trips_of_a_node() {
        let timeout = |millis: u64, round_trips| {
            let ttl = Ttl::from_const(Duration::from_millis(millis));
            Settings { round_trips, ..Settings::new(ttl) }.node_timeout(ttl).as_millis()
        };
        assert_eq!([1, 3, 4, 9].map(|round_trips| timeout(2_000, round_trips)), [100, 300, 400, 500]);
        assert_eq!([1, 4].map(|round_trips| timeout(60_000, round_trips)), [500, 2_000]);
        assert_eq!([1, 4].map(|round_trips| timeout(100, round_trips)), [50, 50]);
        assert_eq!(timeout(20, 4), 20);
    }
}
