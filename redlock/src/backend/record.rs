//! The records of locks and periods, as far as several stores treat them alike.

pub(crate) mod main_key;
pub(crate) mod period;
#[cfg(any(feature = "memory", feature = "file"))]
pub(crate) mod rules;

use crate::node::{Refusal, RefusalReason, Reply};

/// A refusal that has a reason but no further details.
pub(crate) fn refused(reason: RefusalReason) -> Reply {
    Reply::Refused(Refusal::new(reason, None))
}
