//! Finds the files in a directory of locks that its user cannot use. Each would fail only the lock
//! that needs it.

use std::fs::{self, Metadata};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use redlock::preflight::{Finding, Severity};
use rustix::fs::{Access, access};
use rustix::io::Errno;
use rustix::process::geteuid;

use super::codes;

/// How many files a finding names.
const MAX_NAMED_FILES: usize = 5;

/// The path of the node with this address, if it is a directory.
pub(super) fn directory(address: &str) -> Option<PathBuf> {
    // An address escapes quotes.
    Some(address.strip_prefix("file://")?.replace("\\'", "'").replace("\\\"", "\"").into())
}

/// The finding for the node with this address, if it is a directory with such files. Root checks
/// for the directory's owner.
pub(super) fn finding(address: &str) -> Option<Finding> {
    let directory = directory(address)?;
    // The library reports a directory that this user may not use at all.
    access(&directory, Access::WRITE_OK).ok()?;
    let top = directory.metadata().ok()?;

    let mut files = Vec::new();
    for path in entries(&directory).filter(|path| is_ours(path)) {
        collect(path, &top, &mut files);
    }
    if files.is_empty() {
        return None;
    }

    files.sort();
    let names: Vec<_> = files.iter().take(MAX_NAMED_FILES).map(|file| file.display().to_string()).collect();
    let more = match files.len() - names.len() {
        0 => String::new(),
        count => format!(" and {count} more"),
    };

    // Root judges by the owners and modes alone, so it must allow for other ways of access.
    let (severity, user, condition) = match geteuid() {
        user if user.is_root() => {
            (Severity::Warning, top.uid(), ", unless another group or an ACL grants access")
        }
        user => (Severity::Error, user.as_raw(), ""),
    };
    let names = names.join(", ");
    let what = format!("user {user} cannot use {names}{more}, so locks that need them fail{condition}");
    Some(codes::finding(
        codes::FILE_PERMISSIONS,
        severity,
        Some(address),
        what,
        Some(&remedy(&directory, &top)),
    ))
}

/// The command that opens all files to those who may write to the directory. `top` describes the
/// directory.
fn remedy(directory: &Path, top: &Metadata) -> String {
    let path = format!("'{}/'", directory.display().to_string().replace('\'', r"'\''"));
    let classes = [(0o200, "u"), (0o020, "g"), (0o002, "o")];
    let users: String =
        classes.iter().filter(|(write, _)| top.mode() & write != 0).map(|(_, class)| *class).collect();
    format!("run as root: chown -hR {}:{} {path} && chmod -R {users}+rwX {path}", top.uid(), top.gid())
}

fn entries(folder: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path())
}

/// The directory may have other entries, such as `lost+found`.
fn is_ours(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    ["lock", "mark", "periods"].contains(&&*name) || name.starts_with("clock-")
}

/// Adds this path if it is unusable, or else the unusable ones below it. Follows no link.
fn collect(path: PathBuf, top: &Metadata, unusable: &mut Vec<PathBuf>) {
    let Some(found) = path.symlink_metadata().ok().filter(|found| !found.is_symlink()) else { return };
    if !is_usable(&path, &found, top) {
        unusable.push(path);
    } else if found.is_dir() {
        entries(&path).for_each(|path| collect(path, top, unusable));
    }
}

fn is_usable(path: &Path, found: &Metadata, top: &Metadata) -> bool {
    if !geteuid().is_root() {
        let search = if found.is_dir() { Access::EXEC_OK } else { Access::EXISTS };
        return access(path, Access::READ_OK | Access::WRITE_OK | search) != Err(Errno::ACCESS);
    }

    // Root may use any file, so the mode is checked for the directory's owner instead.
    if top.uid() == 0 {
        return true;
    }

    let read_and_write = if found.uid() == top.uid() {
        0o600
    } else if found.gid() == top.gid() {
        0o060
    } else {
        0o006
    };
    found.mode() & read_and_write == read_and_write
}
