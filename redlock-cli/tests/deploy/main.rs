//! Tests that `examples/deploy` works with Redis, Prometheus and systemd, and agrees with `docs/operations.md` and `docs/monitoring.md`.
//!
//! `src/documented.rs` tests the command lines in it.
#![allow(clippy::unwrap_used, clippy::panic)] // Clippy's allowance for tests does not reach their helpers.

mod alarms;
mod image;
mod manifests;
mod page;
mod servers;
mod unit;

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

fn deploy(file: &str) -> PathBuf {
    root().join("examples/deploy").join(file)
}

fn read(path: &Path) -> String {
    fs::read_to_string(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// Parses `20s` or `20`.
fn seconds(text: &str) -> Duration {
    Duration::from_secs(text.trim_end_matches('s').parse().unwrap())
}

/// The value of `--grace` in a command line.
fn grace(words: &[String]) -> Duration {
    let index = words.iter().position(|word| word == "--grace").unwrap();
    seconds(&words[index + 1])
}
