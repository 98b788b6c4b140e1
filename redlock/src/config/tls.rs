//! Reads the names of TLS files, and checks that the files are readable. The backend checks their content.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use super::document::{Entry, Table, quoted};
use super::{ConfigError, ConfigErrorKind};
use crate::backend::common::tls_files::TlsFiles;

/// `None` if no file is named. A named file must be readable, so that TLS is never silently omitted.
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
        let shown = quoted(&path.display().to_string());
        entry.error(ConfigErrorKind::File, format!("cannot read the file {shown}: {error}"))
    })?;
    Ok(path)
}

fn ensure_readable(path: &Path) -> io::Result<()> {
    // Check this first, because opening a pipe would wait for its writer.
    if !path.metadata()?.is_file() {
        return Err(io::Error::other("it is not a regular file"));
    }
    File::open(path).map(drop)
}
