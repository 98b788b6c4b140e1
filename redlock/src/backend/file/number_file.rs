//! Files that hold one number.

use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;

use rustix::fs::OFlags;

use super::failure::{Result, cannot_io, damaged};
use super::folder::{Folder, try_lock};
use super::record::{decode_number, encode_number};

/// The size of the read buffer, which is larger than any valid file.
const MAX_BYTES: usize = 128;
/// How many times to try a read. A read that overlaps an in-place write can fail its checksum.
const READ_ATTEMPTS: usize = 3;

/// Reads a number. `None`: the file is missing.
pub(super) fn read_number(folder: &Folder, name: &str) -> Result<Option<u64>> {
    let Some(file) = folder.open(name, OFlags::RDONLY)? else { return Ok(None) };
    Ok(Some(NumberFile::read(file, folder.path.join(name))?.value))
}

/// A file whose number is overwritten in place, so that updates work on a full file system.
///
/// We validate the content through the same descriptor that we write to, so we never overwrite an
/// unrelated file through a hard link.
pub(super) struct NumberFile {
    file: File,
    path: PathBuf,
    value: u64,
}

impl NumberFile {
    /// Opens the file and reads its number. Returns `None` if the file is missing.
    pub(super) fn open(folder: &Folder, name: &str) -> Result<Option<Self>> {
        let Some(file) = folder.open(name, OFlags::RDWR)? else { return Ok(None) };
        Self::read(file, folder.path.join(name)).map(Some)
    }

    fn read(file: File, path: PathBuf) -> Result<Self> {
        let mut bytes = [0; MAX_BYTES];
        for _ in 0..READ_ATTEMPTS {
            let length = file.read_at(&mut bytes, 0).map_err(cannot_io("read", &path))?;
            if let Some(value) = decode_number(&bytes[..length]) {
                return Ok(Self { file, path, value });
            }
        }

        Err(damaged(&path, "a valid counter file"))
    }

    pub(super) fn value(&self) -> u64 {
        self.value
    }

    /// Overwrites the number. All numbers are encoded with the same length, so a kill leaves either
    /// the old or the new one.
    pub(super) fn overwrite(self, value: u64) -> Result<()> {
        if value == self.value {
            return Ok(());
        }

        self.file.write_all_at(&encode_number(value), 0).map_err(cannot_io("write", &self.path))
    }

    /// Raises the number to at least `minimum`. Returns `false` if another process is raising it.
    pub(super) fn raise(self, minimum: u64) -> Result<bool> {
        if !try_lock(&self.file, &self.path)? {
            return Ok(false);
        }

        // The number may have risen before the lock was taken.
        let current = Self::read(self.file, self.path)?;
        let value = current.value.max(minimum);
        current.overwrite(value)?;
        Ok(true)
    }
}
