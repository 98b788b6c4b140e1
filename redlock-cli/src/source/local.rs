//! Where `--local` keeps its locks. Every process of a user must find the directory, whatever its
//! environment is.
//!
//! `XDG_RUNTIME_DIR` does not qualify: cron jobs do not have it, and it is removed when the user
//! logs out. `HOME` can be set to anything, and is often on a network. `/run/lock` is meant for
//! locks, and only a boot empties it. `/var/tmp` may lose files that were not used for a month, but
//! none that a process has open.
//!
//! Each user has a separate directory, because any user could fill or block a common one.

use std::fs::{DirBuilder, symlink_metadata};
use std::io::ErrorKind;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use redlock::backend::file::FileConfig;
use rustix::process::geteuid;

use crate::exit::CliError;
use crate::log;
use crate::mounts::{self, Mount};

/// The usual parent of the directory.
const PREFERRED: &str = "/run/lock";
/// For systems without `/run/lock`, or where only root may write there.
const FALLBACK: &str = "/var/tmp";

/// This user's directory for locks. It is created if it is missing.
pub(super) fn directory() -> Result<FileConfig, CliError> {
    let user = geteuid().as_raw();
    let parent = parent_directory(user);
    let directory = parent.join(format!("redlock-{user}"));

    let own = mounts::containing(parent, "self");
    let first = mounts::containing(parent, "1");
    if own.is_some_and(|own| is_private_mount(parent, &own, first.as_ref())) {
        log::warn(format_args!(
            "--local: this process has a private {}, as with systemd's PrivateTmp, so processes outside do not see its locks \
             and can hold them too; give all of them --nodes file:///DIRECTORY with a directory that they share",
            parent.display()
        ));
    }
    match ensure_private(&directory, user) {
        Ok(()) => Ok(FileConfig::new(directory)),
        Err(why) => Err(CliError::Misconfigured(format!("--local: {}: {why}", directory.display()))),
    }
}

fn parent_directory(user: u32) -> &'static Path {
    // Sticky and writable for all, as `/tmp` is.
    let may_write = symlink_metadata(PREFERRED)
        .is_ok_and(|found| found.is_dir() && (user == 0 || found.mode() & 0o1002 == 0o1002));
    Path::new(if may_write { PREFERRED } else { FALLBACK })
}

/// Whether other processes of the machine have another folder at this path. `first` is its mount in
/// the first process, unless `/proc` hides that.
fn is_private_mount(path: &Path, own: &Mount, first: Option<&Mount>) -> bool {
    if own.point != path {
        return false;
    }

    match first {
        Some(first) => first.device != own.device || path_on_device(path, first) != path_on_device(path, own),
        // PrivateTmp=disconnected mounts a file system in memory.
        None => path == Path::new(FALLBACK) && own.file_system.starts_with("tmpfs "),
    }
}

/// The path from the root of the mounted file system.
fn path_on_device(path: &Path, mount: &Mount) -> PathBuf {
    mount.root.join(path.strip_prefix(&mount.point).unwrap_or(path))
}

/// Creates the directory if it is missing, and refuses one that another user can change.
fn ensure_private(directory: &PathBuf, user: u32) -> Result<(), String> {
    match DirBuilder::new().mode(0o700).create(directory) {
        Ok(()) => {}
        Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
        Err(error) => return Err(format!("it cannot be created: {error}")),
    }
    // Links are not followed, because other users may write to the parent directory.
    let found = symlink_metadata(directory).map_err(|error| error.to_string())?;
    if !found.is_dir() {
        return Err("it is not a directory".to_owned());
    }
    if found.uid() != user {
        return Err(format!("it belongs to user {}, not to {user}", found.uid()));
    }
    if found.mode() & 0o077 != 0 {
        return Err("other users can access it; restrict it with chmod 700".to_owned());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::fs::{self, Permissions};
    use std::os::unix::fs::{PermissionsExt as _, symlink};

    use super::*;

    #[test]
    fn private_mount_is_recognised() {
        let mount = |device: &str, root: &str, point: &str, kind: &str| Mount {
            device: device.into(),
            root: root.into(),
            point: point.into(),
            file_system: format!("{kind} none rw"),
        };
        let (disk, memory) = (mount("8:1", "/", "/", "ext4"), mount("0:9", "/", FALLBACK, "tmpfs"));
        let (same, unit) =
            (mount("8:1", FALLBACK, FALLBACK, "ext4"), mount("8:1", "/var/tmp/unit/tmp", FALLBACK, "ext4"));

        let is_private = |own, first| is_private_mount(Path::new(FALLBACK), own, first);
        assert!(
            is_private(&unit, Some(&disk)) && is_private(&memory, Some(&disk)) && is_private(&memory, None)
        );
        assert!(
            !is_private(&disk, None)
                && !is_private(&same, Some(&disk))
                && !is_private(&memory, Some(&memory))
        );
    }

    #[test]
    fn only_a_private_directory_is_accepted() {
        let user = geteuid().as_raw();
        let place = tempfile::tempdir().unwrap();
        let directory = place.path().join("locks");
        assert_eq!(ensure_private(&directory, user), Ok(()));
        assert_eq!(fs::metadata(&directory).unwrap().mode() & 0o777, 0o700);
        assert_eq!(ensure_private(&directory, user), Ok(()), "it is there now");
        assert!(ensure_private(&directory, user + 1).unwrap_err().contains("belongs to user"));
        fs::set_permissions(&directory, Permissions::from_mode(0o777)).unwrap();
        assert!(ensure_private(&directory, user).unwrap_err().contains("other users"));
        let link = place.path().join("link");
        symlink(&directory, &link).unwrap();
        assert_eq!(ensure_private(&link, user), Err("it is not a directory".to_owned()));
        assert!(ensure_private(&directory.join("a/b"), user).unwrap_err().contains("cannot be created"));
    }
}
