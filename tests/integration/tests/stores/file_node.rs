//! Behaviour specific to a directory node, with real files and processes. `conformance` covers the
//! common contract.
//!
//! Every future is polled by a plain executor outside any runtime.

mod boots;
mod cleared;
mod containers;
mod counters;
mod damage;
mod directories;
mod processes;
mod starved;
mod time_namespace;

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use futures::executor::block_on;
use redlock::backend::file::{FileConfig, FileNode};
use redlock::env::Env;
use redlock::node::{AcquireRequest, Fence, Node, RefusalReason};
use redlock::testing::real_env;
use redlock::{LockName, Protections};
use redlock_testkit::asking::{
    Vote, counter, extend, extension, from_now, is_granted, look, millis, name, refusal, release,
};
use redlock_testkit::child::Process;
use redlock_testkit::support::{eventually, patient};
use rustix::fs::FlockOperation::{NonBlockingLockExclusive, Unlock};
use rustix::fs::flock;
use tempfile::TempDir;

/// A lock directory that is removed on drop.
struct Directory {
    parent: TempDir,
}

impl Directory {
    /// Does not create the directory yet.
    fn new() -> Self {
        Self { parent: tempfile::tempdir().unwrap() }
    }

    fn path(&self) -> PathBuf {
        self.parent.path().join("locks")
    }

    fn config(&self) -> FileConfig {
        FileConfig::new(self.path()).prefix("")
    }

    fn url(&self) -> String {
        format!("file://{}", self.path().display())
    }

    fn node(&self) -> Arc<FileNode> {
        start(self.config(), real_env().unwrap())
    }

    /// The files of locks.
    fn files(&self) -> Vec<PathBuf> {
        let entries = |path: &Path| fs::read_dir(path).unwrap().map(|entry| entry.unwrap().path());
        let clocks = entries(&self.path()).filter(|path| path.is_dir());
        let mut files: Vec<_> =
            clocks.flat_map(|clock| entries(&clock.join("locks")).collect::<Vec<_>>()).collect();
        files.sort();
        files
    }

    /// The only file of a lock.
    fn file(&self) -> PathBuf {
        let files = self.files();
        assert_eq!(files.len(), 1, "{files:?}");
        files[0].clone()
    }

    /// Waits until dropped nodes have lost their file locks. The child of another test keeps them
    /// until its `exec`.
    fn wait_until_unused(&self) {
        for folder in fs::read_dir(self.path()).unwrap() {
            let Ok(alive) = fs::File::open(folder.unwrap().path().join("alive")) else { continue };
            eventually("no process uses the directory", || flock(&alive, NonBlockingLockExclusive).is_ok());
            flock(&alive, Unlock).unwrap();
        }
    }
}

/// A node that has not opened its directory yet.
fn begin(config: FileConfig, env: Arc<dyn Env>) -> Arc<FileNode> {
    FileNode::start(config, env, Protections::default()).unwrap()
}

fn start(config: FileConfig, env: Arc<dyn Env>) -> Arc<FileNode> {
    let node = begin(config, env);
    block_on(Arc::clone(&node).probe()).unwrap();
    node
}

/// A fenced request whose counter has no retention.
fn acquisition(lock: &str, number: u8, lasts: u64) -> AcquireRequest {
    let mut request = redlock_testkit::asking::acquisition(lock, number, lasts);
    // Later than any clock that a test sets ahead.
    (request.deadline, request.fence) = (from_now(100_000_000), Some(Fence::new(0, 1, Duration::ZERO)));
    request
}

fn acquire(node: &Arc<FileNode>, lock: &str, number: u8, lasts: u64) -> Vote {
    block_on(Arc::clone(node).acquire(acquisition(lock, number, lasts)))
}

/// Acquires, and returns the counter.
#[track_caller]
fn token(node: &Arc<FileNode>, lock: &str, number: u8, lasts: u64) -> u64 {
    counter(acquire(node, lock, number, lasts))
}
