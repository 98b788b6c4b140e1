//! Recognises lock names that probably differ from the intended one.
//!
//! They are never corrected, because running clients may hold locks with them.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;

use redlock::LockName;

use crate::executable::{is_executable, is_script};
use crate::exit::CliError;
use crate::log;

/// Fails if a job with this name would probably not exclude its other runs.
pub(crate) fn validate(name: &LockName) -> Result<(), CliError> {
    // A name that comes from `find` is spelled like its file, however odd that is.
    if let Some(damage) = name.likely_mistake()
        && !is_path_of_data(name)
    {
        return Err(CliError::Usage(format!(
            "{} {damage}, so this job would not exclude those with the intended name. Correcting it moves the \
             lock, so stop every client that has this setting first",
            mention(name)
        )));
    }

    // A script that locks `$0` gets another name for each way of calling it, and after a `cd`
    // that path may lead nowhere. Never resolve the name as a path: that would move the lock, and
    // differ between machines.
    let is_relative = name.as_bytes().starts_with(b"./") || name.as_bytes().starts_with(b"../");
    if is_relative && !is_path_of_data(name) {
        return Err(CliError::Usage(format!(
            "{} is the relative path of a program or of a missing file, but names are compared as text, so this \
             job would not exclude one that spells the path differently. Use a fixed name or an absolute path. \
             That moves the lock, so stop every client that has this setting first",
            mention(name)
        )));
    }

    Ok(())
}

fn is_path_of_data(name: &LockName) -> bool {
    let path = Path::new(OsStr::from_bytes(name.as_bytes()));
    path.exists() && !is_executable(path) && !is_script(path)
}

/// For subcommands that accept every name, because a program can hold a lock with any.
pub(crate) fn warn_if_damaged(name: &LockName) {
    let Some(damage) = name.likely_mistake() else { return };

    log::warn(format_args!(
        "warning: {} {damage}; it is used as it is, so clients with the intended name use another lock",
        mention(name)
    ));
}

/// Refers to a suspicious name in a message, and quotes it unless it may contain a secret.
fn mention(name: &LockName) -> String {
    let text = String::from_utf8_lossy(name.as_bytes());

    // A lost line break or quote can join the name with a URL or with the next variable.
    let may_have_secret = text.contains(['@', '=']) || text.trim().contains(['\n', '\r']);
    if may_have_secret { "the name".to_owned() } else { format!("the name {text:?}") }
}
