//! Selects the side of `supervise/system`. Stops a build for Windows with one message, instead of a
//! compiler error for each use of Unix.

use std::env;

/// With the value 1, a build for Linux takes the code of macOS. That is only for tests.
const PORTABLE: &str = "REDLOCK_BUILD_PORTABLE";

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rerun-if-env-changed={PORTABLE}");
    println!("cargo::rustc-check-cfg=cfg(linux_side)");

    if env::var_os("CARGO_CFG_UNIX").is_none() {
        println!(
            "cargo::error=the command `redlock` needs Linux or macOS; on Windows, run it in WSL or a container, \
             or use the library (redlock-quorum)"
        );
    }

    let is_linux = env::var("CARGO_CFG_TARGET_OS").is_ok_and(|system| system == "linux");
    let wants_portable = env::var(PORTABLE).is_ok_and(|value| value == "1");
    if is_linux && !wants_portable {
        println!("cargo::rustc-cfg=linux_side");
    }
}
