//! Stops a build for Windows with one message, instead of a compiler error for each use of Unix.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    if std::env::var_os("CARGO_CFG_UNIX").is_none() {
        println!(
            "cargo::error=the command `redlock` needs Linux or macOS; on Windows, run it in WSL or a container, \
             or use the library (redlock-quorum)"
        );
    }
}
