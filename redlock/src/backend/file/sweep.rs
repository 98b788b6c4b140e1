//! Removes the files of unused locks: a few for each new one, and more when the file system is
//! full.
//!
//! The floor is raised before a file is removed, so a counter that starts over issues higher tokens
//! than the removed one did.

use std::sync::atomic::Ordering;

use rustix::fs::fstatvfs;

use super::cursor::Cursor;
use super::directory::{Clocks, LEAD, OpenDirectory};
use super::failure::{Result, may_be_full};
use crate::backend::record::rules::Record;

/// How many files are checked at a time.
const BATCH_SIZE: usize = 12;
/// A process checks one batch when it creates its first file, and then one more each time it has
/// created this many files.
const FILES_PER_BATCH: u64 = 4;
/// Space is low with fewer free blocks or inodes than this.
const MIN_FREE: u64 = 256;
/// The number of files to try to remove when a write finds the file system full.
const RECLAIM_FILES: usize = 32;
/// The maximum number of batches to check when the file system is full.
const MAX_RECLAIM_BATCHES: usize = 170;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Space {
    /// Each file stays for its whole retention.
    Ample,
    /// The files of released locks are removed before their retention ends.
    Low,
}

impl OpenDirectory {
    /// Call this for each new file. The first call checks a batch of files for removal, and so does
    /// one in every `FILES_PER_BATCH` calls after that.
    pub(super) fn sweep(&self, clocks: Clocks) {
        let added_before = self.added.fetch_add(1, Ordering::Relaxed);
        if !added_before.is_multiple_of(FILES_PER_BATCH) {
            return;
        }

        let mut cursor = Cursor::load(&self.folder);
        let names = cursor.advance(&self.locks, BATCH_SIZE);

        // Ignore errors, because a failed sweep must not fail the lock request. The next pass will
        // find the same files.
        let _ = cursor.store(&self.folder, true);
        let _ = self.remove_unused(&names, clocks, self.space());
    }

    /// Runs `write`. If the file system is full, this removes unused files and runs it once more.
    pub(super) fn with_space<T>(&self, clocks: Clocks, write: impl Fn() -> Result<T>) -> Result<T> {
        match write() {
            Err(failure) if may_be_full(&failure) => {
                self.reclaim(clocks);
                write()
            }
            result => result,
        }
    }

    fn reclaim(&self, clocks: Clocks) {
        let mut cursor = Cursor::load(&self.folder);
        let mut removed = 0;
        let mut has_seen_start = false;

        for _ in 0..MAX_RECLAIM_BATCHES {
            has_seen_start |= cursor.is_at_start();
            let names = cursor.advance(&self.locks, BATCH_SIZE);
            removed += self.remove_unused(&names, clocks, Space::Low).unwrap_or(0);

            let has_seen_all = has_seen_start && cursor.is_at_start();
            if removed >= RECLAIM_FILES || has_seen_all {
                break;
            }
        }

        // Do not create the cursor's file here, because it could take the only block that we have
        // freed.
        let _ = cursor.store(&self.folder, false);
    }

    fn space(&self) -> Space {
        let Ok(usage) = fstatvfs(&self.locks) else { return Space::Ample };

        // A total of 0 means that there is no limit.
        let lacks_blocks = usage.f_blocks > 0 && usage.f_bavail < MIN_FREE;
        let lacks_inodes = usage.f_files > 0 && usage.f_ffree < MIN_FREE;
        if lacks_blocks || lacks_inodes { Space::Low } else { Space::Ample }
    }

    /// Removes the files in `names` that are no longer needed, and returns how many were removed.
    fn remove_unused(&self, names: &[String], clocks: Clocks, space: Space) -> Result<usize> {
        let floor = self.floor()?;

        let mut unused = Vec::new();
        for name in names.iter().filter(|name| !name.starts_with('.')) {
            // Keep files that are busy, unreadable or not valid records.
            if let Ok(Some(locked)) = self.take_file(name)
                && is_removable(&locked.record, clocks, floor, space)
            {
                unused.push((name, locked));
            }
        }

        let Some(highest) = unused.iter().map(|(_, locked)| locked.record.counter).max() else {
            return Ok(0);
        };
        if !self.raise_floor(highest)? {
            return Ok(0);
        }

        // Each file is still locked, so nobody has acquired its lock since the check.
        let mut removed = 0;
        for (name, _locked) in unused {
            if self.locks.remove(name).is_ok() {
                removed += 1;
            }
        }
        Ok(removed)
    }
}

fn is_removable(record: &Record, clocks: Clocks, floor: u64, space: Space) -> bool {
    if record.holder(clocks.now).is_some() || record.written > clocks.now {
        return false;
    }
    if record.kept <= clocks.now {
        return true;
    }

    // Keep a counter that is far ahead of the clock. Removing it would raise the floor, and all new
    // names would start equally far ahead.
    let is_far_ahead = record.counter > floor.max(clocks.wall).saturating_add(LEAD);
    let is_released = record.owner.is_none();
    space == Space::Low && is_released && !is_far_ahead
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::{FencingToken, Instant, OwnerToken};

    #[test]
    fn low_space_shortens_only_the_retention_of_released_locks() {
        let clocks = Clocks { now: Instant::from_nanos(10), wall: 1_000 };
        let later = Instant::from_nanos(20);
        let owner = Some(OwnerToken::from_bytes([1; 20]));
        let expired = Record { counter: 900, ..Record::default() };
        let released = Record { kept: later, ..expired.clone() };

        for (record, if_ample, if_low) in [
            (expired.clone(), true, true),
            (released.clone(), false, true),
            (Record { owner, ..released.clone() }, false, false),
            (Record { counter: FencingToken::MAX, ..released }, false, false),
            (Record { owner, ends: later, ..expired.clone() }, false, false),
            (Record { written: later, ..expired }, false, false),
        ] {
            assert_eq!(is_removable(&record, clocks, 0, Space::Ample), if_ample, "{record:?}");
            assert_eq!(is_removable(&record, clocks, 0, Space::Low), if_low, "{record:?}");
        }
    }
}
