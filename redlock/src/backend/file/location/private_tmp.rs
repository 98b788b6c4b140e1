//! Recognises the `/tmp` and `/var/tmp` that systemd makes for one service.
//!
//! `PrivateTmp=yes` mounts a folder of the machine there. `PrivateTmp=disconnected`, which
//! `DynamicUser=yes` implies, mounts a new tmpfs or two folders of one. Many machines and containers
//! have a tmpfs there too, which all their processes share.

use std::fs;
use std::io;
use std::os::fd::AsRawFd as _;
use std::path::Path;

use rustix::fs::{Mode, OFlags, open};

use crate::backend::fault::lacks_descriptors;

/// A line of `mountinfo` in proc(5).
struct Mount<'a> {
    id: &'a str,
    device: &'a str,
    /// The folder of the file system that is mounted.
    root: &'a str,
    point: &'a str,
    is_tmpfs: bool,
}

/// Whether the folder is on a mount that systemd has made for one service's `PrivateTmp`.
pub(super) fn contains(folder: &Path) -> io::Result<bool> {
    // Ask the kernel for the mount, because the table also lists mounts that others hide.
    let opened = open(folder, OFlags::PATH | OFlags::CLOEXEC, Mode::empty())?;
    let info = fs::read_to_string(format!("/proc/self/fdinfo/{}", opened.as_raw_fd()))?;
    let Some(id) = info.lines().find_map(|line| line.strip_prefix("mnt_id:")) else { return Ok(false) };

    let table = read_table("self")?;
    let Some(mount) = mounts(&table).find(|mount| mount.id == id.trim()) else { return Ok(false) };
    if mount.root.contains("/systemd-private-") {
        return Ok(true);
    }

    if !mount.is_tmpfs || !matches!(mount.point, "/tmp" | "/var/tmp") {
        return Ok(false);
    }
    if mounts(&table).any(|other| other.device == mount.device && is_disconnected_var_tmp(&other)) {
        return Ok(true);
    }

    // Any other folder of a tmpfs was mounted there in order to share it.
    if mount.root != "/" {
        return Ok(false);
    }

    match read_table("1") {
        Ok(of_init) => Ok(is_unknown_to_init(&mount, &table, &of_init)),
        Err(error) if lacks_descriptors(&error) => Err(error),
        // `/proc` may hide other users' processes.
        Err(_) => Ok(false),
    }
}

/// Whether this is the folder that systemd creates for `/var/tmp` in a service's own tmpfs.
fn is_disconnected_var_tmp(mount: &Mount<'_>) -> bool {
    mount.point == "/var/tmp" && mount.root == "/var-tmp"
}

/// Whether the first process has the same root as this one, but lacks the mount's file system.
fn is_unknown_to_init(mount: &Mount<'_>, own_table: &str, of_init: &str) -> bool {
    // In a pod that shares its process ids, the first process belongs to another container.
    let has_same_root = root_directory(own_table) == root_directory(of_init);
    has_same_root && mounts(of_init).all(|other| other.device != mount.device)
}

/// The device and the folder that are mounted at `/`.
fn root_directory(table: &str) -> Option<(&str, &str)> {
    let top = mounts(table).filter(|mount| mount.point == "/").last()?;
    Some((top.device, top.root))
}

fn read_table(process: &str) -> io::Result<String> {
    let table = fs::read(format!("/proc/{process}/mountinfo"))?;
    Ok(String::from_utf8_lossy(&table).into_owned())
}

fn mounts(table: &str) -> impl Iterator<Item = Mount<'_>> {
    table.lines().filter_map(parse)
}

fn parse(line: &str) -> Option<Mount<'_>> {
    let (mount, file_system) = line.split_once(" - ")?;
    let mut fields = mount.split(' ');
    let [id, _parent, device, root, point] = std::array::from_fn(|_| fields.next());

    let is_tmpfs = file_system.starts_with("tmpfs ");
    Some(Mount { id: id?, device: device?, root: root?, point: point?, is_tmpfs })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tmpfs_is_private_only_if_an_init_with_the_same_root_lacks_it() {
        let tmp = "3 1 0:9 / /tmp rw - tmpfs tmpfs rw";
        let own = format!("1 0 8:1 / / rw - ext4 /dev/a rw\n{tmp}");

        for (of_init, is_private) in [
            ("5 4 8:1 / / rw - ext4 /dev/a rw", true),
            ("5 4 8:1 / / rw - ext4 /dev/a rw\n6 5 0:8 / /tmp rw - tmpfs tmpfs rw", true),
            ("5 4 8:1 / / rw - ext4 /dev/a rw\n6 5 0:9 / /run/shared rw - tmpfs tmpfs rw", false),
            ("5 4 0:70 / / ro - overlay overlay rw", false),
            ("", false),
        ] {
            assert_eq!(is_unknown_to_init(&parse(tmp).unwrap(), &own, of_init), is_private, "{of_init}");
        }
    }
}
