//! A handle to an open folder in the lock directory. All files are accessed through such a handle.
//!
//! The directory's owner can put anything in it, and root may use the directory too. To protect
//! root, we resolve names relative to an open folder, never follow symbolic links, and only change
//! the owner of files that we have just created.

use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io::{Read as _, Write as _};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

use rustix::fs::{
    AtFlags, Dir, FileType, FlockOperation, Gid, Mode, OFlags, Stat, Uid, fchmod, fchown, flock, fstat,
    mkdirat, openat, renameat, statat, unlinkat,
};
use rustix::io::Errno;
use rustix::process::geteuid;

use super::failure::{Result, cannot, cannot_io, link};

/// The read limit, which is larger than any valid file.
const MAX_FILE_BYTES: u64 = 16_384;
/// The depth limit for recursive removal. This library never nests folders more deeply.
const MAX_DEPTH: usize = 8;

/// The owner and permissions of a directory, which new entries inherit.
#[derive(Debug, Clone, Copy)]
pub(super) struct Permissions {
    mode: Mode,
    owner: (Uid, Gid),
}

impl Permissions {
    pub(super) fn of(directory: &Stat) -> Self {
        // The mask includes the setgid bit, which gives new files the folder's group.
        let mode = Mode::from_raw_mode(directory.st_mode) & Mode::from_raw_mode(0o2777);
        Self { mode, owner: (Uid::from_raw(directory.st_uid), Gid::from_raw(directory.st_gid)) }
    }

    /// If we are root, gives a new entry to the directory's owner, who could not use it otherwise.
    pub(super) fn hand_over(self, entry: impl AsFd) {
        if geteuid().is_root() {
            // Ignore errors. This fails in a user namespace in which the owner is not mapped.
            let _ = fchown(entry, Some(self.owner.0), Some(self.owner.1));
        }
    }

    fn file_mode(self) -> Mode {
        self.mode & Mode::from_raw_mode(0o666)
    }
}

#[derive(Debug)]
pub(super) struct Folder {
    file: File,
    /// The folder's path, for error messages and inotify watches.
    pub(super) path: PathBuf,
    permissions: Permissions,
}

impl AsFd for Folder {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.file.as_fd()
    }
}

impl Folder {
    /// Wraps the top-level lock directory.
    pub(super) fn top(file: OwnedFd, path: &Path) -> Result<Self> {
        let permissions = Permissions::of(&fstat(&file).map_err(cannot("inspect", path))?);
        Ok(Self { file: file.into(), path: path.to_owned(), permissions })
    }

    /// Opens an entry. `None` if it does not exist.
    pub(super) fn open(&self, name: impl AsRef<OsStr>, flags: OFlags) -> Result<Option<File>> {
        let name = name.as_ref();

        // A named pipe must not block the call.
        let flags = flags | OFlags::CLOEXEC | OFlags::NOFOLLOW | OFlags::NONBLOCK;
        match openat(self, name, flags, Mode::empty()) {
            Ok(file) => Ok(Some(file.into())),
            Err(Errno::NOENT) => Ok(None),
            Err(_) if self.kind(name) == Ok(FileType::Symlink) => Err(link(&self.path.join(name))),
            Err(errno) => Err(cannot("open", &self.path.join(name))(errno)),
        }
    }

    fn kind(&self, name: &OsStr) -> rustix::io::Result<FileType> {
        statat(self, name, AtFlags::SYMLINK_NOFOLLOW).map(|found| FileType::from_raw_mode(found.st_mode))
    }

    pub(super) fn has(&self, name: &str) -> Result<bool> {
        match self.kind(name.as_ref()) {
            Ok(_) => Ok(true),
            Err(Errno::NOENT) => Ok(false),
            Err(errno) => Err(cannot("inspect", &self.path.join(name))(errno)),
        }
    }

    pub(super) fn names(&self) -> Result<Vec<OsString>> {
        let entries: rustix::io::Result<Vec<_>> = Dir::read_from(self).and_then(Iterator::collect);
        let entries = entries.map_err(cannot("read", &self.path))?;
        let names = entries.iter().map(|entry| OsStr::from_bytes(entry.file_name().to_bytes()));
        Ok(names.filter(|&name| name != "." && name != "..").map(OsStr::to_owned).collect())
    }

    pub(super) fn folder(&self, name: impl AsRef<OsStr>) -> Result<Option<Self>> {
        let path = self.path.join(name.as_ref());
        let file = self.open(name, OFlags::RDONLY | OFlags::DIRECTORY)?;
        Ok(file.map(|file| Self { file, path, permissions: self.permissions }))
    }

    /// Opens a folder, and creates it if it is missing. Also returns whether it is new.
    pub(super) fn make_folder(&self, name: impl AsRef<OsStr>) -> Result<(Self, bool)> {
        let name = name.as_ref();
        let mode = self.permissions.mode;
        let path = self.path.join(name);

        let is_new = match mkdirat(self, name, mode) {
            Ok(()) => true,
            Err(Errno::EXIST) => false,
            Err(errno) => return Err(cannot("create", &path)(errno)),
        };
        let folder = self.folder(name)?.ok_or_else(|| cannot("open", &path)(Errno::NOENT))?;

        if is_new {
            // The umask may have removed some of the permissions.
            fchmod(&folder, mode).map_err(cannot("set the permissions of", &path))?;
            self.permissions.hand_over(&folder);
        }
        Ok((folder, is_new))
    }

    /// Creates a file. `None` if the name exists.
    pub(super) fn create_new(&self, name: impl AsRef<OsStr>) -> Result<Option<File>> {
        let name = name.as_ref();
        let flags = OFlags::RDWR | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
        let file = match openat(self, name, flags, Mode::from_raw_mode(0o600)) {
            Ok(file) => file,
            Err(Errno::EXIST) => return Ok(None),
            Err(errno) => return Err(cannot("create", &self.path.join(name))(errno)),
        };

        // Ignore errors, because some file systems do not support permissions.
        let _ = fchmod(&file, self.permissions.file_mode());
        self.permissions.hand_over(&file);
        Ok(Some(file.into()))
    }

    /// Opens a file that serves only for flock(2), and creates it if it is missing.
    pub(super) fn lock_file(&self, name: &str) -> Result<File> {
        if let Some(file) = self.open(name, OFlags::RDWR)? {
            self.update_permissions(&file);
            return Ok(file);
        }

        match self.create_new(name)? {
            Some(file) => Ok(file),
            // Another caller has just created it.
            None => self.lock_file(name),
        }
    }

    /// Gives a lock file the permissions of the directory, which may have changed since its
    /// creation.
    fn update_permissions(&self, file: &File) {
        let Ok(stat) = fstat(file) else { return };

        // A file that we created for flock(2) is empty and has one link. Leave any other file
        // alone.
        if stat.st_size != 0 || stat.st_nlink != 1 {
            return;
        }

        let current = Mode::from_raw_mode(stat.st_mode) & Mode::from_raw_mode(0o777);
        let wanted = self.permissions.file_mode();
        if current != wanted {
            // Ignore errors. This fails if another user owns the file, and then its permissions are
            // up to that user.
            let _ = fchmod(file, wanted);
        }
    }

    /// Takes the folder's exclusive lock, blocking until it is available.
    pub(super) fn lock(&self) -> Result<File> {
        let file = self.lock_file("lock")?;
        flock(&file, FlockOperation::LockExclusive).map_err(cannot("lock", &self.path.join("lock")))?;
        Ok(file)
    }

    /// The content of a small file. `None` if it does not exist.
    pub(super) fn read(&self, name: impl AsRef<OsStr>) -> Result<Option<Vec<u8>>> {
        let Some(file) = self.open(&name, OFlags::RDONLY)? else { return Ok(None) };

        let mut bytes = Vec::new();
        let read = file.take(MAX_FILE_BYTES).read_to_end(&mut bytes);
        read.map_err(cannot_io("read", &self.path.join(name.as_ref())))?;
        Ok(Some(bytes))
    }

    /// Replaces a file. A kill leaves either the old or the new file. With `sync` this also holds
    /// for a power failure. The caller must exclude other writers of this file.
    pub(super) fn replace(&self, name: &str, content: &[u8], sync: bool) -> Result<()> {
        let new = Path::new(name).with_extension("new");
        let path = self.path.join(&new);

        // Never reuse an existing temporary file, because it could be a hard link to an unrelated
        // file.
        self.remove(&new)?;
        let mut file = self.create_new(&new)?.ok_or_else(|| cannot("create", &path)(Errno::EXIST))?;

        if let Err(error) = file.write_all(content) {
            // Remove the empty file, so that it does not waste an inode on a full file system.
            let _ = self.remove(&new);
            return Err(cannot_io("write", &path)(error));
        }

        // The content must be on disk before the rename.
        if sync {
            file.sync_all().map_err(cannot_io("sync", &path))?;
        }

        renameat(self, &new, self, name).map_err(cannot("replace", &self.path.join(name)))?;
        if sync {
            self.sync()?;
        }
        Ok(())
    }

    pub(super) fn sync(&self) -> Result<()> {
        self.file.sync_all().map_err(cannot_io("sync", &self.path))
    }

    /// Removes a file, or a folder with its content. A missing entry is not an error.
    pub(super) fn remove(&self, name: impl AsRef<OsStr>) -> Result<()> {
        self.remove_within(name.as_ref(), MAX_DEPTH)
    }

    fn remove_within(&self, name: &OsStr, depth: usize) -> Result<()> {
        let is_folder = self.kind(name) == Ok(FileType::Directory);
        if is_folder
            && depth > 0
            && let Some(folder) = self.folder(name)?
        {
            for child in folder.names()? {
                folder.remove_within(&child, depth - 1)?;
            }
        }

        let flags = if is_folder { AtFlags::REMOVEDIR } else { AtFlags::empty() };
        match unlinkat(self, name, flags) {
            Ok(()) | Err(Errno::NOENT) => Ok(()),
            Err(errno) => Err(cannot("remove", &self.path.join(name))(errno)),
        }
    }
}

pub(super) fn is_same_file(one: &Stat, other: &Stat) -> bool {
    one.st_dev == other.st_dev && one.st_ino == other.st_ino
}

/// Locks a file exclusively, without waiting. Returns `false` if somebody else has locked it.
pub(super) fn try_lock(file: &File, path: &Path) -> Result<bool> {
    match flock(file, FlockOperation::NonBlockingLockExclusive) {
        Ok(()) => Ok(true),
        Err(Errno::WOULDBLOCK) => Ok(false),
        Err(errno) => Err(cannot("lock", path)(errno)),
    }
}
