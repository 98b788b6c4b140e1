//! The position at which the next sweep continues through the lock files.
//!
//! All processes share the position, so even a process that takes only one lock continues where the
//! previous one stopped. The position is only a hint: if it is lost or wrong, files are merely
//! removed later.

use std::os::unix::fs::FileExt as _;

use super::failure::{Result, cannot, cannot_io};
use super::folder::Folder;
use super::number_file::NumberFile;
use super::record::encode_number;

/// The name of the file that holds the position.
const FILE: &str = "sweep";
/// The position before the first name.
const START: u64 = 0;

pub(super) struct Cursor {
    stored: Option<NumberFile>,
    position: u64,
}

impl Cursor {
    /// Reads the position from the folder of a clock.
    pub(super) fn load(folder: &Folder) -> Self {
        let stored = NumberFile::open(folder, FILE).ok().flatten();
        let position = stored.as_ref().map_or(START, NumberFile::value);
        Self { stored, position }
    }

    pub(super) fn is_at_start(&self) -> bool {
        self.position == START
    }

    /// Returns up to `count` names. The cursor returns to the start after the last name, and after
    /// an error.
    pub(super) fn advance(&mut self, locks: &Folder, count: usize) -> Vec<String> {
        let (names, next) = read_names(locks, self.position, count).unwrap_or((Vec::new(), START));
        self.position = next;
        names
    }

    /// Stores the position. The file is created only if `may_create` is set.
    pub(super) fn store(self, folder: &Folder, may_create: bool) -> Result<()> {
        if let Some(stored) = self.stored {
            return stored.overwrite(self.position);
        }
        if self.position == START || !may_create {
            return Ok(());
        }

        // Remove the file first, in case a damaged one exists.
        folder.remove(FILE)?;
        let Some(file) = folder.create_new(FILE)? else { return Ok(()) };
        file.write_all_at(&encode_number(self.position), 0)
            .map_err(cannot_io("write", &folder.path.join(FILE)))
    }
}

/// Returns up to `count` names, and the position after them. A position is a kernel directory
/// offset, so the cost does not depend on the size of the folder.
#[cfg(target_os = "linux")]
fn read_names(locks: &Folder, position: u64, count: usize) -> Result<(Vec<String>, u64)> {
    use rustix::fs::{RawDir, SeekFrom, seek};

    // Other threads share the offset of `locks`, so this needs a descriptor of its own.
    let Some(folder) = locks.folder(".")? else { return Ok((Vec::new(), START)) };
    seek(&folder, SeekFrom::Start(position)).map_err(cannot("read", &locks.path))?;

    let mut buffer = [std::mem::MaybeUninit::uninit(); 1_024];
    let mut entries = RawDir::new(&folder, &mut buffer);
    let mut names = Vec::new();
    while let Some(entry) = entries.next() {
        let entry = entry.map_err(cannot("read", &locks.path))?;
        names.push(entry.file_name().to_string_lossy().into_owned());
        if names.len() == count {
            return Ok((names, entry.next_entry_cookie()));
        }
    }

    Ok((names, START))
}

/// Returns up to `count` names, and the position after them. On these systems a directory offset is
/// only valid within one process, so a position is the number of names to skip.
#[cfg(not(target_os = "linux"))]
fn read_names(locks: &Folder, position: u64, count: usize) -> Result<(Vec<String>, u64)> {
    let entries = rustix::fs::Dir::read_from(locks).map_err(cannot("read", &locks.path))?;

    let mut names = Vec::new();
    for (entry, next) in entries.zip(1..).skip_while(|(_, next)| *next <= position) {
        let entry = entry.map_err(cannot("read", &locks.path))?;
        names.push(entry.file_name().to_string_lossy().into_owned());
        if names.len() == count {
            return Ok((names, next));
        }
    }

    Ok((names, START))
}
