//! Files that other programs may read at any time.

use std::fs::{File, Permissions};
use std::io::{self, Write as _};
use std::path::Path;

/// Replaces the content of a file in one step: readers see the old text or the new one, never a
/// part. Without `permissions`, the umask decides them.
pub(crate) fn replace(file: &Path, text: &[u8], permissions: Option<Permissions>) -> io::Result<()> {
    // A plain temporary file would be readable only by its owner.
    let folder = file.parent().unwrap_or(Path::new("."));
    let mut new = tempfile::Builder::new().make_in(folder, |path| File::create_new(path))?;
    if let Some(permissions) = permissions {
        // Some file systems have no permissions.
        let _ = new.as_file().set_permissions(permissions);
    }

    new.as_file_mut().write_all(text)?;
    new.persist(file)?;
    Ok(())
}
