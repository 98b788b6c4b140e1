//! Warns while a planned failover could give a lock a second holder.

use std::sync::Mutex;
use std::time::Duration;

use crate::backend::common::endpoint::Endpoint;
use crate::backend::redis::session::state::NodeState;
use crate::env::lock;
use crate::id::Instant;
use crate::protocol::safety::failover::Gap;
use crate::telemetry::events;

/// A cause has ended when it was not seen for this long. So a replica that lags now and then gives one warning.
const RETENTION: Duration = Duration::from_secs(60);

/// A reason why the protection is off.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Cause {
    /// A replica may lack the master's writes, or its role is unknown.
    Replica(Gap<Endpoint>),
    /// The user lacks the permission for `WAIT`.
    WaitDenied,
    /// `WAIT` has failed with this error.
    WaitFails(String),
    /// This sentinel does not list the replicas.
    ListDenied(Endpoint),
}

/// The current causes, each with the time at which it was last seen.
#[derive(Default)]
pub(super) struct Warnings(Mutex<Vec<(Cause, Instant)>>);

/// Logs a cause, unless it is known.
pub(super) fn warn(state: &NodeState, cause: Cause) {
    let is_new = state.failover.warnings.record(&cause, state.env.now());
    if is_new {
        events::failover_unprotected(&state.config.address(), &cause.description(), cause.advice());
    }
}

impl Warnings {
    /// Returns whether the cause is new.
    fn record(&self, cause: &Cause, now: Instant) -> bool {
        let mut causes = lock(&self.0);
        causes.retain(|&(_, seen_at)| is_current(seen_at, now));

        if let Some((_, seen_at)) = causes.iter_mut().find(|(known, _)| known == cause) {
            *seen_at = now;
            return false;
        }

        causes.push((cause.clone(), now));
        true
    }

    pub(super) fn current(&self, now: Instant) -> Vec<Cause> {
        let causes = lock(&self.0);
        let current = causes.iter().filter(|&&(_, seen_at)| is_current(seen_at, now));
        current.map(|(cause, _)| cause.clone()).collect()
    }
}

fn is_current(seen_at: Instant, now: Instant) -> bool {
    now.saturating_since(seen_at) < RETENTION
}

impl Cause {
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
                    "the replica {replica} has left its master, and neither it nor every sentinel replies"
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
                "order no failover until that replica is in sync, or stop it"
            }
            Self::Replica(Gap::Unexplained(_)) => "order no failover until every sentinel replies",
            Self::WaitDenied => {
                "add the permission +wait on the master and its replicas, and restart the client"
            }
            Self::WaitFails(_) => "let the master accept WAIT, and one more connection from each client",
            Self::ListDenied(_) => "add the permission +sentinel|replicas on every sentinel",
        }
    }
}
