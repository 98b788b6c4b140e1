//! Classifies the directory's file system: whether other machines may share it, whether its
//! flock(2) locks are local to this kernel, and when its files are cleared.

use std::os::fd::AsFd;
use std::path::Path;

use super::failure::{Result, cannot};
use crate::backend::fault::Fault;
use crate::node::{Code, Finding, NodeErrorKind};

/// File systems that other machines may share. We cannot rely on those machines to share our
/// flock(2) locks or our clock.
#[cfg(any(target_os = "linux", test))]
const NETWORK: &[(u64, &str)] = &[
    (0x6969, "NFS"),
    (0x517b, "SMB"),
    (0xff53_4d42, "CIFS"),
    (0xfe53_4d42, "SMB"),
    (0x0102_1997, "9p"),
    (0x6573_5546, "FUSE or virtiofs"),
    (0x00c3_6400, "Ceph"),
    (0x0116_1970, "GFS2"),
    (0x7461_636f, "OCFS2"),
    (0x0bd0_0bd0, "Lustre"),
    (0x5346_414f, "AFS"),
    (0x6b41_4653, "AFS"),
    (0x7375_7245, "Coda"),
    (0x4750_4653, "GPFS"),
    (0x1983_0326, "BeeGFS"),
    (0xaad7_aaea, "PanFS"),
    (0x786f_4256, "a folder shared by VirtualBox"),
    (0xbacb_acbc, "a folder shared by VMware"),
    (0x564c, "NCP"),
];

/// File systems in memory.
const IN_MEMORY: &[u64] = &[0x0102_1994, 0x8584_58f6];

/// Disk file systems whose flock(2) locks are local to this kernel: ext2 to ext4, XFS, Btrfs, F2FS,
/// ZFS, bcachefs, overlayfs.
const OF_THIS_KERNEL: &[u64] =
    &[0xef53, 0x5846_5342, 0x9123_683e, 0xf2f5_2010, 0x2fc1_2fc1, 0xca45_1a4e, 0x794c_7630];

/// A file system, by its magic number.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct FileSystem(u64);

impl FileSystem {
    /// Identifies the directory's file system. Fails if other machines may share it.
    #[cfg(target_os = "linux")]
    pub(super) fn of(directory: impl AsFd, root: &Path) -> Result<Self> {
        let kind = rustix::fs::fstatfs(directory).map_err(cannot("inspect", root))?.f_type;
        let found = Self::with_magic(kind);

        if let Some(name) = found.network_name() {
            return Err(shared(root, name));
        }
        Ok(found)
    }

    #[cfg(target_os = "linux")]
    #[allow(clippy::cast_sign_loss, clippy::unnecessary_cast, reason = "the type differs between machines")]
    fn with_magic(kind: rustix::fs::FsWord) -> Self {
        // Magic numbers have 32 bits, but some platforms sign-extend them.
        Self(kind as u64 & 0xffff_ffff)
    }

    /// Fails if other machines may share the directory's file system. macOS has no magic numbers,
    /// so any other file system is reported as unknown.
    #[cfg(target_os = "macos")]
    pub(super) fn of(directory: impl AsFd, root: &Path) -> Result<Self> {
        const { assert!(MNT_LOCAL == libc::MNT_LOCAL.cast_unsigned()) };
        let found = rustix::fs::fstatfs(directory).map_err(cannot("inspect", root))?;
        let name = found.f_fstypename.map(i8::cast_unsigned);

        if let Some(name) = macos_network_name(&name, found.f_flags) {
            return Err(shared(root, &name));
        }
        Ok(Self(0))
    }

    #[cfg(any(target_os = "linux", test))]
    fn network_name(self) -> Option<&'static str> {
        NETWORK.iter().find(|(magic, _)| *magic == self.0).map(|(_, name)| *name)
    }

    fn is_in_memory(self) -> bool {
        IN_MEMORY.contains(&self.0)
    }

    /// Whether every flock(2) lock on this file system is certain to belong to a process on this
    /// kernel.
    pub(super) fn has_own_locks(self) -> bool {
        self.is_in_memory() || OF_THIS_KERNEL.contains(&self.0)
    }

    /// Reports whether a reboot clears the directory.
    pub(super) fn lifetime(self) -> Finding {
        if self.is_in_memory() {
            let what = "is kept in memory, so fencing counters restart from the clock after a reboot";
            let advice = "choose a directory on a disk if the clock may be wrong while the machine boots";
            return Code::ClearedAtReboot.note(what).with_advice(advice);
        }

        Code::LocalDirectory.good("in a directory of this machine")
    }
}

/// Whether a reboot clears the directory at this absolute path. One that does not exist yet will be
/// created on the file system of its nearest ancestor.
#[cfg(target_os = "linux")]
pub(super) fn is_cleared_at_boot(directory: &Path) -> bool {
    let nearest = directory.ancestors().find_map(|ancestor| rustix::fs::statfs(ancestor).ok());
    if nearest.is_some_and(|found| FileSystem::with_magic(found.f_type).is_in_memory()) {
        return true;
    }

    // `/run` is not meant to outlast a boot even where it is on a disk, as in a container.
    is_below_without_volume(directory, Path::new("/run"))
}

#[cfg(not(target_os = "linux"))]
pub(super) fn is_cleared_at_boot(_directory: &Path) -> bool {
    false
}

/// Whether the directory is below `top`, and no volume is mounted at `top` or between the two.
/// Links are followed.
#[cfg(target_os = "linux")]
fn is_below_without_volume(directory: &Path, top: &Path) -> bool {
    let Some(existing) = directory.ancestors().find(|ancestor| ancestor.exists()) else { return false };
    let Ok(missing) = directory.strip_prefix(existing) else { return false };
    let Ok(resolved) = existing.canonicalize() else { return false };
    if !resolved.join(missing).starts_with(top) {
        return false;
    }

    let Some(outer_mount) = top.parent().and_then(mount_of) else { return false };
    mount_of(&resolved) == Some(outer_mount)
}

/// Identifies the mount of a path by its device and its id. Before Linux 5.8, the id is always 0.
#[cfg(target_os = "linux")]
fn mount_of(path: &Path) -> Option<(u32, u32, u64)> {
    use rustix::fs::{AtFlags, CWD, StatxFlags, statx};

    let found = statx(CWD, path, AtFlags::empty(), StatxFlags::MNT_ID).ok()?;
    Some((found.stx_dev_major, found.stx_dev_minor, found.stx_mnt_id))
}

/// The flag of statfs(2) on macOS for a file system that is stored on this machine.
#[cfg(any(target_os = "macos", test))]
const MNT_LOCAL: u32 = 0x1000;

/// The name of a file system of macOS, if other machines may share it. The arguments are from
/// statfs(2).
#[cfg(any(target_os = "macos", test))]
fn macos_network_name(type_name: &[u8], flags: u32) -> Option<String> {
    /// Parts of the names of file systems that may claim to be local: FUSE, shared folders of
    /// virtual machines, Xsan.
    const SHARED: [&str; 6] = ["fuse", "virtiofs", "vmhgfs", "prl_fs", "vboxsf", "acfs"];

    let name = String::from_utf8_lossy(type_name.split(|byte| *byte == 0).next().unwrap_or_default());
    let claims_local = flags & MNT_LOCAL != 0;
    if claims_local && !SHARED.iter().any(|part| name.to_lowercase().contains(part)) {
        return None;
    }

    Some(name.escape_debug().to_string())
}

fn shared(root: &Path, file_system: &str) -> Fault {
    let problem = format!(
        "{} is on {file_system}, which other machines may share: file locks and clocks are not reliable there; \
         choose a directory on a disk of this machine{}",
        root.display(),
        if cfg!(target_os = "linux") { ", or under /run" } else { "" }
    );
    Fault::not_applied(NodeErrorKind::Unsupported, problem)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::Severity;

    const EXT4: FileSystem = FileSystem(0xef53);
    const TMPFS: FileSystem = FileSystem(0x0102_1994);

    #[test]
    fn network_file_systems_are_known_by_their_magic_numbers() {
        assert_eq!(FileSystem(0x6969).network_name(), Some("NFS"));
        for local in [EXT4, TMPFS, FileSystem(0x9123_683e), FileSystem(0x5846_5342)] {
            assert_eq!(local.network_name(), None, "{local:x?}");
        }
    }

    #[test]
    fn macos_refuses_network_file_systems() {
        const OTHER_FLAGS: u32 = 0x0480_8018;
        for name in ["nfs", "smbfs", "afpfs", "webdav", "unknown"] {
            assert_eq!(
                macos_network_name(format!("{name}\0x").as_bytes(), OTHER_FLAGS).as_deref(),
                Some(name)
            );
        }
        for name in ["macfuse", "osxfuse", "AppleVirtIOFS"] {
            assert_eq!(macos_network_name(name.as_bytes(), MNT_LOCAL).as_deref(), Some(name));
        }
        for name in ["apfs\0fuse", "hfs", "tmpfs"] {
            assert_eq!(macos_network_name(name.as_bytes(), MNT_LOCAL | OTHER_FLAGS), None);
        }
    }

    #[test]
    fn locks_of_network_and_unknown_file_systems_are_untrusted() {
        assert!(EXT4.has_own_locks() && TMPFS.has_own_locks());
        assert!(!FileSystem(0).has_own_locks());
        assert!(NETWORK.iter().all(|(magic, _)| !FileSystem(*magic).has_own_locks()));
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn only_a_volume_or_a_link_leads_out_of_a_cleared_directory() {
        let place = tempfile::tempdir().unwrap();
        let root = place.path().canonicalize().unwrap();
        let run = root.join("run");
        assert!(is_below_without_volume(&run.join("lock/new"), &run));

        std::fs::create_dir(&run).unwrap();
        std::os::unix::fs::symlink(&run, root.join("into")).unwrap();
        std::os::unix::fs::symlink(&root, run.join("out")).unwrap();
        assert!(is_below_without_volume(&root.join("into/new"), &run));
        assert!(!is_below_without_volume(&run.join("out/new"), &run));
        assert!(!is_below_without_volume(&root.join("running"), &run));

        // `/proc` stands in for a volume.
        assert!(!is_below_without_volume(Path::new("/proc/new"), Path::new("/proc")));
    }

    #[test]
    fn volatile_directories_are_recognised() {
        assert_eq!(TMPFS.lifetime().severity(), Severity::Note);
        assert_eq!(EXT4.lifetime().severity(), Severity::Good);
    }
}
