//! Where `--local` keeps its locks. Every process of a user must find the directory, whatever its environment is.
//!
//! `XDG_RUNTIME_DIR` does not qualify: cron jobs do not have it, and it is removed when the user logs out. `HOME` can be set to anything,
//! and is often on a network. `/run/lock` is meant for locks, and only a boot empties it. `/var/tmp` may lose files that were not used
//! for a month, but none that a process has open.
//!
//! Each user has a separate directory, because any user could fill or block a common one.

use std::fs::{DirBuilder, symlink_metadata};
use std::io::ErrorKind;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use redlock::backend::file::FileConfig;
use rustix::process::geteuid;

use crate::exit::CliError;

const PREFERRED: &str = "/run/lock";
/// For systems without `/run/lock`, or where only root may write there.
const FALLBACK: &str = "/var/tmp";

/// This user's directory for locks. It is created if it is missing.
pub(super) fn directory() -> Result<FileConfig, CliError> {
    let user = geteuid().as_raw();
    let directory = parent_directory(user).join(format!("redlock-{user}"));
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
        return Err("other users may use it; chmod 700".to_owned());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::fs::{self, Permissions};
    use std::os::unix::fs::{PermissionsExt as _, symlink};

    use super::*;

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
