//! Reads and writes the lock files, each under flock(2).
//!
//! A file is only locked for a few microseconds. It is overwritten in place by a single write of
//! less than a page, which a signal cannot interrupt. If one of these files is busy, we try again
//! later instead of blocking, so a process that is suspended while it has the file locked does not
//! block another process's thread. A file that was unlinked before we locked it no longer
//! represents a lock.
//!
//! No system call waits for the disk while one of these files is locked.

use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::process;
use std::sync::atomic::Ordering;
use std::time::Duration;

use rustix::fs::{AtFlags, FlockOperation, OFlags, flock, fstat, linkat, statat, unlinkat};
use rustix::io::Errno;

use super::directory::OpenDirectory;
use super::failure::{Result, cannot, cannot_io, damaged};
use super::folder::{is_same_file, try_lock};
use super::name::Key;
use crate::backend::fault::Fault;
use crate::backend::record::rules::Record;
use crate::id::Instant;
use crate::node::{Effect, NodeErrorKind};

/// The size of the read buffer, which is larger than any record.
const MAX_RECORD_BYTES: usize = 8_192;
/// How far in the future a record's timestamp may be. The macOS clock can step back by
/// microseconds, which only makes a lock last longer, and does not mean that the record comes from
/// another clock.
const MAX_CLOCK_STEP: Duration = Duration::from_millis(10);

/// The result of opening a lock's file.
#[derive(Debug)]
pub(super) enum Found {
    /// Another caller has locked the file.
    Busy,
    /// There is no file, because the lock was never used or its file has been swept.
    Nothing,
    /// This caller has locked the file, and has read its record.
    Locked(Locked),
}

/// A lock's record, together with its locked file. Nobody else can lock the file until this is
/// dropped.
#[derive(Debug)]
pub(super) struct Locked {
    file: File,
    path: PathBuf,
    pub(super) record: Record,
}

impl Locked {
    pub(super) fn write(&self, key: &Key, record: &Record) -> Result<()> {
        let written = self.file.write_all_at(&record.encode(key), 0);
        written.map_err(|error| cannot_io("write", &self.path)(error).with_effect(Effect::Unknown))
    }
}

impl OpenDirectory {
    /// Locks and reads the record of `key`. `now` is a function so that the time is read after the
    /// file is locked.
    pub(super) fn take(&self, key: &Key, now: impl Fn() -> Instant) -> Result<Found> {
        let Some(file) = self.locks.open(&key.file, OFlags::RDWR)? else { return Ok(Found::Nothing) };
        self.take_opened(file, key, now)
    }

    /// Like [`take`](Self::take), for a file that is already open. The file may have been unlinked
    /// since.
    pub(super) fn take_opened(&self, file: File, key: &Key, now: impl Fn() -> Instant) -> Result<Found> {
        let path = self.path(key);
        match flock(&file, FlockOperation::NonBlockingLockExclusive) {
            Ok(()) => {}
            Err(Errno::WOULDBLOCK | Errno::INTR) => return Ok(Found::Busy),
            Err(errno) => return Err(cannot("lock", &path)(errno)),
        }

        // A sweep may have removed the file before it was locked.
        if !self.is_at(&file, &key.file, &path)? {
            return Ok(Found::Busy);
        }

        let bytes = read(&file, &path)?;
        let record = Record::decode(&bytes, key).ok_or_else(|| damaged(&path, "the record of this lock"))?;

        // The times of a record from another clock cannot be compared with ours.
        if record.written > now().saturating_add(MAX_CLOCK_STEP) {
            let problem = format!(
                "{} has a timestamp in the future (CLOCK_BOOTTIME); run all users of the directory in one \
                 time namespace",
                path.display()
            );
            return Err(Fault::not_applied(NodeErrorKind::Clock, problem));
        }
        Ok(Found::Locked(Locked { file, path, record }))
    }

    /// Creates the file for `key` with its first record, and returns it still locked. Other
    /// processes never see an incomplete record. Returns `None` if another process got there first.
    pub(super) fn create(&self, key: &Key, record: Record) -> Result<Option<Locked>> {
        let number = self.made.fetch_add(1, Ordering::Relaxed);
        let name = format!("{}-{number}", process::id());

        // The name may be taken by a process with the same id, either an earlier one or one in
        // another PID namespace.
        let Some(file) = self.new.create_new(&name)? else { return Ok(None) };
        let is_published = self.publish(&file, &name, key, &record);

        // If this fails, the next process that opens the directory removes the temporary name.
        let _ = unlinkat(&self.new, &name, AtFlags::empty());

        if !is_published? {
            return Ok(None);
        }
        Ok(Some(Locked { file, path: self.path(key), record }))
    }

    /// Locks and writes the temporary file `name`, and links it into `locks/`. Returns `false` if
    /// another process got there first.
    fn publish(&self, file: &File, name: &str, key: &Key, record: &Record) -> Result<bool> {
        let path = self.new.path.join(name);
        if !try_lock(file, &path)? {
            // Another process has mistaken the file for a leftover, and is removing it.
            return Ok(false);
        }

        file.write_all_at(&record.encode(key), 0).map_err(cannot_io("write", &path))?;

        // Unlike a rename, a link never replaces the file of an existing lock.
        match linkat(&self.new, name, &self.locks, &key.file, AtFlags::empty()) {
            Ok(()) => Ok(true),
            Err(Errno::EXIST) => Ok(false),
            // Another process has removed the file as a left-over.
            Err(Errno::NOENT) if fstat(&self.new).is_ok_and(|stat| stat.st_nlink > 0) => Ok(false),
            Err(errno) => Err(cannot("create", &self.path(key))(errno)),
        }
    }

    /// Returns the texts of all keys that have a record. The key in a file never changes, so the
    /// files are read without locking them.
    pub(super) fn key_texts(&self) -> Result<Vec<String>> {
        let mut texts = Vec::new();
        for name in self.locks.names()?.iter().filter(|name| !name.as_encoded_bytes().starts_with(b".")) {
            // The file may have been removed meanwhile.
            texts.extend(self.locks.read(name)?.and_then(|bytes| Record::key_text(&bytes)));
        }
        Ok(texts)
    }

    /// Locks and reads the record in a file, whatever its key. Returns `None` if the file is gone
    /// or is not a valid record.
    pub(super) fn take_file(&self, file_name: &str) -> Result<Option<Locked>> {
        let path = self.locks.path.join(file_name);
        let Some(file) = self.locks.open(file_name, OFlags::RDWR)? else { return Ok(None) };
        flock(&file, FlockOperation::NonBlockingLockExclusive).map_err(cannot("lock", &path))?;
        if !self.is_at(&file, file_name, &path)? {
            return Ok(None);
        }

        let record = Record::decode_any(&read(&file, &path)?, file_name);
        Ok(record.map(|record| Locked { file, path, record }))
    }

    /// Whether `file` is still the entry `name` in `locks/`. Checking the link count would not be
    /// enough, because a creator that was killed may have left a second link in `new/`.
    fn is_at(&self, file: &File, name: &str, path: &Path) -> Result<bool> {
        let ours = fstat(file).map_err(cannot("inspect", path))?;
        match statat(&self.locks, name, AtFlags::SYMLINK_NOFOLLOW) {
            Ok(found) => Ok(is_same_file(&ours, &found)),
            Err(Errno::NOENT) => Ok(false),
            Err(errno) => Err(cannot("inspect", path)(errno)),
        }
    }

    pub(super) fn path(&self, key: &Key) -> PathBuf {
        self.folder.path.join("locks").join(&key.file)
    }
}

fn read(file: &File, path: &Path) -> Result<Vec<u8>> {
    let mut bytes = vec![0; MAX_RECORD_BYTES];
    let length = file.read_at(&mut bytes, 0).map_err(cannot_io("read", path))?;
    bytes.truncate(length);
    Ok(bytes)
}
