//! Makes a test binary independent of the shell that started it.
//!
//! Each binary of tests on real servers calls [`prepare_environment!`](crate::prepare_environment).
//! The preparation changes the test process itself, so it reaches every program that a test starts,
//! and it works with any test runner.

use std::ffi::OsStr;
use std::num::NonZero;
use std::{env, thread};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::isolation::ISOLATED;

/// The variables that are meant for the user's own terminal, servers and locks. `*` matches any
/// ending.
///
/// Variables that a program needs in order to run at all, such as `LD_LIBRARY_PATH`, are not
/// listed.
const REMOVED: &[&[&str]] = &[
    // The locale.
    &["LANG", "LANGUAGE", "LC_*"],
    // The terminal.
    &["CLICOLOR*", "FORCE_COLOR", "NO_COLOR", "COLUMNS", "LINES"],
    // Shells and make.
    &["BASH_ENV", "BASHOPTS", "CDPATH", "ENV", "POSIXLY_CORRECT", "SHELLOPTS", "MAKEFLAGS", "MAKELEVEL"],
    // A systemd unit, such as that of a CI runner or a terminal.
    &["INVOCATION_ID", "NOTIFY_SOCKET", "SYSTEMD_EXEC_PID", "WATCHDOG_*"],
    // The stores' own tools.
    &["REDISCLI_*", "VALKEYCLI_*", "ETCD_GRPC_PROXY_*", "ETCDCTL_*", "PG*"],
    // The command, the library and the examples.
    &["REDLOCK_*", "ACCOUNTS", "DATABASE_URL", "LISTEN"],
];

/// The settings of the tests themselves.
const KEPT: &[&str] = &[
    "REDLOCK_BUILD_PORTABLE",
    "REDLOCK_FUZZ",
    "REDLOCK_INTEROP_TIMES",
    "REDLOCK_LUA_*",
    "REDLOCK_RACES",
    "REDLOCK_SEED*",
    "REDLOCK_SOAK",
    "REDLOCK_TEST_*",
];

/// The soft limit of open files that the tests ask for. A login shell has 1,024.
const WANTED_FILES: u64 = 16_384;

/// The open files to allow for each test, where all tests of a binary share one process.
const FILES_PER_TEST: u64 = 512;

/// The longest `TMPDIR` that leaves room for the tests' Unix sockets, whose paths have about 100
/// bytes.
const MAX_TMPDIR_BYTES: usize = 56;

/// Runs [`prepare`] before the `main` function of a test binary.
#[macro_export]
macro_rules! prepare_environment {
    () => {
        #[used]
        #[allow(unsafe_code, reason = "the test harness has no hook for its start")]
        #[cfg_attr(target_os = "macos", unsafe(link_section = "__DATA,__mod_init_func"))]
        #[cfg_attr(not(target_os = "macos"), unsafe(link_section = ".init_array"))]
        static PREPARE_ENVIRONMENT: unsafe extern "C" fn() = $crate::environment::prepare;
    };
}

/// Removes the user's variables, raises the limit of open files, and fits the number of tests to
/// it.
///
/// # Safety
/// The process must have only one thread, because this changes its environment.
#[allow(unsafe_code, reason = "changing the environment is unsafe")]
pub unsafe extern "C" fn prepare() {
    // A test that runs itself again has chosen the variables and limits of that process.
    if env::var_os(ISOLATED).is_some() {
        return;
    }

    let threads = test_threads(raise_file_limit());

    // SAFETY: The caller guarantees that no other thread reads the environment.
    unsafe {
        for (name, value) in env::vars_os() {
            if is_removed(&name, &value) {
                env::remove_var(name);
            }
        }
        env::set_var("RUST_TEST_THREADS", threads.to_string());
    }
}

fn is_removed(name: &OsStr, value: &OsStr) -> bool {
    let name = name.to_string_lossy();
    if name == "TMPDIR" {
        return !is_usable_tmpdir(value);
    }

    let matches = |pattern: &&str| match pattern.strip_suffix('*') {
        Some(start) => name.starts_with(start),
        None => name == *pattern,
    };
    REMOVED.iter().copied().flatten().any(matches) && !KEPT.iter().any(matches)
}

/// Whether a directory can be part of a URL, a list of nodes, `PATH` and a socket's address. No
/// quoting helps there, so the tests use `/tmp` otherwise.
fn is_usable_tmpdir(directory: &OsStr) -> bool {
    let Some(text) = directory.to_str() else { return false };

    text.starts_with('/') && text.len() <= MAX_TMPDIR_BYTES && !text.contains(['%', '#', '?', '@', ',', ':'])
}

/// Raises this process's soft limit of open files as far as is useful and allowed. Returns the
/// limit.
fn raise_file_limit() -> u64 {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let current = current.unwrap_or(u64::MAX);
    let raised = maximum.unwrap_or(u64::MAX).min(WANTED_FILES);
    if raised <= current {
        return current;
    }

    match setrlimit(Resource::Nofile, Rlimit { current: Some(raised), maximum }) {
        Ok(()) => raised,
        Err(_) => current,
    }
}

/// The number of tests that `cargo test` may run at once. Its default respects affinity and quota.
fn test_threads(file_limit: u64) -> u64 {
    let chosen = env::var("RUST_TEST_THREADS").ok().and_then(|text| text.parse().ok());
    let wanted = chosen.unwrap_or_else(|| thread::available_parallelism().map_or(1, NonZero::get) as u64);

    wanted.min(file_limit / FILES_PER_TEST).max(1)
}
