//! Finds directories of locks whose file system is full.
//!
//! This is no preflight check of the library: a strict client would refuse to start, and so never
//! free any space.

use redlock::preflight::{Finding, Report, Severity};
use rustix::fs::statvfs;

use super::{codes, files};

/// A new file has two names for a moment, and tmpfs counts an inode for each.
const MIN_INODES: u64 = 2;

const ADVICE: &str = "run this command again with --try, which removes files of released locks. If it stays full, \
                      enlarge the file system or delete files outside of this directory; the files in it may be held locks";

/// The finding for the node with this address, if it is a directory without space for a new lock.
pub(super) fn finding(address: &str) -> Option<Finding> {
    // The first client may have failed to create the directory.
    let usage = files::directory(address)?.ancestors().find_map(|path| statvfs(path).ok())?;

    // A total of 0 means that there is no limit.
    let resource = if usage.f_blocks > 0 && usage.f_bavail == 0 {
        "blocks"
    } else if usage.f_files > 0 && usage.f_ffree < MIN_INODES {
        "inodes"
    } else {
        return None;
    };

    let what = format!("its file system is full: it has no {resource} left for a new lock");
    Some(codes::finding(codes::DIRECTORY_FULL, Severity::Warning, Some(address), what, Some(ADVICE)))
}

/// Whether the report has such a finding.
pub(super) fn is_reported(report: &Report) -> bool {
    report.findings().iter().any(|finding| finding.code() == codes::DIRECTORY_FULL)
}
