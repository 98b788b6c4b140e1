//! The reason why a setting or a permission is unknown.

use crate::backend::fault::Fault;
use crate::node::Cause;

/// Why a value could not be read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Unread {
    pub(super) reason: String,
    /// Whether the user lacks, or may lack, a permission. If not, the read failed for another
    /// reason.
    pub(super) is_about_permissions: bool,
}

impl Unread {
    pub(super) fn new(reason: impl Into<String>) -> Self {
        Self { reason: reason.into(), is_about_permissions: false }
    }

    pub(super) fn denied(reason: impl Into<String>) -> Self {
        Self { reason: reason.into(), is_about_permissions: true }
    }
}

/// Converts a failure into an [`Unread`]. Strips the arguments that the server echoes, so that
/// identical reasons are only reported once.
pub(super) fn unread(failure: &Fault) -> Unread {
    let reason = failure.detail().split(", with args").next().unwrap_or_default();
    if failure.cause == Cause::NoPermission { Unread::denied(reason) } else { Unread::new(reason) }
}
