//! Lets a program react to an error without parsing its text: busy or down, when to retry, what to tell its
//! own callers.

use std::time::Duration;

use super::{AcquireError, RunError};
use crate::engine::fleet::report::{NodeReport, NodeVote};
use crate::id::LockName;
use crate::node::RefusalReason;

impl AcquireError {
    /// Whether the lock was not available in time, although the nodes are healthy: [`AcquireError::Busy`], or
    /// [`AcquireError::NoPermit`] for a semaphore.
    /// A job that is [not due](AcquireError::NotDue) counts too.
    pub fn is_busy(&self) -> bool {
        matches!(self, Self::Busy { .. } | Self::NotDue(_) | Self::NoPermit { .. })
    }

    /// Whether too few nodes reply or are allowed to grant, regardless of who holds the lock:
    /// [`AcquireError::Unavailable`]. An error that is neither this nor [busy](AcquireError::is_busy) needs a
    /// change in the program or its settings, or another process, as after [`AcquireError::ShutDown`].
    /// [`AcquireError::LostBeforeStart`] counts as unavailable.
    pub fn is_unavailable(&self) -> bool {
        matches!(self, Self::Unavailable { .. } | Self::LostBeforeStart { .. })
    }

    /// Whether this process asked for more locks than it could acquire in time, so that the call ran out of time
    /// while it waited for its turn to ask. No node is at fault. Such an error is also
    /// [unavailable](AcquireError::is_unavailable).
    ///
    /// `try_acquire` waits for capacity for up to a second, or two node timeouts if that is longer.
    /// `retries(n)` waits that long for each attempt. Queries wait without a limit. Identical calls to
    /// `look`, `leader` or `readiness` share requests, as do the observers of an election.
    pub fn is_overloaded(&self) -> bool {
        matches!(self, Self::Unavailable { nodes, .. } if nodes.is_empty())
    }

    /// The time until the nodes free the lock of a holder that no longer renews it, until a job is due, or
    /// until enough quarantines have ended. For a held lock it is the upper bound for a dead holder, not a
    /// recommended delay: a live one usually releases much earlier, and may also renew. `None` if the time is
    /// not known, or if waiting does not help. For an outage it is
    /// [`Readiness::ready_in`](crate::Readiness::ready_in).
    pub fn retry_after(&self) -> Option<Duration> {
        match self {
            Self::NotDue(period) => Some(period.remaining),
            Self::Busy { holder: Some(holder), .. } => holder.remaining,
            Self::Busy { nodes, .. } => free_in(nodes),
            Self::NoPermit { holders, .. } => holders.iter().filter_map(|holder| holder.remaining).min(),
            Self::Unavailable { .. } => {
                let readiness = self.readiness()?;
                if readiness.needs_people() {
                    return None;
                }

                readiness.ready_in()
            }
            _ => None,
        }
    }

    /// A short text for untrusted callers, for example in an HTTP response. It does not contain any address,
    /// holder or name. For logs use `Display`.
    pub fn public_text(&self) -> &'static str {
        match self {
            Self::Busy { .. } | Self::NoPermit { .. } => "the lock is busy",
            Self::Unavailable { .. } => "locks are not available at the moment",
            Self::NotDue(_) => "the job is not due yet",
            Self::LostBeforeStart { .. } => "the lock was lost before the job could start",
            Self::InvalidPeriod { .. } | Self::PeriodNotExclusive | Self::PeriodUnsupported { .. } => {
                "the lock's period cannot be used"
            }
            Self::InvalidName(_) => "the lock's name cannot be used",
            Self::DuplicateName { .. } => "the same lock was asked for twice",
            Self::InvalidTtl(_) | Self::TtlAboveMax { .. } => "the lock's TTL cannot be used",
            Self::LeastTimeAboveMax { .. } | Self::EndsWithHolder { .. } => {
                "the minimum hold time cannot be used"
            }
            Self::SharingUnsupported { .. } => "the lock cannot be shared",
            Self::InvalidPermits { .. } => "the number of permits cannot be used",
            Self::NodeSetChanged { .. } => "this program must be restarted before it gets a lock",
            Self::Forked => "this process must reconnect before it gets a lock",
            Self::Random(_) => "no lock can be requested at the moment",
            Self::ShutDown => "this program no longer acquires locks",
            Self::NoDefault => "this program is not set up for locks",
        }
    }

    /// The name of the lock, for [`AcquireError::Busy`], [`AcquireError::NoPermit`] and
    /// [`AcquireError::Unavailable`].
    pub fn name(&self) -> Option<&LockName> {
        match self {
            Self::NotDue(period) => Some(&period.name),
            Self::LostBeforeStart { name, .. }
            | Self::Busy { name, .. }
            | Self::NoPermit { name, .. }
            | Self::Unavailable { name, .. } => Some(name),
            _ => None,
        }
    }
}

impl RunError {
    /// As [`AcquireError::is_busy`]: the work did not run. `false` if the lock was lost.
    pub fn is_busy(&self) -> bool {
        self.not_acquired().is_some_and(AcquireError::is_busy)
    }

    /// As [`AcquireError::is_unavailable`]: the work did not run. `false` if the lock was lost.
    pub fn is_unavailable(&self) -> bool {
        self.not_acquired().is_some_and(AcquireError::is_unavailable)
    }

    /// As [`AcquireError::is_overloaded`]: the work did not run. `false` if the lock was lost.
    pub fn is_overloaded(&self) -> bool {
        self.not_acquired().is_some_and(AcquireError::is_overloaded)
    }

    /// As [`AcquireError::retry_after`]. `None` if the lock was lost, because the work has begun and may not
    /// be safe to repeat.
    pub fn retry_after(&self) -> Option<Duration> {
        self.not_acquired()?.retry_after()
    }

    /// As [`AcquireError::public_text`].
    pub fn public_text(&self) -> &'static str {
        match self {
            Self::Acquire(error) => error.public_text(),
            Self::Lost(_) => "the lock was lost, and the work was cancelled",
        }
    }

    fn not_acquired(&self) -> Option<&AcquireError> {
        match self {
            Self::Acquire(error) => Some(error),
            Self::Lost(_) => None,
        }
    }
}

/// When a quorum of nodes will have freed the lock, unless it is renewed.
fn free_in(nodes: &[NodeReport]) -> Option<Duration> {
    let size = nodes.first()?.quorum.size();

    // The expiry that completes the quorum frees the lock.
    let mut left: Vec<Duration> = nodes.iter().filter_map(node_free_in).collect();
    left.sort_unstable();
    let wait = *left.get(size - 1)?;

    // A lock that is free by now may be on its way to another waiter, who can hold it for any time.
    if wait.is_zero() { None } else { Some(wait) }
}

/// When one node will have freed the lock. An inspection is more recent than the vote.
fn node_free_in(node: &NodeReport) -> Option<Duration> {
    if node.free_in.is_some() {
        return node.free_in;
    }

    match &node.vote {
        NodeVote::Granted => Some(Duration::ZERO),
        NodeVote::Refused(refusal) if refusal.reason == RefusalReason::Held => refusal.remaining,
        _ => None,
    }
}
