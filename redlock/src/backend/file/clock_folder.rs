//! Finds the folder for locks whose times are of this clock.
//!
//! Each boot and time namespace has a folder, because times of different clocks cannot be compared. A process
//! with another clock is refused while a user of the first one lives.

use std::fs;
use std::path::{Path, PathBuf};

use rustix::fs::{FlockOperation, Mode, OFlags, flock, open};
use rustix::io::Errno;

use super::failure::{Result, cannot, cannot_io};
use super::file_system::FileSystem;
use super::machine::{FOLDER, Machine};
use crate::backend::common::failure::Failure;
use crate::node::NodeErrorKind;

/// The folders of a directory of locks.
pub(super) struct Folders {
    /// The folder of this clock, which need not exist yet.
    pub(super) own: PathBuf,
    /// Folders of other clocks that no process uses.
    pub(super) abandoned: Vec<PathBuf>,
}

/// Finds the folder of this clock. A folder of another clock is an error if a process uses it. The caller must have
/// locked the whole directory.
pub(super) fn find(root: &Path, machine: &Machine, file_system: FileSystem) -> Result<Folders> {
    let own = root.join(machine.folder());
    let (mut used, mut unused) = (Vec::new(), Vec::new());
    for entry in fs::read_dir(root).map_err(cannot_io("read", root))? {
        let path = entry.map_err(cannot_io("read", root))?.path();
        if path.file_name().and_then(|name| name.to_str()).is_some_and(|name| name.starts_with(FOLDER)) {
            if is_in_use(&path)? { used.push(path) } else { unused.push(path) }
        }
    }
    // A container may have its own boot id and still share the kernel's clock. A process whose lock we see
    // runs on this kernel.
    let is_ours =
        |path: &PathBuf| *path == own || (file_system.has_own_locks() && machine.shares_time_namespace(path));
    let found = match used.as_slice() {
        [] => own,
        [only] if is_ours(only) => only.clone(),
        [other, ..] => return Err(foreign(root, other)),
    };
    unused.retain(|path| *path != found);
    Ok(Folders { own: found, abandoned: unused })
}

/// Whether a process has the locks in this folder open.
fn is_in_use(folder: &Path) -> Result<bool> {
    let path = folder.join("alive");
    let alive = match open(&path, OFlags::RDWR | OFlags::CLOEXEC, Mode::empty()) {
        // Without that file it was never used.
        Err(Errno::NOENT) => return Ok(false),
        file => file.map_err(cannot("open", &path))?,
    };
    match flock(&alive, FlockOperation::NonBlockingLockExclusive) {
        Err(Errno::WOULDBLOCK) => Ok(true),
        locked => locked.map(|()| false).map_err(cannot("lock", &path)),
    }
}

fn foreign(root: &Path, folder: &Path) -> Failure {
    let problem = format!(
        "{} is in use by processes with another clock ({} is locked): a time namespace, or another \
         machine; they cannot share locks, so use another directory",
        root.display(),
        folder.join("alive").display()
    );
    Failure::new(NodeErrorKind::Foreign, problem)
}
