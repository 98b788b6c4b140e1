//! Files that other programs may read at any time.

use std::fs::{self, File, Permissions};
use std::io::{self, Write as _};
use std::path::Path;

/// Replaces the content of a file in one step: readers see the old text or the new one, never a
/// part. Without `permissions`, the umask decides them.
pub(crate) fn replace(file: &Path, text: &[u8], permissions: Option<Permissions>) -> io::Result<()> {
    // `tempfile` would make the path absolute, which fails below a folder that this user cannot
    // search. Its random names would also pile up after kills.
    let mut new = file.as_os_str().to_owned();
    new.push(".new");

    // Another user may have left a file or a link with that name.
    let _ = fs::remove_file(&new);
    let mut written = File::create_new(&new)?;
    if let Some(permissions) = permissions {
        // Some file systems have no permissions.
        let _ = written.set_permissions(permissions);
    }

    let replaced = written.write_all(text).and_then(|()| fs::rename(&new, file));
    if replaced.is_err() {
        let _ = fs::remove_file(&new);
    }
    replaced
}
