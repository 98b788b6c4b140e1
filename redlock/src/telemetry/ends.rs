//! The outcomes of renewals and releases, for their metrics.

/// How a renewal ended.
#[derive(Debug, Clone, Copy)]
pub(crate) enum RenewalEnd {
    Extended,
    Failed,
    Lost,
    Released,
}

/// How an explicit release ended.
#[derive(Debug, Clone, Copy)]
pub(crate) enum ReleaseEnd {
    Confirmed,
    NotHeld,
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
