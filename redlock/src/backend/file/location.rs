//! Recognises the places in which a directory cannot keep its locks exclusive.
//!
//! The restart guard only stops clients that had the old directory open. It cannot help if the
//! directory is routinely removed, or if other processes find another one at the same path.

#[cfg(target_os = "linux")]
mod private_tmp;

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use rustix::process::geteuid;

use crate::backend::fault::lacks_descriptors;
use crate::node::GuardGap;
#[cfg(target_os = "linux")]
use private_tmp::contains as is_in_private_tmp;

/// User ids below this belong to system accounts, whose files logind does not remove.
const MIN_LOGIN_UID: u32 = 1_000;

/// Why the restart guard cannot protect the directory at this absolute path, which need not exist.
///
/// # Errors
/// If the process lacks file descriptors, so that a later call may find more.
pub(super) fn guard_gap(directory: &Path) -> io::Result<Option<GuardGap>> {
    let Some((existing, missing)) = resolve(directory) else { return Ok(None) };
    let path = existing.join(missing);

    // This is the test of sd_booted(3).
    let has_logind = Path::new("/run/systemd/system").is_dir();
    if is_cleared_at_logout(&path, owner_of_files(&path, &existing), has_logind) {
        return Ok(Some(GuardGap::ClearedAtLogout));
    }

    match is_in_private_tmp(&existing) {
        Ok(is_private) => Ok(is_private.then_some(GuardGap::PrivateTmp)),
        Err(error) if lacks_descriptors(&error) => Err(error),
        // A directory that cannot be reached, or a missing /proc, is reported when it is opened.
        Err(_) => Ok(None),
    }
}

/// Splits a path into the part that exists, without symbolic links, and the rest.
fn resolve(path: &Path) -> Option<(PathBuf, &Path)> {
    for ancestor in path.ancestors() {
        if let Ok(existing) = ancestor.canonicalize() {
            return Some((existing, path.strip_prefix(ancestor).ok()?));
        }
    }

    None
}

/// The user who owns the directory's files, or will own them.
fn owner_of_files(directory: &Path, existing: &Path) -> u32 {
    if let Ok(lock) = fs::metadata(directory.join("lock")) {
        return lock.uid();
    }

    // Root gives what it creates to the owner of the parent.
    let user = geteuid();
    match fs::metadata(existing) {
        Ok(parent) if user.is_root() => parent.uid(),
        _ => user.as_raw(),
    }
}

/// `/run/user` belongs to login sessions. logind also clears `/dev/shm`, unless `RemoveIPC=no`.
fn is_cleared_at_logout(path: &Path, user: u32, has_logind: bool) -> bool {
    if path.starts_with("/run/user") {
        return true;
    }

    has_logind && user >= MIN_LOGIN_UID && path.starts_with("/dev/shm")
}

#[cfg(not(target_os = "linux"))]
#[allow(clippy::unnecessary_wraps, reason = "it can fail on Linux")]
fn is_in_private_tmp(_folder: &Path) -> io::Result<bool> {
    Ok(false)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_login_users_places_are_cleared_at_logout() {
        for (path, user, has_logind, is_cleared) in [
            ("/dev/shm/locks", 1_000, true, true),
            ("/run/user/1000/locks", 1_000, false, true),
            // Only logind clears `/dev/shm` at logout, and it spares the files of system accounts.
            ("/dev/shm/locks", 1_000, false, false),
            ("/dev/shm/locks", 999, true, false),
            ("/run/lock/locks", 1_000, true, false),
            ("/run/users/locks", 1_000, true, false),
        ] {
            assert_eq!(is_cleared_at_logout(Path::new(path), user, has_logind), is_cleared, "{path} {user}");
        }
    }
}
