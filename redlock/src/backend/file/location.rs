//! Recognises the places in which a directory cannot keep its locks exclusive.
//!
//! The restart guard only stops clients that had the old directory open. It cannot help if the
//! directory is routinely removed, or if other processes find another one at the same path.

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use rustix::process::geteuid;

use crate::backend::common::failure::lacks_descriptors;
use crate::node::GuardGap;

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

/// Whether the folder is on a mount that systemd has made for one service's `PrivateTmp`.
#[cfg(target_os = "linux")]
fn is_in_private_tmp(folder: &Path) -> io::Result<bool> {
    use std::os::fd::AsRawFd as _;

    use rustix::fs::{Mode, OFlags, open};

    // Ask the kernel for the mount, because the table also lists mounts that others hide.
    let opened = open(folder, OFlags::PATH | OFlags::CLOEXEC, Mode::empty())?;
    let info = fs::read_to_string(format!("/proc/self/fdinfo/{}", opened.as_raw_fd()))?;
    let Some(id) = info.lines().find_map(|line| line.strip_prefix("mnt_id:")) else { return Ok(false) };

    let table = fs::read("/proc/self/mountinfo")?;
    let table = String::from_utf8_lossy(&table);
    Ok(root_of_mount(&table, id.trim()).is_some_and(|root| root.contains("/systemd-private-")))
}

#[cfg(not(target_os = "linux"))]
#[allow(clippy::unnecessary_wraps, reason = "it can fail on Linux")]
fn is_in_private_tmp(_folder: &Path) -> io::Result<bool> {
    Ok(false)
}

/// The folder of its file system that a mount shows. `table` is `mountinfo` in proc(5).
#[cfg(target_os = "linux")]
fn root_of_mount<'a>(table: &'a str, id: &str) -> Option<&'a str> {
    let line = table.lines().find(|line| line.split(' ').next() == Some(id))?;
    line.split(' ').nth(3)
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
