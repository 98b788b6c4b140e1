//! Finds the folder for the locks that use this process's clock.
//!
//! Each combination of boot and time namespace has its own folder, because times from different
//! clocks cannot be compared. While any process uses a folder, processes with a different clock are
//! refused.
//!
//! Time namespaces with the same offsets have the same clock, so a folder records its offsets, and
//! they share it. A folder keeps its name, and can outlive the namespace in that name. The kernel
//! then gives the id to a new namespace, which may have another clock. So the offsets take
//! precedence over the name, and a process that cannot compare them is refused.
//!
//! On macOS the folder has the same name after every boot, and contains a *stamp* file with the
//! boot id. A folder stamped by another boot is replaced, unless a process is using it. An
//! unstamped folder may hold locks of the current boot, and is kept.

use std::fs::File;
use std::path::{Path, PathBuf};

use rustix::fs::{FlockOperation, OFlags, flock, renameat};

use super::failure::{Result, cannot};
use super::file_system::FileSystem;
use super::folder::{Folder, try_lock};
use super::machine::{FOLDER, Machine, implied_offsets};
use crate::backend::fault::Fault;
use crate::node::NodeErrorKind;

/// The names of the folders in a directory of locks.
pub(super) struct Folders {
    /// The folder for this process's clock. It may not exist yet.
    pub(super) own: PathBuf,
    /// The other folders that begin like a clock's, and that no process uses.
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

/// The name of an empty folder, which counts as abandoned. While it exists, a client that shares
/// the directory during a rolling upgrade may rename our folder.
const CANARY: &str = "clock-canary";

impl Folders {
    /// Keeps others from renaming our folder. This is for a query, which leaves the other abandoned
    /// folders alone.
    pub(super) fn remove_canary(&self, root: &Folder) {
        if let Some(canary) = self.abandoned.iter().find(|name| name.as_os_str() == CANARY) {
            // A query holds no lock, so a rename would only interrupt it.
            let _ = root.remove(canary);
        }
    }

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

        let (own, _) = root.make_folder(&self.own)?;

        // Ignore errors, as on a full file system. Without a record, the folder is still usable
        // from the namespace in its name.
        let _ = record_offsets(&own, machine);

        if self.stamp != Stamp::Current
            && let Some(boot) = machine.stamp()
        {
            // The stamp is synced, because the next boot reads it.
            own.replace(STAMP, boot.as_bytes(), true)?;
        }
        Ok(own)
    }
}

/// Writes our offsets, unless the folder implies or records them already. A different record was
/// left by an earlier namespace with our id.
fn record_offsets(folder: &Folder, machine: &Machine) -> Result<()> {
    let Some(offsets) = machine.offsets() else { return Ok(()) };
    if implied_offsets(&folder.path).is_some() || has_our_offsets(folder, machine)? {
        return Ok(());
    }

    folder.replace(OFFSETS, offsets.as_bytes(), false)
}

fn has_our_offsets(folder: &Folder, machine: &Machine) -> Result<bool> {
    let Some(ours) = machine.offsets() else { return Ok(false) };
    Ok(folder.read(OFFSETS)?.is_some_and(|recorded| recorded == ours.as_bytes()))
}

/// Shows others that the recorded offsets are those of the folder's current users, for as long as
/// the returned file is open. Without this lock they trust the folder's name, and a reused
/// namespace id could give two holders.
pub(super) fn confirm_offsets(folder: &Folder, machine: &Machine) -> Result<Option<File>> {
    if implied_offsets(&folder.path).is_some() || !has_our_offsets(folder, machine)? {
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
        let is_clock_folder = name.to_str().is_some_and(|name| name.starts_with(FOLDER));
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

    let found = match used.as_slice() {
        [] => find_unused(root, &unused, machine)?,
        [only] if is_used_with_our_clock(root, only, machine, file_system)? => Some(only.clone()),
        [other, ..] => return Err(foreign(&root.path, other)),
    };
    unused.retain(|path| Some(path) != found.as_ref());

    let own = found.unwrap_or_else(|| machine.folder().into());
    let is_in_use = !used.is_empty();
    let stamp = match machine.stamp() {
        None => Stamp::Current,
        Some(boot) => classify(read_stamp(root, &own)?.as_deref(), boot, is_in_use),
    };
    Ok(Folders { own, abandoned: unused, stamp })
}

/// Finds an unused folder of our clock, which may have locks that were left to expire.
fn find_unused(root: &Folder, unused: &[PathBuf], machine: &Machine) -> Result<Option<PathBuf>> {
    for folder in unused {
        if !machine.shares_boot(folder) {
            continue;
        }

        require_comparable_offsets(root, folder, machine)?;
        if has_our_clock(folder, read_offsets(root, folder)?, machine) {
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

    require_comparable_offsets(root, folder, machine)?;

    // A record that no user has confirmed may be left from an earlier namespace.
    let is_confirmed = implied_offsets(folder).is_some() || is_locked(root, folder, OFFSETS, OFlags::RDONLY)?;
    let offsets = if is_confirmed { read_offsets(root, folder)? } else { None };
    Ok(has_our_clock(folder, offsets, machine))
}

/// Fails if a folder records its offsets, but ours are unknown. Its name does not show whether it
/// has our clock, so we may neither use it nor discard its locks.
fn require_comparable_offsets(root: &Folder, name: &Path, machine: &Machine) -> Result<()> {
    if machine.offsets().is_some() {
        return Ok(());
    }
    let Some(folder) = root.folder(name)? else { return Ok(()) };
    if !folder.has(OFFSETS)? {
        return Ok(());
    }

    let problem = format!(
        "cannot tell whether the locks in {} use this process's clock, because the offsets of its time \
         namespace are unknown; let it read /proc/self/timens_offsets and /proc/self/ns/time_for_children, \
         or use another directory",
        folder.path.display()
    );
    Err(Fault::not_applied(NodeErrorKind::Foreign, problem))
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
    folder.read(OFFSETS)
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

    Ok(!try_lock(&file, &folder.path.join(file_name))?)
}

fn foreign(root: &Path, folder: &Path) -> Fault {
    let problem = format!(
        "{} is in use by processes with another clock ({} is locked). They run in another time namespace \
         or on another machine, and cannot share locks with this one; use another directory",
        root.display(),
        root.join(folder).join("alive").display()
    );
    Fault::not_applied(NodeErrorKind::Foreign, problem)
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
            assert_eq!(guest.folder.path, user.folder.path);
        }
    }

    fn find_as(root: &TempDir, machine: &Machine) -> Result<Folders> {
        let folder = Root { path: root.path().to_owned(), may_be_created: false }.open(false)?.unwrap();
        find(&folder, machine, FileSystem::of(&folder, root.path())?)
    }

    #[test]
    fn guest_keeps_out_a_reused_id_with_another_clock() {
        let root = TempDir::new().unwrap();
        let first = in_namespace(&root, 7, 0);
        let _guest = in_namespace(&root, 8, 0);
        drop(first);

        assert!(find_as(&root, &Machine::with_offset(7, 60)).is_err());
        assert!(find_as(&root, &Machine::with_offset(7, 0)).is_ok());
    }

    #[test]
    #[cfg(feature = "testing")]
    fn unknown_offsets_are_refused_by_a_folder_that_records_them() {
        let root = TempDir::new().unwrap();
        let assert_refused = || {
            for namespace in [7, 8] {
                let failure = find_as(&root, &Machine::new("A".to_owned(), namespace)).err().unwrap();
                assert_eq!(failure.kind, NodeErrorKind::Foreign);
                assert!(failure.to_string().contains("/proc/self/timens_offsets"), "{}", failure.to_string());
            }
        };

        let user = in_namespace(&root, 7, 0);
        assert_refused();

        // The folder may still have locks that were left to expire.
        drop(user);
        assert_refused();
        assert!(find_as(&root, &Machine::new("B".to_owned(), 7)).is_ok(), "a reboot ends the refusal");
    }

    #[test]
    fn canary_is_removed_from_a_directory_in_use() {
        let root = TempDir::new().unwrap();
        let _first = in_namespace(&root, 7, 0);
        let canary = root.path().join("clock-canary");

        for access in [Access::Write, Access::Read] {
            fs::create_dir(&canary).unwrap();
            let _second = open_as(&root, &Machine::with_offset(7, 0), access).unwrap();
            assert!(!canary.exists());
        }
    }

    #[test]
    fn folder_named_after_no_namespace_keeps_its_locks() {
        let root = TempDir::new().unwrap();
        add_record(&in_namespace(&root, 7, 0));
        fs::rename(root.path().join("clock-A-7"), root.path().join("clock-A-1")).unwrap();

        let users = [8, HOST].map(|namespace| in_namespace(&root, namespace, 0));
        assert!(users.iter().all(has_record));
    }

    #[test]
    fn reused_namespace_id_with_another_offset_is_another_clock() {
        for (first, second) in [(0, 60), (60, 0)] {
            let root = TempDir::new().unwrap();
            let user = in_namespace(&root, 7, first);
            add_record(&user);

            assert!(find_as(&root, &Machine::with_offset(7, second)).is_err());
            drop(user);
            assert!(!has_record(&in_namespace(&root, 7, second)));
        }
    }

    #[test]
    #[cfg(feature = "testing")]
    fn unconfirmed_record_is_not_trusted() {
        let root = TempDir::new().unwrap();

        // This user may have any offsets, whatever an earlier namespace with its id has recorded.
        let user = open_as(&root, &Machine::new("A".to_owned(), 7), Access::Write).unwrap();
        fs::write(user.folder.path.join(OFFSETS), "0 0 0 0").unwrap();
        assert!(find_as(&root, &Machine::with_offset(8, 0)).is_err());

        // A client of the same namespace that knows its offsets corrects the record.
        let _shifted = in_namespace(&root, 7, 60);
        assert!(find_as(&root, &Machine::with_offset(8, 0)).is_err());
        assert!(find_as(&root, &Machine::with_offset(8, 60)).is_ok());
    }

    #[test]
    fn folder_is_usable_if_its_offsets_cannot_be_written() {
        let root = TempDir::new().unwrap();
        let folder = root.path().join("clock-A-7");

        // Nested too deeply to be removed, this takes the place of the temporary file.
        fs::create_dir_all(folder.join("offsets.new").join("a/".repeat(20))).unwrap();

        let user = in_namespace(&root, 7, 0);
        add_record(&user);
        assert!(!folder.join(OFFSETS).exists());
        assert!(has_record(&in_namespace(&root, 7, 0)));
        assert!(find_as(&root, &Machine::with_offset(8, 0)).is_err(), "only the name is known");
    }

    #[test]
    #[cfg(feature = "testing")]
    fn folder_without_offsets_belongs_to_the_namespace_in_its_name() {
        let root = TempDir::new().unwrap();
        let without_offsets = || open_as(&root, &Machine::new("A".to_owned(), 7), Access::Write).unwrap();
        add_record(&without_offsets());

        assert!(has_record(&without_offsets()));
        assert!(has_record(&in_namespace(&root, 7, 0)));
    }

    #[test]
    #[cfg(feature = "testing")]
    fn unstamped_folder_keeps_its_locks() {
        let root = TempDir::new().unwrap();
        let unstamped = || open_as(&root, &Machine::new("any".to_owned(), 0), Access::Write).unwrap();
        let record = add_record(&unstamped());
        assert_eq!(on_boot(&root, "A").folder.path, unstamped().folder.path);
        assert!(record.exists(), "a folder without a stamp may be of this boot");

        let user = unstamped();
        drop(on_boot(&root, "B"));
        assert!(user.is_in_place() && record.exists(), "a folder in use is of this boot");
        drop(user);
        drop(on_boot(&root, "B"));
        assert!(record.exists());
        drop(on_boot(&root, "C"));
        assert!(!record.exists());
    }
}
