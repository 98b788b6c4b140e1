//! Measures the memory use of this process.

use std::{fs, io};

/// Resident memory of this process, in bytes.
pub fn resident() -> io::Result<u64> {
    memory_status("VmRSS")
}

/// The highest value that [`resident`] has had in this process.
pub fn peak_resident() -> io::Result<u64> {
    memory_status("VmHWM")
}

fn memory_status(field: &str) -> io::Result<u64> {
    let status = fs::read_to_string("/proc/self/status")?;
    let line = status.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(':'));
    let kib = line.and_then(|line| line.split_whitespace().next()?.parse::<u64>().ok());
    kib.map(|kib| kib * 1024)
        .ok_or_else(|| io::Error::other(format!("/proc/self/status has no {field} in kB")))
}
