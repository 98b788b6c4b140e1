//! A node's report of its configuration.

use std::fmt;
use std::net::IpAddr;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;

use super::{ClockReading, Expiring, Finding, Forecast, NodeError};
use crate::id::{Incarnation, Ttl};

/// A node's report of its configuration. Contains findings about this node alone, and values that
/// are compared with those of other nodes.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct Examination {
    /// The findings. Empty if nothing is known.
    pub findings: Vec<Finding>,
    /// The machine on which it runs, as named in the configuration. `None` for a node in this
    /// process or on several machines.
    pub host: Option<String>,
    /// The node's own name for what it does when its memory is full.
    pub eviction_policy: Option<String>,
    /// A reading of its clock.
    pub clock: Option<ClockReading>,
    /// The durations of a few round trips, for requests that need no processing time.
    pub round_trips: Vec<Duration>,
    /// The state of its append only file. `None` for a store that `trustAof` does not apply to.
    pub(crate) aof: Option<AofSetup>,
    /// For each configured member that does not serve, a sentence with its address and the reason.
    pub(crate) absent_members: Vec<String>,
    /// The rest of a quarantine that only this client knows, because the store has no marker.
    pub(crate) quarantine: Option<Duration>,
    /// The certificates that expire soon.
    pub(crate) expiring: Expiring,
    /// How close each of its servers is to its limits.
    pub(crate) forecasts: Vec<Forecast>,
    /// The examined processes, as their grants name them. Empty if the store names none.
    pub(crate) processes: Vec<Incarnation>,
    /// Tests whether a planned failover is protected.
    pub(crate) diagnosis: Option<Diagnosis>,
    /// Tests whether all addresses and connections lead to one store.
    pub(crate) address_check: Option<Diagnosis>,
    /// Replaces general advice that would be wrong for this node's topology.
    pub(crate) advise: Option<fn(&Finding) -> Option<&'static str>>,
}

/// The durations of a client that a [`Diagnosis`] compares with the servers' settings.
#[derive(Debug, Clone, Copy)]
#[cfg_attr(not(feature = "redis"), allow(dead_code, reason = "only the checks of Sentinel need them"))]
pub(crate) struct LockDurations {
    /// The default TTL.
    pub(crate) ttl: Ttl,
    /// The [leeway](super::AcquireRequest::leeway) of a lock with that TTL.
    pub(crate) leeway: Duration,
    /// The minimum time for which a new server grants nothing. Zero without the restart guard.
    pub(crate) quarantine: Duration,
}

/// Further checks that wait for other servers. They run only on demand, so they delay no client's
/// start.
#[derive(Clone)]
pub(crate) struct Diagnosis<T = Finding>(Arc<AssertUnwindSafe<Box<Diagnose<T>>>>);

type Diagnose<T> = dyn Fn(LockDurations) -> BoxFuture<'static, Vec<T>> + Send + Sync;

impl<T> Diagnosis<T> {
    #[cfg(feature = "_server")]
    pub(crate) fn new(
        diagnose: impl Fn(LockDurations) -> BoxFuture<'static, Vec<T>> + Send + Sync + 'static,
    ) -> Self {
        Self(Arc::new(AssertUnwindSafe(Box::new(diagnose))))
    }

    /// Returns the findings for locks with these durations.
    pub(crate) fn run(&self, locks: LockDurations) -> BoxFuture<'static, Vec<T>> {
        (self.0.0)(locks)
    }
}

impl<T> fmt::Debug for Diagnosis<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Diagnosis").finish_non_exhaustive()
    }
}

/// The differences between a Redis and one that `trustAof` can trust.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct AofSetup {
    /// The lines that its configuration needs.
    pub(crate) missing_settings: Vec<&'static str>,
    /// Whether it drops locks when it replays the file, because its default user lacks permissions.
    pub(crate) drops_locks: bool,
    /// Whether those permissions matter, but are not known.
    pub(crate) is_replay_unchecked: bool,
    pub(crate) defects: Vec<AofDefect>,
    pub(crate) access: SettingsAccess,
}

/// A way in which a Redis loses confirmed writes although it syncs each one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[cfg_attr(not(feature = "redis"), allow(dead_code))]
pub(crate) struct AofDefect {
    pub(crate) cause: &'static str,
    pub(crate) remedy: &'static str,
}

/// Whether a client can read the persistence settings of a Redis.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[cfg_attr(not(feature = "redis"), allow(dead_code))]
pub(crate) enum SettingsAccess {
    /// The client can read them.
    #[default]
    Readable,
    /// The user lacks the permission, or is not expected to have it.
    Denied { user: String },
    /// The server shows them to nobody.
    Hidden,
}

impl Examination {
    /// An examination with these findings and no readings.
    pub fn new(findings: Vec<Finding>) -> Self {
        Self { findings, ..Self::default() }
    }

    /// Replaces the general advice with the store's own, if it has any for this finding.
    pub(crate) fn with_own_advice(&self, finding: Finding) -> Finding {
        match self.advise.and_then(|advise| advise(&finding)) {
            Some(advice) => finding.with_advice(advice),
            None => finding,
        }
    }

    /// Records the failed members of a node of several servers. Fails if none was examined, or if
    /// an error is lasting.
    #[cfg_attr(not(any(feature = "redis", feature = "memcached")), allow(dead_code))]
    pub(crate) fn with_failed_members(self, failed: Vec<NodeError>) -> Result<Self, NodeError> {
        let is_none_examined = self.processes.is_empty();
        for error in &failed {
            if is_none_examined || !error.kind.is_transient() {
                return Err(error.clone());
            }
        }

        let absent_members = failed.into_iter().map(|error| error.detail).collect();
        Ok(Self { absent_members, ..self })
    }
}

/// Whether a host name or address certainly means this machine. Names are not resolved.
pub(crate) fn is_this_machine(host: &str) -> bool {
    host == "localhost" || host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
}
