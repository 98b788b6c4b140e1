//! Warns while a planned failover could give a lock a second holder, and reports when that has
//! ended.

use std::sync::Mutex;
use std::time::Duration;

use super::SentinelState;
use crate::backend::settings::endpoint::Endpoint;
use crate::env::lock;
use crate::id::Instant;
use crate::protocol::safety::failover::Gap;
use crate::telemetry::events;

/// A cause counts as ended once it has not been seen for this long, so a replica that lags
/// intermittently only produces one warning.
const RETENTION: Duration = Duration::from_secs(60);

/// A reason why locks are not protected during a planned failover.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Risk {
    /// A replica may lack the master's writes, or its role is unknown.
    Replica(Gap<Endpoint>),
    /// The user lacks the permission for `WAIT`.
    WaitDenied,
    /// `WAIT` has failed with this error.
    WaitFails(String),
    /// This sentinel does not list the replicas.
    ListDenied(Endpoint),
}

/// When a cause counts as ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Ends {
    /// Once it has not been seen for `RETENTION`. Renewals would keep reporting it if it persisted.
    WhenUnseen,
    /// Only after [`Warnings::resolve`] was called for it, because renewals do not detect it.
    WhenResolved,
}

struct Warning {
    cause: Risk,
    seen_at: Instant,
    ends: Ends,
}

/// The causes that have been logged. This is empty only if there has been no warning since
/// protection was last reported as restored.
#[derive(Default)]
pub(super) struct Warnings(Mutex<Vec<Warning>>);

/// Logs a cause that every renewal detects again, unless it was seen recently.
pub(super) fn warn(state: &SentinelState, cause: Risk) {
    log(state, &cause, Ends::WhenUnseen);
}

/// Logs a cause that renewals do not detect, unless it was seen recently. It lasts until it is
/// resolved.
pub(super) fn warn_until_resolved(state: &SentinelState, cause: Risk) {
    log(state, &cause, Ends::WhenResolved);
}

fn log(state: &SentinelState, cause: &Risk, ends: Ends) {
    let is_new = state.failover.warnings.record(cause, ends, state.node.env.now());
    if is_new {
        events::failover_unprotected(&state.node.config.address(), &cause.description(), cause.advice());
    }
}

/// Logs that protection is restored, if all causes have ended. Call this after a renewal that every
/// replica has acknowledged.
pub(super) fn report_protection(state: &SentinelState) {
    let have_ended = state.failover.warnings.clear_if_ended(state.node.env.now());
    if have_ended {
        events::failover_protected_again(&state.node.config.address());
    }
}

impl Warnings {
    /// Records that the cause was seen, and returns whether it is new.
    fn record(&self, cause: &Risk, ends: Ends, now: Instant) -> bool {
        let mut warnings = lock(&self.0);
        let is_known = warnings.iter().any(|known| known.cause == *cause && known.is_recent(now));

        warnings.retain(|known| known.cause != *cause && !known.has_ended(now));
        warnings.push(Warning { cause: cause.clone(), seen_at: now, ends });
        !is_known
    }

    /// Marks the matching causes as resolved. Their warnings then expire `RETENTION` after the
    /// cause was last seen.
    pub(super) fn resolve(&self, is_resolved: impl Fn(&Risk) -> bool) {
        for warning in lock(&self.0).iter_mut() {
            if is_resolved(&warning.cause) {
                warning.ends = Ends::WhenUnseen;
            }
        }
    }

    /// Clears the warnings if all have ended. Returns whether any were cleared.
    fn clear_if_ended(&self, now: Instant) -> bool {
        let mut warnings = lock(&self.0);
        if warnings.is_empty() || !warnings.iter().all(|warning| warning.has_ended(now)) {
            return false;
        }

        warnings.clear();
        true
    }

    pub(super) fn current(&self, now: Instant) -> Vec<Risk> {
        let warnings = lock(&self.0);
        let current = warnings.iter().filter(|warning| warning.is_recent(now));
        current.map(|warning| warning.cause.clone()).collect()
    }
}

impl Warning {
    fn is_recent(&self, now: Instant) -> bool {
        now.saturating_since(self.seen_at) < RETENTION
    }

    fn has_ended(&self, now: Instant) -> bool {
        self.ends == Ends::WhenUnseen && !self.is_recent(now)
    }
}

impl Risk {
    /// The replica that does not receive the master's writes, if that is the cause.
    pub(super) fn detached_replica(&self) -> Option<&Endpoint> {
        if let Self::Replica(Gap::NotReplicating(replica)) = self { Some(replica) } else { None }
    }

    pub(super) fn description(&self) -> String {
        match self {
            Self::Replica(Gap::Lagging(replica)) => {
                format!(
                    "the replica {replica} does not acknowledge writes within a sixth of the TTL (1 s at most)"
                )
            }
            Self::Replica(Gap::NotReplicating(replica)) => {
                format!("the replica {replica} does not receive the master's writes")
            }
            Self::Replica(Gap::Unexplained(replica)) => {
                format!(
                    "the replica {replica} has left its master, and is not replying; at least one sentinel \
                     is not replying either"
                )
            }
            Self::WaitDenied => "the user may not run WAIT".to_owned(),
            Self::WaitFails(error) => format!("WAIT fails on a second connection to the master ({error})"),
            Self::ListDenied(sentinel) => format!("the sentinel {sentinel} refuses SENTINEL REPLICAS"),
        }
    }

    pub(super) fn advice(&self) -> &'static str {
        match self {
            Self::Replica(Gap::Lagging(_)) => {
                "repair or stop that replica before a failover; if it is only distant, raise the TTL"
            }
            Self::Replica(Gap::NotReplicating(_)) => {
                "do not start a failover until that replica is in sync, or stop it"
            }
            Self::Replica(Gap::Unexplained(_)) => "do not start a failover until every sentinel replies",
            Self::WaitDenied => "add the permission +wait on the master and its replicas",
            Self::WaitFails(_) => "let the master accept WAIT, and one more connection from each client",
            Self::ListDenied(_) => "add the permission +sentinel|replicas on every sentinel",
        }
    }
}
