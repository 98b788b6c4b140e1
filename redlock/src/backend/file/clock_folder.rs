//! Finds the folder for the locks that use this process's clock.
//!
//! Each combination of boot and time namespace has its own folder, because times from different
//! clocks cannot be compared. While any process uses a folder, processes with a different clock are
//! refused.
//!
//! Time namespaces with the same offsets have the same clock, so a folder records its offsets, and
//! they share it. Clients up to 0.2.9 only know the folder with their own namespace's name. So an
//! unused folder is renamed for the namespace that opens it, and they still find it there.
//! [`guests`] keeps them out once several namespaces use the folder together.
//!
//! On macOS the folder has the same name after every boot, and contains a *stamp* file with the
//! boot id. A folder stamped by another boot is replaced, unless a process is using it. Clients up
//! to 0.2.0 do not write a stamp, so an unstamped folder may belong to the current boot, and is
//! kept.

mod guests;

use std::fs::File;
use std::path::{Path, PathBuf};

use rustix::fs::{FlockOperation, OFlags, flock, renameat};
use rustix::io::Errno;

use super::failure::{Result, cannot};
use super::file_system::FileSystem;
use super::folder::Folder;
use super::machine::{FOLDER, Machine, implied_offsets};
use crate::backend::common::failure::Failure;
use crate::node::NodeErrorKind;
use guests::CANARY;
pub(super) use guests::shared_name;

/// The names of the folders in a directory of locks.
pub(super) struct Folders {
    /// The folder for this process's clock. It may not exist yet.
    pub(super) own: PathBuf,
    /// The name that `own` should get, if it is named after another namespace.
    new_name: Option<PathBuf>,
    /// Whether another process uses `own`.
    is_in_use: bool,
    /// Folders of other clocks that no process uses.
    abandoned: Vec<PathBuf>,
    pub(super) stamp: Stamp,
}

/// The state of the stamp in our own clock's folder.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stamp {
    /// The stamp names the current boot, or this system does not need a stamp.
    Current,
    /// The folder may hold locks of this boot, but has no stamp that says so.
    Missing,
    /// The stamp names an earlier boot, and no process uses the folder.
    Outdated,
}

/// The name of the stamp's file.
const STAMP: &str = "boot";

/// The name of the file with the offsets of the folder's clock.
const OFFSETS: &str = "offsets";

impl Folders {
    /// Removes the folders of other clocks, and then opens our own folder, creating and stamping it
    /// as needed.
    pub(super) fn prepare(&self, root: &Folder, machine: &Machine) -> Result<Folder> {
        for name in &self.abandoned {
            root.remove(name)?;
        }

        if self.stamp == Stamp::Outdated {
            // Rename the folder before removing it, so that a kill cannot leave a half-deleted
            // folder under the name that clients use.
            let old = self.own.with_extension("old");
            renameat(root, &self.own, root, &old).map_err(cannot("remove", &root.path.join(&self.own)))?;
            root.remove(&old)?;
        }

        let name = self.new_name.as_ref().unwrap_or(&self.own);
        let (mut own, _) = root.make_folder(&self.own)?;

        // Record the offsets before the folder can lose a name that implies them. If that fails, as
        // on a full file system, the folder keeps its name and is still usable.
        let is_recorded = implied_offsets(name).is_some() || record_offsets(&own, machine).is_ok();

        // Only older clients need the new name, and the rename can be impossible: in a lower layer
        // of overlayfs, or for another user's folder in a sticky directory.
        if is_recorded && *name != self.own && renameat(root, &self.own, root, name).is_ok() {
            own.path = root.path.join(name);
        }

        if !self.is_in_use {
            guests::place_canary(root, &own.path, machine);
        }

        if self.stamp != Stamp::Current
            && let Some(boot) = machine.stamp()
        {
            // The stamp is synced, because the next boot reads it.
            own.replace(STAMP, boot.as_bytes(), true)?;
        }
        Ok(own)
    }
}

/// Writes our offsets, unless they are recorded already. A different record was left by an earlier
/// namespace with our id, whose folder a client up to 0.2.9 has taken over.
fn record_offsets(folder: &Folder, machine: &Machine) -> Result<()> {
    let Some(offsets) = machine.offsets() else { return Ok(()) };
    if has_our_offsets(folder, machine)? {
        return Ok(());
    }

    folder.replace(OFFSETS, offsets.as_bytes(), false)
}

fn has_our_offsets(folder: &Folder, machine: &Machine) -> Result<bool> {
    let Some(ours) = machine.offsets() else { return Ok(false) };
    Ok(unless_denied(folder.read(OFFSETS))?.is_some_and(|recorded| recorded == ours.as_bytes()))
}

/// Treats a record that we may not read as missing. The folder's name then decides.
fn unless_denied<T: Default>(result: Result<T>) -> Result<T> {
    match result {
        Err(failure) if failure.kind == NodeErrorKind::Denied => Ok(T::default()),
        other => other,
    }
}

/// Shows others that the recorded offsets are those of the folder's current users, for as long as
/// the returned file is open.
pub(super) fn confirm_offsets(folder: &Folder, machine: &Machine) -> Result<Option<File>> {
    if !has_our_offsets(folder, machine)? {
        return Ok(None);
    }
    let Some(file) = folder.open(OFFSETS, OFlags::RDONLY)? else { return Ok(None) };

    flock(&file, FlockOperation::LockShared).map_err(cannot("lock", &folder.path.join(OFFSETS)))?;
    Ok(Some(file))
}

/// Finds the folder of this clock. A folder of another clock is an error if a process uses it. The
/// caller must have locked the whole directory.
pub(super) fn find(root: &Folder, machine: &Machine, file_system: FileSystem) -> Result<Folders> {
    // If a folder's last user exits between the checks of its two locks, the folder looks as if a
    // client with unknown offsets used it. The second look then finds it unused.
    match find_now(root, machine, file_system) {
        Err(failure) if failure.kind == NodeErrorKind::Foreign => find_now(root, machine, file_system),
        result => result,
    }
}

fn find_now(root: &Folder, machine: &Machine, file_system: FileSystem) -> Result<Folders> {
    let mut used = Vec::new();
    let mut unused = Vec::new();
    for name in root.names()?.into_iter().map(PathBuf::from) {
        let is_clock_folder = name.to_str().is_some_and(|name| name.starts_with(FOLDER) && name != CANARY);
        if !is_clock_folder {
            continue;
        }

        // Every process that uses a folder holds a shared lock on this file.
        if is_locked(root, &name, "alive", OFlags::RDWR)? {
            used.push(name);
        } else {
            unused.push(name);
        }
    }

    let name = PathBuf::from(machine.folder());
    let found = match used.as_slice() {
        [] => find_unused(root, &unused, machine)?,
        [only] if is_used_with_our_clock(root, only, machine, file_system)? => Some(only.clone()),
        [other, ..] => return Err(foreign(&root.path, other)),
    };
    unused.retain(|path| Some(path) != found.as_ref());

    let own = found.unwrap_or_else(|| name.clone());
    let is_in_use = !used.is_empty();
    let new_name =
        if is_in_use { guests::name_for_guest(root, &own, machine) } else { (own != name).then_some(name) };

    let stamp = match machine.stamp() {
        None => Stamp::Current,
        Some(boot) => classify(read_stamp(root, &own)?.as_deref(), boot, is_in_use),
    };
    Ok(Folders { own, new_name, is_in_use, abandoned: unused, stamp })
}

/// Finds an unused folder of our clock, which may have locks that were left to expire.
fn find_unused(root: &Folder, unused: &[PathBuf], machine: &Machine) -> Result<Option<PathBuf>> {
    for folder in unused {
        if machine.shares_boot(folder) && has_our_clock(folder, read_offsets(root, folder)?, machine) {
            return Ok(Some(folder.clone()));
        }
    }

    Ok(None)
}

/// Whether the processes that use this folder have the same clock as this one.
fn is_used_with_our_clock(
    root: &Folder,
    folder: &Path,
    machine: &Machine,
    file_system: FileSystem,
) -> Result<bool> {
    // A container may have its own boot id and still share the kernel's clock. If this file
    // system's locks are local, a process whose lock we can see runs on our kernel, so only the
    // time namespace can differ.
    if !machine.shares_boot(folder) && !file_system.has_own_locks() {
        return Ok(false);
    }

    // A client up to 0.2.9 ignores the record, which may be left from an earlier namespace.
    let is_confirmed =
        implied_offsets(folder).is_some() || unless_denied(is_locked(root, folder, OFFSETS, OFlags::RDONLY))?;
    let offsets = if is_confirmed { read_offsets(root, folder)? } else { None };
    Ok(has_our_clock(folder, offsets, machine))
}

/// Compares a folder of our kernel with our clock. The offsets take precedence, because the kernel
/// reuses the ids of namespaces that have ended.
fn has_our_clock(folder: &Path, offsets: Option<Vec<u8>>, machine: &Machine) -> bool {
    match (machine.offsets(), offsets) {
        (Some(ours), Some(theirs)) => ours.as_bytes() == theirs,
        _ => machine.shares_time_namespace(folder),
    }
}

fn read_offsets(root: &Folder, name: &Path) -> Result<Option<Vec<u8>>> {
    if let Some(offsets) = implied_offsets(name) {
        return Ok(Some(offsets.into()));
    }

    let Some(folder) = root.folder(name)? else { return Ok(None) };
    unless_denied(folder.read(OFFSETS))
}

fn read_stamp(root: &Folder, name: &Path) -> Result<Option<Vec<u8>>> {
    let Some(folder) = root.folder(name)? else { return Ok(None) };
    folder.read(STAMP)
}

/// Classifies the stored stamp. A folder that is in use belongs to the current boot, whatever its
/// stamp says.
fn classify(stored: Option<&[u8]>, boot: &str, is_in_use: bool) -> Stamp {
    match stored {
        Some(stored) if stored == boot.as_bytes() => Stamp::Current,
        Some(_) if !is_in_use => Stamp::Outdated,
        _ => Stamp::Missing,
    }
}

/// Whether any process holds a lock on a file in this folder.
fn is_locked(root: &Folder, name: &Path, file_name: &str, access: OFlags) -> Result<bool> {
    let Some(folder) = root.folder(name)? else { return Ok(false) };
    let Some(file) = folder.open(file_name, access)? else { return Ok(false) };

    match flock(&file, FlockOperation::NonBlockingLockExclusive) {
        Ok(()) => Ok(false),
        Err(Errno::WOULDBLOCK) => Ok(true),
        Err(errno) => Err(cannot("lock", &folder.path.join(file_name))(errno)),
    }
}

fn foreign(root: &Path, folder: &Path) -> Failure {
    let problem = format!(
        "{} is in use by processes with another clock ({} is locked). They run in another time namespace \
         or on another machine, and cannot share locks with this one; use another directory. If they are \
         containers of this machine with version 0.2.9 or earlier, upgrade them instead",
        root.display(),
        root.join(folder).join("alive").display()
    );
    Failure::new(NodeErrorKind::Foreign, problem)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use tempfile::TempDir;

    use super::super::directory::{Access, Clocks, OpenDirectory};
    use super::super::root::Root;
    use super::*;

    fn open_as(root: &TempDir, machine: &Machine, access: Access) -> Option<OpenDirectory> {
        let root = Root { path: root.path().to_owned(), may_be_created: true };
        let clocks = Clocks { now: crate::id::Instant::from_nanos(0), wall: 1_000 };
        OpenDirectory::open(&root, Some(machine), clocks, access).unwrap()
    }

    fn on_boot(root: &TempDir, boot: &str) -> OpenDirectory {
        open_as(root, &Machine::with_stamp(boot.to_owned()), Access::Write).unwrap()
    }

    fn add_record(directory: &OpenDirectory) -> PathBuf {
        let record = directory.folder.path.join("locks/job");
        fs::write(&record, "").unwrap();
        record
    }

    #[test]
    fn reboot_frees_the_locks_of_a_stamped_folder() {
        let root = TempDir::new().unwrap();
        let record = add_record(&on_boot(&root, "A"));
        let mark = on_boot(&root, "A").mark();
        assert!(record.exists(), "the same boot keeps its locks");

        assert!(open_as(&root, &Machine::with_stamp("B".to_owned()), Access::Read).is_none());
        assert!(record.exists(), "a query changes nothing");

        assert_eq!(on_boot(&root, "B").floor().unwrap(), mark, "fencing tokens go on");
        assert!(!record.exists());
        let record = add_record(&on_boot(&root, "B"));
        drop(on_boot(&root, "B"));
        assert!(record.exists());
    }

    const HOST: u64 = 0xEFFF_FFFA;

    fn in_namespace(root: &TempDir, namespace: u64, offset: u64) -> OpenDirectory {
        open_as(root, &Machine::with_offset(namespace, offset), Access::Write).unwrap()
    }

    fn has_record(directory: &OpenDirectory) -> bool {
        directory.folder.path.join("locks/job").exists()
    }

    #[test]
    fn namespaces_with_equal_offsets_share_their_locks() {
        let root = TempDir::new().unwrap();
        add_record(&in_namespace(&root, HOST, 0));

        for namespace in [7, 8, HOST] {
            let user = in_namespace(&root, namespace, 0);
            assert!(has_record(&user) && user.is_in_place(), "{namespace}");

            let guest = in_namespace(&root, 9, 0);
            assert!(has_record(&guest) && user.is_in_place(), "{namespace}");
            assert_eq!(guest.folder_path(), user.folder_path());
        }
    }

    #[test]
    #[cfg(feature = "testing")]
    fn released_client_with_a_reused_id_is_refused_beside_a_guest() {
        let root = TempDir::new().unwrap();
        let first = in_namespace(&root, 7, 0);
        let guest = in_namespace(&root, 8, 0);
        drop(first);

        // A machine without offsets decides by the folder's name, as 0.2.9 does.
        let file_system = FileSystem::of(&guest.root, root.path()).unwrap();
        assert!(find(&guest.root, &Machine::new("A".to_owned(), 7), file_system).is_err());
        assert!(find(&guest.root, &Machine::with_offset(7, 0), file_system).is_ok());
    }

    #[test]
    fn guest_keeps_the_name_that_a_released_client_may_be_using() {
        let root = TempDir::new().unwrap();
        let first = in_namespace(&root, 7, 0);

        // Every released client does this when it starts.
        first.root.remove(CANARY).unwrap();
        let _second = in_namespace(&root, 7, 0);

        assert_eq!(in_namespace(&root, 8, 0).folder.path, first.folder.path);
    }

    #[test]
    fn sticky_directory_gets_no_canary() {
        use std::os::unix::fs::PermissionsExt as _;

        let root = TempDir::new().unwrap();
        fs::set_permissions(&root, fs::Permissions::from_mode(0o1777)).unwrap();

        assert!(!in_namespace(&root, 7, 0).root.has(CANARY).unwrap());
    }

    #[test]
    fn reused_namespace_id_with_another_offset_is_another_clock() {
        for (first, second) in [(0, 60), (60, 0)] {
            let root = TempDir::new().unwrap();
            let user = in_namespace(&root, 7, first);
            add_record(&user);

            let machine = Machine::with_offset(7, second);
            assert!(find(&user.root, &machine, FileSystem::of(&user.root, root.path()).unwrap()).is_err());
            drop(user);
            assert!(!has_record(&in_namespace(&root, 7, second)));
        }
    }

    #[test]
    #[cfg(feature = "testing")]
    fn record_says_nothing_about_a_released_client() {
        let root = TempDir::new().unwrap();
        drop(in_namespace(&root, 7, 0));

        // This client may be in a later namespace with the same id, and with any offset.
        let user = open_as(&root, &Machine::new("A".to_owned(), 7), Access::Write).unwrap();
        let file_system = FileSystem::of(&user.root, root.path()).unwrap();
        assert!(find(&user.root, &Machine::with_offset(8, 0), file_system).is_err());

        // A current client of that later namespace corrects the record.
        let _shifted = in_namespace(&root, 7, 60);
        assert!(find(&user.root, &Machine::with_offset(8, 0), file_system).is_err());
        assert!(find(&user.root, &Machine::with_offset(7, 60), file_system).is_ok());
    }

    #[test]
    fn folder_is_usable_if_its_offsets_cannot_be_written() {
        let root = TempDir::new().unwrap();
        let record = add_record(&in_namespace(&root, HOST, 0));

        // Nested too deeply to be removed, this takes the place of the temporary file.
        let obstacle = record.parent().unwrap().with_file_name("offsets.new");
        fs::create_dir_all(obstacle.join("a/".repeat(20))).unwrap();

        assert!(has_record(&in_namespace(&root, 7, 0)));
        assert!(record.exists(), "the folder keeps the name that implies its offsets");
    }

    #[test]
    fn folder_is_usable_if_it_cannot_be_renamed() {
        let root = TempDir::new().unwrap();
        let user = in_namespace(&root, HOST, 0);
        let machine = Machine::with_offset(7, 0);
        let mut folders =
            find(&user.root, &machine, FileSystem::of(&user.root, root.path()).unwrap()).unwrap();

        // A folder that is not empty cannot be replaced.
        fs::create_dir_all(root.path().join("taken/locks")).unwrap();
        folders.new_name = Some("taken".into());

        assert_eq!(folders.prepare(&user.root, &machine).unwrap().path, user.folder.path);
    }

    /// A released client knows no offsets, and looks for the name of its own namespace.
    #[test]
    #[cfg(feature = "testing")]
    fn released_clients_of_the_same_namespace_share_the_folder() {
        let root = TempDir::new().unwrap();
        let released =
            |namespace| open_as(&root, &Machine::new("A".to_owned(), namespace), Access::Write).unwrap();
        let record = add_record(&released(7));

        let upgraded = in_namespace(&root, 7, 0);
        assert!(has_record(&upgraded) && has_record(&released(7)));
        drop(upgraded);

        assert!(open_as(&root, &Machine::with_offset(8, 0), Access::Read).is_some());
        assert!(record.exists(), "a query changes nothing");

        drop(in_namespace(&root, 8, 0));
        assert!(has_record(&released(8)));
    }

    #[test]
    #[cfg(feature = "testing")]
    fn clients_without_stamps_share_the_folder() {
        let root = TempDir::new().unwrap();
        let released = || open_as(&root, &Machine::new("any".to_owned(), 0), Access::Write).unwrap();
        let record = add_record(&released());
        assert_eq!(on_boot(&root, "A").folder.path, released().folder.path);
        assert!(record.exists(), "a folder without a stamp may be of this boot");

        let user = released();
        drop(on_boot(&root, "B"));
        assert!(user.is_in_place() && record.exists(), "a folder in use is of this boot");
        drop(user);
        drop(on_boot(&root, "B"));
        assert!(record.exists());
        drop(on_boot(&root, "C"));
        assert!(!record.exists());
    }
}
