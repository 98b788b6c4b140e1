//! Reads the names of TLS files, and checks that the files are readable. The backend checks their
//! content.

use std::ffi::OsStr;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use super::access::rule_for_path;
use super::document::{Entry, Table};
use super::{ConfigError, ConfigErrorKind};
use crate::backend::access::tls_files::TlsFiles;

/// The longest name that an error repeats.
const MAX_PATH_BYTES: usize = 1_024;
/// The length of `cert`. The last part of a token with dots is longer.
const MAX_EXTENSION_BYTES: usize = 4;

/// `None` if no file is named. A named file must be readable, so that TLS is never silently
/// omitted.
pub(super) fn read(table: &Table<'_>, folder: &Path) -> Result<Option<TlsFiles>, ConfigError> {
    let ca = table.non_empty("caFile")?;
    let cert = table.non_empty("certFile")?;
    let key = table.non_empty("keyFile")?;

    match (&cert, &key) {
        (Some((cert, _)), None) => return Err(incomplete_pair(cert, "keyFile")),
        (None, Some((key, _))) => return Err(incomplete_pair(key, "certFile")),
        _ => {}
    }

    let files = TlsFiles {
        ca: ca.map(|file| readable(file, folder)).transpose()?,
        cert: cert.map(|file| readable(file, folder)).transpose()?,
        key: key.map(|file| readable(file, folder)).transpose()?,
    };
    if files == TlsFiles::platform() {
        return Ok(None);
    }

    Ok(Some(files))
}

fn incomplete_pair(entry: &Entry<'_>, missing: &str) -> ConfigError {
    let problem = format!("{} is set but {missing} is not; a client certificate needs both", entry.key);
    entry.error(ConfigErrorKind::Incomplete, problem)
}

fn readable((entry, name): (Entry<'_>, &str), folder: &Path) -> Result<PathBuf, ConfigError> {
    if name.contains("-----BEGIN") {
        return Err(
            entry.error(ConfigErrorKind::File, "expected the path of a file, found PEM text".to_owned())
        );
    }
    let path = folder.join(name);
    ensure_readable(&path).map_err(|error| {
        let rule = rule_for_path(name, folder);
        entry.error(ConfigErrorKind::File, format!("cannot read {}: {error}{rule}", describe(name, folder)))
    })?;
    Ok(path)
}

/// Names the file with its whole path, unless the setting may be a secret that was typed in its
/// place.
fn describe(name: &str, folder: &Path) -> String {
    if name.len() > MAX_PATH_BYTES || !is_evidently_a_path(name, folder) {
        return "the file that this key names (the name is not shown, because it may be a secret)".to_owned();
    }

    format!("the file {:?}", folder.join(name).display().to_string())
}

/// Whether the name has a file extension, or begins with something that exists. Encoded keys do
/// neither.
fn is_evidently_a_path(name: &str, folder: &Path) -> bool {
    // A URL, or `FILE:PASSWORD`, looks like a path but can contain a secret.
    let without_drive = name.get(1..).and_then(|rest| rest.strip_prefix(':')).unwrap_or(name);
    if without_drive.contains([':', '=', '\n']) {
        return false;
    }

    let name = Path::new(name);
    let extension = name.extension().and_then(OsStr::to_str).unwrap_or_default();
    if (1..=MAX_EXTENSION_BYTES).contains(&extension.len()) {
        return true;
    }

    // Base64 can begin with a slash, so the root proves nothing.
    name.ancestors().any(|start| start.parent().is_some() && folder.join(start).exists())
}

fn ensure_readable(path: &Path) -> io::Result<()> {
    // Check this first, because opening a pipe would wait for its writer.
    if !path.metadata()?.is_file() {
        return Err(io::Error::other("it is not a regular file"));
    }
    File::open(path).map(drop)
}
