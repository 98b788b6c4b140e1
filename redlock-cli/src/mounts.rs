//! The mounts that a process sees. Other systems than Linux show none.

use std::fs;
use std::path::{Path, PathBuf};

/// A line of `mountinfo` in proc(5).
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Mount {
    pub(crate) device: String,
    /// The folder of the file system that is mounted.
    pub(crate) root: PathBuf,
    pub(crate) point: PathBuf,
    /// The type, source and options of the file system.
    pub(crate) file_system: String,
}

/// The mount that has this path, as a process sees it: `self`, or an id.
pub(crate) fn containing(path: &Path, process: &str) -> Option<Mount> {
    let table = fs::read(format!("/proc/{process}/mountinfo")).ok()?;
    find(path, &String::from_utf8_lossy(&table))
}

/// The innermost mount above the path. The last of several mounts at one mount point hides the
/// others.
fn find(path: &Path, table: &str) -> Option<Mount> {
    let above = table.lines().filter_map(parse).filter(|mount| path.starts_with(&mount.point));
    above.max_by_key(|mount| mount.point.as_os_str().len())
}

fn parse(line: &str) -> Option<Mount> {
    let (mount, file_system) = line.split_once(" - ")?;

    // The line begins with the ids of the mount and of its parent.
    let mut fields = mount.split(' ').skip(2);
    Some(Mount {
        device: fields.next()?.into(),
        root: fields.next()?.into(),
        point: fields.next()?.into(),
        file_system: file_system.to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn innermost_and_latest_mount_is_found() {
        let table = "2 1 0:5 / /var/tmp rw - tmpfs none rw\n\
                     3 2 8:1 /private /var/tmp rw shared:1 - ext4 /dev/a rw\n\
                     1 0 8:1 / / rw - ext4 /dev/a rw\n";
        let root = |path: &str| find(path.as_ref(), table).unwrap().root;
        assert_eq!([root("/var/tmp"), root("/var/tmp2")], ["/private", "/"].map(PathBuf::from));
    }
}
