//! Errors of extending and releasing a held lock.

use crate::engine::fleet::report::{NodeReport, Nodes};
use crate::id::{LockName, debug_as_message};
use crate::protocol::LostReason;
use crate::telemetry::{ReleaseEnd, RenewalEnd};

/// The lock was not extended. It stays valid until its previous `valid_until`.
#[derive(Clone, thiserror::Error)]
#[non_exhaustive]
pub enum ExtendError {
    /// The lock was lost, so there is nothing to extend.
    #[error("the lock is lost: {0}")]
    Lost(LostReason),
    /// The lock was released by its guard.
    #[error("the lock has been released")]
    Released,
    /// Too few nodes extended the lock in time.
    #[error("no quorum of nodes extended {name} in time ({})", Nodes(nodes))]
    Failed {
        /// The lock.
        name: LockName,
        /// The reply of each node.
        nodes: Vec<NodeReport>,
    },
}

debug_as_message!(ExtendError);

/// The lock was no longer held when it was released, or the release could not be confirmed. You
/// need not do anything: whatever is left on the nodes is released in the background, and expires
/// after its TTL at the latest.
#[derive(Clone, thiserror::Error)]
#[non_exhaustive]
pub enum ReleaseError {
    /// The lock was lost before the release. Recent work under it may have overlapped with another
    /// holder.
    #[error("{name} was no longer held when it was released{}", reason_suffix(*reason))]
    NotHeld {
        /// The lock.
        name: LockName,
        /// How it was lost, if this was noticed before the release.
        reason: Option<LostReason>,
    },
    /// Too few nodes replied, so it is not certain that the lock was held to the end.
    #[error(
        "the release of {name} is not confirmed by a quorum yet; it continues in the background ({})",
        Nodes(nodes)
    )]
    Unconfirmed {
        /// The lock.
        name: LockName,
        /// The reply of each node. "Granted" means "released" here.
        nodes: Vec<NodeReport>,
    },
}

debug_as_message!(ReleaseError);

fn reason_suffix(reason: Option<LostReason>) -> String {
    reason.map(|reason| format!(": {reason}")).unwrap_or_default()
}

/// How metrics count a renewal with this result.
pub(crate) fn renewal_end<T>(result: &Result<T, ExtendError>) -> RenewalEnd {
    match result {
        Ok(_) => RenewalEnd::Extended,
        Err(ExtendError::Failed { .. }) => RenewalEnd::Failed,
        Err(ExtendError::Lost(_)) => RenewalEnd::Lost,
        Err(ExtendError::Released) => RenewalEnd::Released,
    }
}

/// How metrics count an explicit release with this result.
pub(crate) fn release_end(result: &Result<(), ReleaseError>) -> ReleaseEnd {
    match result {
        Ok(()) => ReleaseEnd::Confirmed,
        Err(ReleaseError::NotHeld { .. }) => ReleaseEnd::NotHeld,
        Err(ReleaseError::Unconfirmed { .. }) => ReleaseEnd::Unconfirmed,
    }
}
