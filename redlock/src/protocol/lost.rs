//! Why a lock is no longer held.

/// Why a lock was lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, thiserror::Error)]
#[non_exhaustive]
pub enum LostReason {
    /// Its validity ended before a renewal succeeded.
    #[error("its validity ended before a quorum renewed it")]
    Expired,
    /// A majority of nodes report that somebody else holds the lock, or the only node lost its data
    /// and has since issued a higher fencing token.
    #[error("a majority of nodes says that somebody else holds it, or has held it meanwhile")]
    Superseded,
    /// Too many nodes have lost the lock's key for a quorum to remain.
    #[error("so many nodes have lost its key that no quorum is left")]
    Missing,
    /// The clocks of a quorum of nodes have moved ahead of ours by more than the lock had left.
    /// Either our clock stood still, as in a paused virtual machine, or theirs were set. The lock
    /// may therefore have expired on the nodes although it was still valid by our clock.
    #[error("the clocks of a quorum of nodes have jumped or drifted relative to this machine's")]
    ClockMoved,
    /// Renewal ended at the limit of [`Lock::renew_at_most`](crate::Lock::renew_at_most)
    /// (`renewLimit`), and then the validity ended.
    #[error("its renewLimit was reached")]
    RenewLimit,
    /// Somebody has revoked the lock ([`Locks::revoke`](crate::Locks::revoke)). Other clients
    /// cannot acquire it until the time at which its validity would have ended anyway.
    #[error("it was revoked")]
    Revoked,
    /// The lock was acquired before this process was forked, and belongs to the parent.
    #[error("it belongs to the parent of this forked process: build Locks after the fork")]
    Forked,
    /// Nodes lost their data, and a client with a smaller `maxExpiration` started their quarantine.
    /// That quarantine could end while this lock is still valid.
    #[error(
        "the nodes were restarted or flushed, and a client with a smaller maxExpiration has set them up; give \
         all clients the same value"
    )]
    MaxTtlLowered,
    /// Renewal ended because the leader's work stalled. Either it sent no heartbeat within
    /// [`Election::heartbeat_timeout`](crate::Election::heartbeat_timeout), or its
    /// [work token](crate::Held::working) outlived the grace period.
    #[error("its work sent no heartbeat in time, or has outlasted its grace period")]
    Stalled,
    /// Nodes belong to a different fleet from the one that granted the lock, so somebody else may
    /// hold it there. This happens when `init` has run, when the addresses now lead to other
    /// servers, or when the list of nodes mixes two fleets.
    #[error(
        "nodes belong to a different fleet from the one that granted it: `redlock init` has run, addresses \
         have moved, or the list of nodes is wrong"
    )]
    OtherFleet,
}
