//! Opens the lock directory, which has this layout:
//!
//! ```text
//! lock                   held while the directory is set up, and while `mark` is changed
//! mark                   an upper bound on all fencing counters; survives a power failure
//! periods/               one file for each period record; survives a power failure
//! clock-BOOT-NAMESPACE/  the locks that use this clock; folders of other clocks are removed
//!     alive              locked by every process that uses these locks
//!     boot               on macOS, where BOOT is always `any`: the id of the boot
//!     floor              new fencing counters start above this value
//!     floor.lock
//!     locks/             one file for each lock
//!     new/               lock files that are still being created
//!     offsets            outside the initial time namespace: how the clock is shifted
//!     sweep              the position in `locks/` at which the next sweep begins
//! ```
//!
//! Locks do not need to survive a power failure, because their holders do not either. Each boot has
//! its own folder, so records damaged by a power failure are never read.

use std::fs::File;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};

use rustix::fs::{FlockOperation, OFlags, flock, fstat, stat};
use rustix::io::Errno;

use super::clock_folder::{self, Folders, Stamp};
use super::failure::{Result, cannot, cannot_io, may_be_full};
use super::file_system::FileSystem;
use super::folder::{Folder, is_same_file, try_lock};
use super::machine::Machine;
use super::number_file::{NumberFile, read_number};
use super::record::encode_number;
use super::root::Root;
use crate::backend::fault::{Fault, lacks_descriptors};
use crate::env::Env;
use crate::id::{FencingToken, Instant};
use crate::node::NodeErrorKind;
use crate::node::fence::MAX_LEAD_MICROS;

/// How far ahead of the counters the mark is set, in microseconds. This determines how often the
/// mark has to be synced, and how far counters can jump after a power failure.
pub(super) const LEAD: u64 = 60_000_000;

/// One reading of both clocks.
#[derive(Debug, Clone, Copy)]
pub(super) struct Clocks {
    pub(super) now: Instant,
    /// The wall clock, in microseconds.
    pub(super) wall: u64,
}

impl Clocks {
    pub(super) fn read(env: &dyn Env) -> Self {
        Self { now: env.now(), wall: env.wall_micros() }
    }
}

/// Why a directory is opened.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Access {
    /// For queries. Nothing is created, changed or removed.
    Read,
    /// For requests that change locks. The directory is set up if necessary.
    Write,
}

/// An open directory.
#[derive(Debug)]
pub(super) struct OpenDirectory {
    /// The directory itself. We hold a shared lock on it, which keeps systemd-tmpfiles from
    /// removing old files.
    pub(super) root: Folder,
    /// The folder of this clock.
    pub(super) folder: Folder,
    pub(super) locks: Folder,
    pub(super) new: Folder,
    /// Device and inode of the directory.
    pub(super) instance: String,
    /// The last value read from or written to the file `mark`, up to which counters may rise
    /// without a sync. Another process may have raised it since.
    mark: AtomicU64,
    /// A counter for naming the temporary files that this process creates.
    pub(super) made: AtomicU64,
    /// Counts the files that this process has added to `locks`.
    pub(super) added: AtomicU64,
    /// The `alive` file, on which we hold a shared lock while the directory is open.
    alive: File,
    /// The `offsets` file, if there is one. We hold a shared lock on it too.
    _offsets: Option<File>,
}

impl OpenDirectory {
    /// Opens the directory, creating it if that is allowed. Fails if a process with a different
    /// clock is using it. May block for a long time.
    ///
    /// Returns `None` only for [`Access::Read`], if no client has set the directory up for this
    /// clock.
    pub(super) fn open(
        root: &Root,
        machine: Option<&Machine>,
        clocks: Clocks,
        access: Access,
    ) -> Result<Option<Self>> {
        let path = &root.path;
        let machine = match machine {
            Some(machine) => machine.clone(),
            None => this_machine(path)?,
        };

        let Some(root) = root.open(root.may_be_created)? else {
            let problem = "there is no such directory; the first client creates it";
            return Err(Fault::not_applied(NodeErrorKind::Unreachable, problem));
        };
        let file_system = FileSystem::of(&root, path)?;
        let stat = fstat(&root).map_err(cannot("inspect", path))?;
        let instance = format!("{:x}:{:x}", stat.st_dev, stat.st_ino);

        // Ignore errors, because this lock only protects against cleanup by systemd-tmpfiles.
        let _ = flock(&root, FlockOperation::NonBlockingLockShared);

        if access == Access::Read && !root.has("lock")? {
            // The directory is unused. Report missing write permission now, because a client would
            // need it to set the directory up.
            rustix::fs::access(path, rustix::fs::Access::WRITE_OK).map_err(cannot("write", path))?;
            return Ok(None);
        }

        let _lock = root.lock()?;
        let folders = clock_folder::find(&root, &machine, file_system)?;
        let folder = match access {
            Access::Read => {
                folders.remove_canary(&root);
                complete_folder(&root, &folders)?
            }
            Access::Write => Some(folders.prepare(&root, &machine)?),
        };
        let Some(folder) = folder else { return Ok(None) };

        let (new, _) = folder.make_folder("new")?;
        let (locks, is_empty) = folder.make_folder("locks")?;

        // This lock shows processes with another clock that the folder is in use.
        let alive = folder.lock_file("alive")?;
        flock(&alive, FlockOperation::LockShared).map_err(cannot("lock", &folder.path.join("alive")))?;
        let offsets = clock_folder::confirm_offsets(&folder, &machine)?;

        let mark = read_number(&root, "mark")?;
        if is_empty || !folder.has("floor")? {
            write_first_floor(&folder, mark, clocks)?;
        }

        let directory = Self {
            root,
            folder,
            locks,
            new,
            instance,
            mark: AtomicU64::new(mark.unwrap_or(0)),
            made: AtomicU64::new(0),
            added: AtomicU64::new(0),
            alive,
            _offsets: offsets,
        };
        if access == Access::Write {
            directory.clear_new();
            directory.raise_mark(clocks.wall, clocks)?;
        }
        Ok(Some(directory))
    }

    /// Whether the directory is still at its path, where other processes find it. It may have been
    /// removed, replaced or moved.
    pub(super) fn is_in_place(&self) -> bool {
        if self.has_left_its_path() {
            return false;
        }

        // A removed folder has no links.
        fstat(&self.locks).is_ok_and(|locks| locks.st_nlink > 0)
    }

    /// Whether the path of this clock's folder certainly no longer leads to it.
    fn has_left_its_path(&self) -> bool {
        match stat(self.folder.path.join("alive")) {
            Ok(found) => fstat(&self.alive).is_ok_and(|ours| !is_same_file(&found, &ours)),
            Err(Errno::NOENT | Errno::NOTDIR) => true,
            // Other errors do not prove that the directory is gone.
            Err(_) => false,
        }
    }

    pub(super) fn mark(&self) -> u64 {
        self.mark.load(Ordering::SeqCst)
    }

    /// Reads the current mark from its file, including raises by other processes.
    pub(super) fn read_mark(&self) -> Result<u64> {
        Ok(read_number(&self.root, "mark")?.unwrap_or(0))
    }

    /// Raises the mark above `counter`. Blocks until the new mark is on disk.
    pub(super) fn reserve(&self, counter: u64, clocks: Clocks) -> Result<()> {
        let _lock = self.root.lock()?;
        self.raise_mark(counter, clocks)
    }

    /// Raises the mark if necessary. The caller must hold the directory's lock, which ensures that
    /// a mark written by another process is already on disk.
    fn raise_mark(&self, counter: u64, clocks: Clocks) -> Result<()> {
        let mut mark = self.read_mark()?;

        // Skip the write and the sync if the mark is still at least half of `LEAD` ahead.
        let needed = counter.saturating_add(LEAD / 2).min(FencingToken::MAX);
        if mark < needed {
            mark = counter.saturating_add(LEAD).min(FencingToken::MAX);
            self.with_space(clocks, || self.root.replace("mark", &encode_number(mark), true))?;
        }

        self.mark.fetch_max(mark, Ordering::SeqCst);
        Ok(())
    }

    pub(super) fn floor(&self) -> Result<u64> {
        read_number(&self.folder, "floor")?
            .ok_or_else(|| cannot("open", &self.folder.path.join("floor"))(Errno::NOENT))
    }

    /// Raises the floor to at least `counter`. Returns `false` if another process is changing the
    /// floor.
    pub(super) fn raise_floor(&self, counter: u64) -> Result<bool> {
        if self.floor()? >= counter {
            return Ok(true);
        }

        let lock = match self.folder.lock_file("floor.lock") {
            Err(failure) if may_be_full(&failure) => {
                // A stored folder may lack `floor.lock`, and now the file system has no inode left
                // for it. As long as that file is missing, no other process can be replacing the
                // floor, so we can write it in place.
                if self.raise_floor_in_place(counter)? && !self.folder.has("floor.lock")? {
                    return Ok(true);
                }
                self.folder.lock_file("floor.lock")?
            }
            lock => lock?,
        };
        if !try_lock(&lock, &self.folder.path.join("floor.lock"))? {
            return Ok(false);
        }
        if self.floor()? >= counter {
            return Ok(true);
        }

        // Prefer replacing the file to writing in place, because a read that overlaps a write fails
        // its checksum, and is repeated only a few times.
        match self.folder.replace("floor", &encode_number(counter), false) {
            Err(failure) if may_be_full(&failure) => self.raise_floor_in_place(counter),
            replaced => replaced.map(|()| true),
        }
    }

    fn raise_floor_in_place(&self, counter: u64) -> Result<bool> {
        let Some(floor) = NumberFile::open(&self.folder, "floor")? else { return Ok(false) };
        floor.raise(counter)
    }

    /// Removes the temporary files that killed processes have left in `new/`. Files that are still
    /// being written are locked, and are skipped.
    fn clear_new(&self) {
        for name in self.new.names().unwrap_or_default() {
            let Ok(Some(file)) = self.new.open(&name, OFlags::RDONLY) else { continue };
            if flock(&file, FlockOperation::NonBlockingLockExclusive).is_ok() {
                // This is safe even if the file's creator has not locked it yet. The creator will
                // find it deleted, and create another.
                let _ = self.new.remove(&name);
            }
        }
    }
}

/// Identifies the clock of this process. `path` only appears in an error.
fn this_machine(path: &Path) -> Result<Machine> {
    Machine::this().map_err(|error| {
        if lacks_descriptors(&error) {
            return cannot_io("open", path)(error);
        }

        let problem = format!("cannot read this machine's boot id: {error}{}", boot_id_advice());
        Fault::not_applied(NodeErrorKind::Unsupported, problem)
    })
}

fn boot_id_advice() -> &'static str {
    if !cfg!(target_os = "linux") {
        return "";
    }
    if !Path::new("/proc/self").exists() {
        return "; mount /proc";
    }

    "; allow access to /proc/sys/kernel/random/boot_id. Under systemd, set ProcSubset=all"
}

/// Opens the folder of this clock for a reader. `None`: no client has finished setting it up during
/// this boot.
fn complete_folder(root: &Folder, folders: &Folders) -> Result<Option<Folder>> {
    if folders.stamp == Stamp::Outdated {
        return Ok(None);
    }
    let Some(folder) = root.folder(&folders.own)? else { return Ok(None) };

    // Setup writes the floor last, so a folder without one is incomplete.
    if !folder.has("floor")? || !folder.has("locks")? {
        return Ok(None);
    }

    Ok(Some(folder))
}

/// Makes the counters of a new folder begin above all earlier ones.
fn write_first_floor(folder: &Folder, mark: Option<u64>, clocks: Clocks) -> Result<()> {
    // A directory without a mark is new or was cleared. Any earlier counters followed the wall
    // clock, and a client's hint can have put them at most `MAX_LEAD_MICROS` ahead of it.
    let reached = mark.unwrap_or(clocks.wall.saturating_add(MAX_LEAD_MICROS).min(FencingToken::MAX));

    // Create this file now, because the first sweep needs it and may run when no inode is left.
    folder.lock_file("floor.lock")?;
    folder.replace("floor", &encode_number(reached), false)
}
