//! The environment variables that several modules read or set.

/// The variable with the password of nodes whose URL has none.
pub(crate) const PASSWORD: &str = "REDLOCK_PASSWORD";

/// The variable that tells a command the name of its lock.
pub(crate) const LOCK_NAME: &str = "REDLOCK_NAME";

/// The variable with the fencing token of a command's lock, or the epoch of its leadership.
pub(crate) const FENCING_TOKEN: &str = "REDLOCK_FENCING_TOKEN";
