//! The outcomes of renewals, releases and steps, for their metrics.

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

/// How a step ended.
#[derive(Debug, Clone, Copy)]
pub(crate) enum StepEnd {
    /// The step was done within its stated time.
    Done,
    /// The step was done, but took longer than stated.
    Overdue,
    /// The step was dropped before it was done.
    Abandoned,
    /// The step was not allowed to start.
    Refused,
}

impl StepEnd {
    /// The labels, in the order of the variants.
    pub(super) const LABELS: &[&str] = &["done", "overdue", "abandoned", "refused"];
}

impl RenewalEnd {
    /// The labels, in the order of the variants.
    pub(super) const LABELS: &[&str] = &["extended", "failed", "lost", "released"];
}

impl ReleaseEnd {
    /// The labels, in the order of the variants.
    pub(super) const LABELS: &[&str] = &["confirmed", "not_held", "unconfirmed"];
}
