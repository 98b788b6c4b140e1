//! Every client-side rule that can cause two holders.

pub(crate) mod admit;
pub(crate) mod clocks;
pub(crate) mod lease;
pub(crate) mod lost;
pub(crate) mod membership;
pub(crate) mod period;
pub(crate) mod query;
pub(crate) mod quorum;
pub(crate) mod restart;
pub(crate) mod revoke;
pub(crate) mod session;
