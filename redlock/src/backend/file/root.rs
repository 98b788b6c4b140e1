//! The path of the directory, and how it is opened.
//!
//! A user who can write to a folder on that path can replace the rest of the path with a symbolic
//! link. So when we run as root, we resolve the path one component at a time, and refuse to follow
//! a user's link to anything that this user does not own.

use std::ffi::OsStr;
use std::fs::DirBuilder;
use std::io::ErrorKind;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use rustix::fs::{AtFlags, CWD, Dir, FileType, Mode, OFlags, fstat, mkdirat, openat, readlinkat, statat};
use rustix::io::Errno;
use rustix::process::geteuid;

use super::failure::{Result, cannot, cannot_io, foreign_link};
use super::file_system::FileSystem;
use super::folder::{Folder, Permissions};
use crate::node::Finding;

/// The flags for opening a folder in order to read its entries.
const READ: OFlags = OFlags::RDONLY.union(OFlags::DIRECTORY).union(OFlags::CLOEXEC);
/// The flags for opening a folder that we only pass through. In a user namespace, even root may
/// lack permission to read it.
#[cfg(target_os = "linux")]
const PASS: OFlags = READ.union(OFlags::PATH);
#[cfg(not(target_os = "linux"))]
const PASS: OFlags = READ;
/// The maximum length of a chain of symbolic links, as in Linux.
const MAX_LINKS: u32 = 40;

/// The location of a lock directory, which may not exist yet.
#[derive(Debug, Clone)]
pub(super) struct Root {
    pub(super) path: PathBuf,
    pub(super) may_be_created: bool,
}

/// Why root cannot resolve a path.
enum Obstacle {
    /// A system call has failed.
    Failed(Errno),
    /// The path leads through a symbolic link of this user, to something that the user does not
    /// own.
    Link(u32),
}

impl From<Errno> for Obstacle {
    fn from(errno: Errno) -> Self {
        Self::Failed(errno)
    }
}

impl Root {
    /// Opens the directory. `None` if it is missing, and `creates` is false.
    pub(super) fn open(&self, creates: bool) -> Result<Option<Folder>> {
        let path = &self.path;
        let is_missing = match path.metadata() {
            Ok(found) => !found.is_dir(),
            Err(error) if creates || error.kind() == ErrorKind::NotFound => true,
            Err(error) => return Err(cannot_io("open", path)(error)),
        };
        if is_missing && !creates {
            return Ok(None);
        }

        let directory = if geteuid().is_root() {
            open_as_root(path, is_missing)?
        } else {
            open_as_user(path, is_missing)?
        };
        Folder::top(directory, path).map(Some)
    }

    /// Returns the preflight finding about when the directory will be cleared.
    pub(super) fn lifetime(&self) -> Result<Finding> {
        let directory = self.open(false)?.ok_or_else(|| cannot("open", &self.path)(Errno::NOENT))?;
        Ok(FileSystem::of(&directory, &self.path)?.lifetime())
    }
}

fn open_as_root(path: &Path, creates: bool) -> Result<OwnedFd> {
    match resolve(CWD, path, creates, MAX_LINKS) {
        Ok(found) => openat(found, ".", READ, Mode::empty()).map_err(cannot("open", path)),
        Err(Obstacle::Link(user)) => Err(foreign_link(path, user)),
        Err(Obstacle::Failed(errno)) if creates => Err(cannot("create the directory", path)(errno)),
        Err(Obstacle::Failed(errno)) => Err(cannot("open", path)(errno)),
    }
}

fn open_as_user(path: &Path, creates: bool) -> Result<OwnedFd> {
    if creates {
        DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(path)
            .map_err(cannot_io("create the directory", path))?;
    }

    openat(CWD, path, READ, Mode::empty()).map_err(cannot("open", path))
}

/// Opens a path for root. A folder that it creates gets the owner of its parent.
fn resolve(start: BorrowedFd<'_>, path: &Path, creates: bool, links: u32) -> Result<OwnedFd, Obstacle> {
    let mut current: Option<OwnedFd> = None;
    for name in path {
        let parent = current.as_ref().map_or(start, AsFd::as_fd);
        current = Some(enter(parent, name, creates, links)?);
    }
    current.ok_or(Errno::NOENT.into())
}

/// Opens one part of the path. With `creates`, a missing folder is created first.
fn enter(parent: BorrowedFd<'_>, name: &OsStr, creates: bool, links: u32) -> Result<OwnedFd, Obstacle> {
    let made = if creates { mkdirat(parent, name, Mode::RWXU) } else { Err(Errno::NOENT) };
    let is_new = made.is_ok();

    let flags = if is_new { READ } else { PASS };
    let folder = match openat(parent, name, flags | OFlags::NOFOLLOW, Mode::empty()) {
        Ok(folder) => folder,
        // If `mkdirat` failed, report its error, which explains why the folder is missing.
        Err(Errno::NOENT) => return Err(made.err().unwrap_or(Errno::NOENT).into()),
        // The entry may be a symbolic link.
        Err(_) => return follow(parent, name.as_ref(), links),
    };

    // Only hand over an empty folder (just `.` and `..`), because the parent's owner may have
    // swapped in another one since we created it.
    if is_new && Dir::read_from(&folder)?.nth(2).is_none() {
        let parent_stat = statat(parent, ".", AtFlags::empty())?;
        Permissions::of(&parent_stat).hand_over(&folder);
    }
    Ok(folder)
}

/// Follows a symbolic link, unless it belongs to a user other than root and leads to a folder that
/// this user does not own.
fn follow(parent: BorrowedFd<'_>, name: &Path, links: u32) -> Result<OwnedFd, Obstacle> {
    let link = statat(parent, name, AtFlags::SYMLINK_NOFOLLOW)?;

    // Let the kernel follow the link, because the text of a link in /proc may differ from its real
    // target.
    let target = openat(parent, name, PASS, Mode::empty())?;
    let is_link_of_root = link.st_uid == 0;
    if !is_link_of_root && fstat(&target)?.st_uid != link.st_uid {
        return Err(Obstacle::Link(link.st_uid));
    }
    if FileType::from_raw_mode(link.st_mode) != FileType::Symlink || links == 0 {
        return Err(Errno::LOOP.into());
    }

    // Resolve the link's text as well, but only to check any further links that it leads through.
    let text = readlinkat(parent, name, Vec::new())?;
    let linked_path = Path::new(OsStr::from_bytes(text.as_bytes()));
    match resolve(parent, linked_path, false, links - 1) {
        Err(further @ Obstacle::Link(_)) => Err(further),
        _ => Ok(target),
    }
}
