//! The directory: how it is opened, and what is kept in it.
//!
//! ```text
//! lock                   held while the directory is set up, and while `mark` is changed
//! mark                   no fencing counter was ever above this; survives a power failure
//! periods/               one file for each period record; survives a power failure
//! clock-BOOT-NAMESPACE/  locks whose times are of this clock; others are thrown out
//!     alive              locked by every process that uses these locks
//!     boot               on macOS, where BOOT is always `any`: the id of the boot
//!     floor              counters that are begun anew begin above this
//!     floor.lock
//!     locks/             one file for each lock
//!     new/               files that will be locks
//! ```
//!
//! No lock must survive a power failure, since no holder does. Each boot has its own folder, so records
//! that a power failure has damaged are never read.

use std::fs::{self, DirBuilder, File};
use std::io::{Read as _, Write as _};
use std::os::fd::OwnedFd;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use rustix::fs::{
    AtFlags, CWD, Dir, FlockOperation, Mode, OFlags, flock, fstat, open, openat, renameat, stat, unlinkat,
};
use rustix::io::Errno;

use super::clock_folder::{self, Stamp};
use super::failure::{Result, cannot, cannot_io, damaged};
use super::file_system::FileSystem;
use super::machine::Machine;
use super::record::{decode_number, encode_number};
use crate::backend::common::failure::{Failure, lack_of_descriptors};
use crate::id::FencingToken;
use crate::node::fence::LARGEST_LEAD;
use crate::node::{FindingKind, NodeErrorKind};

/// The mark is set this far ahead, in the counters' microseconds. So it is written and synced no more often
/// than that, and counters skip no more than that after a power failure.
pub(super) const LEAD: u64 = 60_000_000;

/// Where a directory of locks is, or is to be.
#[derive(Debug, Clone)]
pub(super) struct Root {
    pub(super) path: PathBuf,
    pub(super) may_be_created: bool,
}

impl Root {
    /// How long the directory lasts, for preflight.
    pub(super) fn lifetime(&self) -> Result<FindingKind> {
        let path = self.path.canonicalize().map_err(cannot_io("open", &self.path))?;
        let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
        let directory = open(&path, flags, Mode::empty()).map_err(cannot("open", &path))?;
        let user = stat(path.join("lock")).or_else(|_| fstat(&directory)).map_or(0, |found| found.st_uid);
        // As sd_booted(3) tells it.
        let has_logind = Path::new("/run/systemd/system").is_dir();
        Ok(FileSystem::of(&directory, &path)?.lifetime(&path, user, has_logind))
    }
}

/// Why a directory is opened.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Access {
    /// For queries. Nothing is created, changed or removed.
    Read,
    Write,
}

/// An open directory.
#[derive(Debug)]
pub(super) struct OpenDirectory {
    root: PathBuf,
    /// The folder of this clock.
    pub(super) folder: PathBuf,
    pub(super) locks: OwnedFd,
    pub(super) new: OwnedFd,
    /// Device and inode of the directory.
    pub(super) instance: String,
    /// The mode of new files: the directory's own permissions.
    pub(super) mode: Mode,
    /// The mark as this process knows it. It may be higher.
    mark: AtomicU64,
    /// Numbers the files that this process makes.
    pub(super) made: AtomicU64,
    /// The sweep's position in the folder.
    pub(super) sweep: Mutex<Option<Dir>>,
    /// Locked as long as this is open.
    alive: File,
    /// This lock keeps systemd-tmpfiles from removing old files.
    _directory: OwnedFd,
}

impl OpenDirectory {
    /// Opens the directory, or creates it if that is allowed. Makes sure that nobody uses it with another
    /// clock. This may block for long. `None` only for [`Access::Read`]: no lock was taken here with this clock.
    pub(super) fn open(
        root: &Root,
        machine: Option<&Machine>,
        wall: u64,
        access: Access,
    ) -> Result<Option<Self>> {
        let Root { path: root, may_be_created } = root;
        let machine = match machine {
            Some(machine) => machine.clone(),
            None => Machine::this().map_err(|error| {
                if let Some(lack) = lack_of_descriptors(&error.to_string()) {
                    return cannot_io("open", root)(lack);
                }
                let problem = format!("cannot tell one boot of this machine from another: {error}");
                Failure::new(NodeErrorKind::Unsupported, problem)
            })?,
        };
        if !root.is_dir() {
            if !may_be_created {
                let problem = "there is no such directory; the first client creates it";
                return Err(Failure::new(NodeErrorKind::Unreachable, problem));
            }
            let builder = DirBuilder::new().recursive(true).mode(0o700).create(root);
            builder.map_err(cannot_io("create", root))?;
        }
        let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
        let directory = open(root, flags, Mode::empty()).map_err(cannot("open", root))?;
        let file_system = FileSystem::of(&directory, root)?;
        let stat = fstat(&directory).map_err(cannot("inspect", root))?;
        // This includes the bit that gives new files the group of the folder.
        let mode = Mode::from_raw_mode(stat.st_mode) & Mode::from_raw_mode(0o2777);
        let instance = format!("{:x}:{:x}", stat.st_dev, stat.st_ino);

        // A failure does not matter: the lock only guards against tidying up.
        let _ = flock(&directory, FlockOperation::NonBlockingLockShared);

        let exists = |path: PathBuf| path.try_exists().map_err(cannot_io("inspect", &path));
        if access == Access::Read && !exists(root.join("lock"))? {
            // A client could not begin to use the directory without this permission.
            rustix::fs::access(root, rustix::fs::Access::WRITE_OK).map_err(cannot("write", root))?;
            return Ok(None);
        }
        let _lock = lock_whole(root, mode)?;
        let folders = clock_folder::find(root, &machine, file_system)?;
        let folder = folders.own.clone();
        match access {
            Access::Read if folders.stamp == Stamp::Outdated => return Ok(None),
            // The floor is written last.
            Access::Read if !exists(folder.join("floor"))? || !exists(folder.join("locks"))? => {
                return Ok(None);
            }
            Access::Read => {}
            Access::Write => folders.clear()?,
        }
        make_folder(&folder, mode)?;
        if access == Access::Write {
            folders.write_stamp(&machine, mode)?;
        }
        make_folder(&folder.join("new"), mode)?;
        let is_empty = make_folder(&folder.join("locks"), mode)?;
        let alive = create(&folder.join("alive"), mode)?;
        flock(&alive, FlockOperation::LockShared).map_err(cannot("lock", &folder.join("alive")))?;
        let mark = read_mark(root)?;
        // The highest counters so far. A directory without a mark is new or was cleared. Its counters
        // followed the clock, and led it by no more than a hint can.
        let reached = mark.unwrap_or(wall.saturating_add(LARGEST_LEAD).min(FencingToken::MAX));
        let floor = folder.join("floor");
        if is_empty || !floor.exists() {
            replace(&floor, &encode_number(reached), mode, false)?;
        }
        let open_folder = |name: &str| {
            let path = folder.join(name);
            open(&path, flags, Mode::empty()).map_err(cannot("open", &path))
        };
        let (locks, new) = (open_folder("locks")?, open_folder("new")?);
        let root = root.to_owned();
        let place = Self {
            root,
            folder,
            locks,
            new,
            instance,
            mode,
            mark: AtomicU64::new(mark.unwrap_or(0)),
            made: AtomicU64::new(0),
            sweep: Mutex::new(None),
            alive,
            _directory: directory,
        };
        if access == Access::Write {
            place.clear_new();
            place.raise_mark(wall)?;
        }
        Ok(Some(place))
    }

    /// Whether others find these locks. The directory may have been removed, replaced or moved away.
    pub(super) fn is_in_place(&self) -> bool {
        let is_gone = match (stat(self.folder.join("alive")), fstat(&self.alive)) {
            (Err(Errno::NOENT | Errno::NOTDIR), _) => true,
            (Ok(found), Ok(ours)) => (found.st_dev, found.st_ino) != (ours.st_dev, ours.st_ino),
            // Other errors do not prove that the directory is gone.
            _ => false,
        };
        !is_gone && fstat(&self.locks).is_ok_and(|locks| locks.st_nlink > 0)
    }

    pub(super) fn mark(&self) -> u64 {
        self.mark.load(Ordering::SeqCst)
    }

    /// The mark as all processes have it.
    pub(super) fn read_mark(&self) -> Result<u64> {
        Ok(read_mark(&self.root)?.unwrap_or(0))
    }

    /// Raises the mark above `counter`. It is on disk when this returns, so this blocks meanwhile.
    pub(super) fn reserve(&self, counter: u64) -> Result<()> {
        let _lock = lock_whole(&self.root, self.mode)?;
        self.raise_mark(counter)
    }

    /// The caller has locked the whole directory, so the changes of other processes are on disk as well.
    fn raise_mark(&self, counter: u64) -> Result<()> {
        let mut mark = read_mark(&self.root)?.unwrap_or(0);
        if mark < counter.saturating_add(LEAD / 2).min(FencingToken::MAX) {
            mark = counter.saturating_add(LEAD).min(FencingToken::MAX);
            replace(&self.root.join("mark"), &encode_number(mark), self.mode, true)?;
        }
        self.mark.fetch_max(mark, Ordering::SeqCst);
        Ok(())
    }

    pub(super) fn floor(&self) -> Result<u64> {
        let path = self.folder.join("floor");
        read_number(&path)?.ok_or_else(|| cannot("open", &path)(Errno::NOENT))
    }

    /// Raises the floor to `counter`. `false`: another process is changing it.
    pub(super) fn raise_floor(&self, counter: u64) -> Result<bool> {
        if self.floor()? >= counter {
            return Ok(true);
        }
        let path = self.folder.join("floor.lock");
        let lock = create(&path, self.mode)?;
        match flock(&lock, FlockOperation::NonBlockingLockExclusive) {
            Err(Errno::WOULDBLOCK) => return Ok(false),
            locked => locked.map_err(cannot("lock", &path))?,
        }
        if self.floor()? < counter {
            replace(&self.folder.join("floor"), &encode_number(counter), self.mode, false)?;
        }
        Ok(true)
    }

    /// Removes files that killed processes have left. A file that is still being made is locked.
    fn clear_new(&self) {
        let Ok(entries) = fs::read_dir(self.folder.join("new")) else { return };
        for entry in entries.flatten() {
            let Ok(file) = File::open(entry.path()) else { continue };
            if flock(&file, FlockOperation::NonBlockingLockExclusive).is_ok() {
                // A creator that has not locked the file yet finds it deleted, and creates another.
                let _ = unlinkat(&self.new, entry.file_name(), AtFlags::empty());
            }
        }
    }
}

/// Locks the whole directory against others who set it up. Waits for them.
pub(super) fn lock_whole(root: &Path, mode: Mode) -> Result<File> {
    let path = root.join("lock");
    let file = create(&path, mode)?;
    flock(&file, FlockOperation::LockExclusive).map_err(cannot("lock", &path))?;
    Ok(file)
}

/// Creates a folder. Returns `false` if it exists already.
pub(super) fn make_folder(path: &Path, mode: Mode) -> Result<bool> {
    match rustix::fs::mkdir(path, mode) {
        Ok(()) => {
            let allowed = rustix::fs::chmod(path, mode);
            allowed.map(|()| true).map_err(cannot("set the permissions of", path))
        }
        Err(Errno::EXIST) => Ok(false),
        Err(errno) => Err(cannot("create", path)(errno)),
    }
}

/// Opens a file, which is created if it is not there.
fn create(path: &Path, mode: Mode) -> Result<File> {
    let flags = OFlags::RDWR | OFlags::CREATE | OFlags::CLOEXEC | OFlags::NOFOLLOW;
    let file = openat(CWD, path, flags, Mode::from_raw_mode(0o600)).map_err(cannot("open", path))?;
    let file = File::from(file);
    allow(&file, mode);
    Ok(file)
}

/// Gives a file the read and write permissions of the directory.
pub(super) fn allow(file: &File, mode: Mode) {
    let wanted = mode & Mode::from_raw_mode(0o666);
    let has =
        |stat: rustix::fs::Stat| Mode::from_raw_mode(stat.st_mode) & Mode::from_raw_mode(0o777) == wanted;
    if !fstat(file).is_ok_and(has) {
        // This fails for another user's file, whose permissions that user has set.
        let _ = rustix::fs::fchmod(file, wanted);
    }
}

/// `None`: nobody has used the directory since it was made.
fn read_mark(root: &Path) -> Result<Option<u64>> {
    read_number(&root.join("mark"))
}

fn read_number(path: &Path) -> Result<Option<u64>> {
    let mut bytes = Vec::new();
    match File::open(path).map_err(|error| (error.kind(), error)) {
        Err((std::io::ErrorKind::NotFound, _)) => return Ok(None),
        Err((_, error)) => return Err(cannot_io("open", path)(error)),
        Ok(file) => file.take(4_096).read_to_end(&mut bytes).map_err(cannot_io("read", path))?,
    };
    decode_number(&bytes).map(Some).ok_or_else(|| damaged(path, "a valid counter file"))
}

/// Replaces a file. A kill leaves either the old or the new file. With `sync` this also holds for a power
/// failure.
pub(super) fn replace(path: &Path, content: &[u8], mode: Mode, sync: bool) -> Result<()> {
    let new = path.with_extension("new");
    let mut file = create(&new, mode)?;
    file.set_len(0).map_err(cannot_io("write", &new))?;
    file.write_all(content).map_err(cannot_io("write", &new))?;
    if sync {
        file.sync_all().map_err(cannot_io("sync", &new))?;
    }
    renameat(CWD, &new, CWD, path).map_err(cannot("replace", path))?;
    if sync && let Some(folder) = path.parent() {
        File::open(folder).and_then(|folder| folder.sync_all()).map_err(cannot_io("sync", folder))?;
    }
    Ok(())
}
