//! The library that gives a server its own wall clock. `build.rs` compiles it, and this module
//! embeds it.

use std::path::Path;

/// The file to pass to
/// [`RedisOptions::clock_shim`](redlock::testing::servers::RedisOptions::clock_shim).
///
/// # Panics
/// If [`try_clock_shim`] returns `None`.
#[track_caller]
pub fn clock_shim() -> &'static Path {
    try_clock_shim().expect("a server with its own clock needs Linux with memfd_create and /proc")
}

/// The shim as a file in memory, so an installed program needs no build directory and leaves no
/// file behind.
#[cfg(target_os = "linux")]
pub fn try_clock_shim() -> Option<&'static Path> {
    use std::fs::File;
    use std::io::Write as _;
    use std::os::fd::AsRawFd as _;
    use std::path::PathBuf;
    use std::sync::OnceLock;

    use rustix::fs::{MemfdFlags, memfd_create};

    static SHIM: OnceLock<Option<(File, PathBuf)>> = OnceLock::new();
    let create = || {
        let mut file = File::from(memfd_create("libredlock_clock.so", MemfdFlags::CLOEXEC).ok()?);
        file.write_all(include_bytes!(env!("REDLOCK_CLOCK_SHIM"))).ok()?;
        let path = Path::new("/proc/self/fd").canonicalize().ok()?.join(file.as_raw_fd().to_string());
        Some((file, path))
    };
    SHIM.get_or_init(create).as_ref().map(|(_, path)| path.as_path())
}

#[cfg(not(target_os = "linux"))]
pub fn try_clock_shim() -> Option<&'static Path> {
    None
}
