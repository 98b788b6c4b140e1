//! An open folder in the directory of locks. Every file is reached through one.
//!
//! The owner of the directory can put anything there, and root may use it too. So names are resolved in an open folder,
//! no symbolic link is followed, and only a file that was just created changes its owner.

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

/// Longer than any file that is read whole.
const MAX_FILE_BYTES: u64 = 16_384;
/// No folder of this library is nested deeper.
const MAX_DEPTH: usize = 8;

/// The owner and the permissions of a directory, which new entries get.
#[derive(Debug, Clone, Copy)]
pub(super) struct Permissions {
    mode: Mode,
    owner: (Uid, Gid),
}

impl Permissions {
    pub(super) fn of(directory: &Stat) -> Self {
        // This includes the bit that gives new files the group of the folder.
        let mode = Mode::from_raw_mode(directory.st_mode) & Mode::from_raw_mode(0o2777);
        Self { mode, owner: (Uid::from_raw(directory.st_uid), Gid::from_raw(directory.st_gid)) }
    }

    /// Passes a new entry of root on to the owner, who could not use it otherwise.
    pub(super) fn hand_over(self, entry: impl AsFd) {
        if geteuid().is_root() {
            // This fails in a user namespace that lacks the owner.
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
    /// For messages and notifications.
    pub(super) path: PathBuf,
    permissions: Permissions,
}

impl AsFd for Folder {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.file.as_fd()
    }
}

impl Folder {
    /// The directory of locks itself.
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

        // Some file systems have no permissions.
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

    /// Gives a lock file the permissions of the directory, which may have changed since its creation.
    fn update_permissions(&self, file: &File) {
        let Ok(stat) = fstat(file) else { return };

        // A file with content or a second name is not ours.
        if stat.st_size != 0 || stat.st_nlink != 1 {
            return;
        }

        let current = Mode::from_raw_mode(stat.st_mode) & Mode::from_raw_mode(0o777);
        let wanted = self.permissions.file_mode();
        if current != wanted {
            // This fails for another user's file, whose permissions that user has set.
            let _ = fchmod(file, wanted);
        }
    }

    /// Locks the whole folder against others who change it. Waits for them.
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

    /// Replaces a file. A kill leaves either the old or the new file. With `sync` this also holds for a power
    /// failure. The caller must exclude other writers of this file.
    pub(super) fn replace(&self, name: &str, content: &[u8], sync: bool) -> Result<()> {
        let new = Path::new(name).with_extension("new");
        let path = self.path.join(&new);

        // A file that is there already may be a hard link to any other.
        self.remove(&new)?;
        let mut file = self.create_new(&new)?.ok_or_else(|| cannot("create", &path)(Errno::EXIST))?;

        if let Err(error) = file.write_all(content) {
            // The empty file would keep an inode of a file system that is full.
            let _ = self.remove(&new);
            return Err(cannot_io("write", &path)(error));
        }

        // The content must be on disk before the name leads to it.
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

    /// Removes a file, or a folder with its content, unless it is missing.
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
