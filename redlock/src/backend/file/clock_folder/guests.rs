//! Keeps clients up to 0.2.9 out of a folder that has *guests*: users from another time namespace
//! than the one in its name.
//!
//! Those clients trust the name of a folder, but a guest can outlive the namespace in that name.
//! The kernel then gives its id to a new namespace, which may have another clock. So the first
//! guest renames the folder for an id that no namespace has. Clients up to 0.2.9 then refuse it,
//! while later ones compare the offsets as usual. Locking a second folder would keep 0.2.10 out as
//! well.
//!
//! Running clients up to 0.2.10 would take the rename for the loss of all locks, so it must not
//! happen while one of them may hold a lock in the folder. They leave no record, but they remove
//! every unused folder of another clock when they start. The first user therefore creates an empty
//! one, the *canary*, and a guest renames the folder only while the canary exists.

use std::path::{Path, PathBuf};

use rustix::fs::{Mode, fstat};

use crate::backend::file::folder::Folder;
use crate::backend::file::machine::{Machine, implied_offsets, with_namespace};

/// The name of the canary. It begins like that of a clock's folder.
pub(super) const CANARY: &str = "clock-canary";

/// The kernel's ids begin far above this one, and 0 stands for a kernel without time namespaces.
const NO_NAMESPACE: u64 = 1;

/// The name or path that a folder gets when its first guest arrives. `None` if it keeps its name.
pub(crate) fn shared_name(folder: &Path) -> Option<PathBuf> {
    // The id of the initial namespace is never reused.
    if implied_offsets(folder).is_some() {
        return None;
    }

    with_namespace(folder, NO_NAMESPACE).filter(|shared| shared != folder)
}

/// The name that a process of this machine should give to a folder that others are using.
pub(super) fn name_for_guest(root: &Folder, folder: &Path, machine: &Machine) -> Option<PathBuf> {
    if machine.shares_time_namespace(folder) || !root.has(CANARY).unwrap_or(false) {
        return None;
    }

    shared_name(folder)
}

/// Creates the canary for a folder that no other process uses yet.
pub(super) fn place_canary(root: &Folder, folder: &Path, machine: &Machine) {
    // A folder without known offsets gets no guests.
    if machine.offsets().is_none() || shared_name(folder).is_none() {
        return;
    }

    // In a sticky directory, another user's older client would fail when it removes the canary.
    let is_sticky = fstat(root).map_or(true, |stat| Mode::from_raw_mode(stat.st_mode).contains(Mode::SVTX));
    if is_sticky {
        return;
    }

    // Locks work without the canary, so a full file system is no reason to fail.
    let _ = root.make_folder(CANARY);
}
