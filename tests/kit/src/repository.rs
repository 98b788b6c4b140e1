//! Reads the files of this repository.

use std::fs;
use std::path::{Path, PathBuf};

pub fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

/// The text of a file. A relative path starts at the root.
pub fn read(path: impl AsRef<Path>) -> String {
    let path = root().join(path);
    fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// All files below a folder, or the file itself. A relative path starts at the root.
pub fn files(path: impl AsRef<Path>) -> Vec<PathBuf> {
    let path = root().join(path);
    if path.is_file() {
        return vec![path];
    }

    let entries = fs::read_dir(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    entries.flat_map(|entry| files(entry.unwrap().path())).collect()
}

/// The paths of all files below a folder, relative to it.
pub fn names_in(folder: impl AsRef<Path>) -> impl Iterator<Item = String> {
    let folder = root().join(folder);
    files(&folder).into_iter().map(move |file| file.strip_prefix(&folder).unwrap().display().to_string())
}
