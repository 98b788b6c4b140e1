//! The outcomes of renewals and releases, for their metrics.

/// How a renewal ended.
#[derive(Debug, Clone, Copy)]
pub(crate) enum RenewalEnd {
    /// A quorum has granted in time.
    Extended,
    /// No quorum has granted in time. The old validity remains.
    Failed,
    /// The lock is lost.
    Lost,
    /// The lock was released meanwhile.
    Released,
}

/// How an explicit release ended.
#[derive(Debug, Clone, Copy)]
pub(crate) enum ReleaseEnd {
    /// A quorum has confirmed the release.
    Confirmed,
    /// The lock was lost before the release.
    NotHeld,
    /// Too few nodes have replied to decide that.
    Unconfirmed,
}

impl RenewalEnd {
    /// The labels, in the order of the variants.
    pub(super) const LABELS: &[&str] = &["extended", "failed", "lost", "released"];
}

impl ReleaseEnd {
    /// The labels, in the order of the variants.
    pub(super) const LABELS: &[&str] = &["confirmed", "not_held", "unconfirmed"];
}
