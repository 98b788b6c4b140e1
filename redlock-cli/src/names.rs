//! Recognises lock names that probably differ from the intended one.
//!
//! They are never corrected, because running clients may hold locks with them.

use redlock::LockName;

use crate::exit::CliError;
use crate::log;

/// Fails if a job with this name would probably not exclude its other runs.
pub(crate) fn validate(name: &LockName) -> Result<(), CliError> {
    let text = String::from_utf8_lossy(name.as_bytes());
    if let Some(damage) = name.likely_mistake() {
        return Err(CliError::Usage(format!(
            "the name {text:?} {damage}, so this job would not exclude those with the intended name. Correcting \
             it moves the lock, so stop every client that has this setting first"
        )));
    }

    // Never resolve the name as a path. That would move the lock, and differ between machines.
    if text.starts_with("./") || text.starts_with("../") {
        return Err(CliError::Usage(format!(
            "the name {text:?} is a relative path, but names are compared as text, so this job would not exclude \
             one that spells the path differently. Use a fixed name or an absolute path. That moves the lock, so \
             stop every client that has this setting first"
        )));
    }

    Ok(())
}

/// For subcommands that accept every name, because a program can hold a lock with any.
pub(crate) fn warn_if_damaged(name: &LockName) {
    let Some(damage) = name.likely_mistake() else { return };

    let name = String::from_utf8_lossy(name.as_bytes());
    log::warn(format_args!(
        "warning: the name {name:?} {damage}; it is used as it is, so clients with the intended name use \
         another lock"
    ));
}
