//! Tests for races in which another process acts between two system calls of a request.
#![allow(clippy::unwrap_used, reason = "helpers of tests")]

use std::sync::Once;
use std::sync::atomic::{AtomicUsize, Ordering};

use rustix::fs::{FlockOperation, OFlags, flock};
use tempfile::TempDir;

use super::number_file::NumberFile;
use super::*;
use crate::env::{RealEnv, block_on};

struct Fixture {
    node: Arc<FileNode>,
    directory: Arc<OpenDirectory>,
    key: Key,
    parent: TempDir,
}

impl Fixture {
    fn new() -> Self {
        let parent = tempfile::tempdir().unwrap();
        let env = Arc::new(RealEnv::start(|_| ()).unwrap());
        let node = FileNode::start(FileConfig::new(parent.path().join("locks")), env, Protections::default())
            .unwrap();
        Self {
            directory: block_on(node.opening.directory()).unwrap(),
            key: Key::new("", b"job"),
            node,
            parent,
        }
    }

    fn floor(&self) -> u64 {
        self.directory.floor().unwrap()
    }

    fn create(&self, counter: u64) {
        self.directory.create(&self.key, Record { counter, ..Record::default() }).unwrap().unwrap();
    }

    /// Writes the first counter of a name. `rival` runs after the first read.
    fn write_after(&self, rival: impl Fn()) -> Result<Attempt<()>> {
        let once = Once::new();
        let decide = |rules: Rules, _: &Record| {
            once.call_once(&rival);
            let kept = rules.now + Duration::from_secs(600);
            ((), Some(Record { counter: rules.floor + 1, kept, ..Record::default() }))
        };
        self.node.change(&self.directory, &self.key, decide)
    }

    fn stored_counter(&self) -> u64 {
        let bytes = std::fs::read(self.directory.path(&self.key)).unwrap();
        Record::decode(&bytes, &self.key).unwrap().counter
    }
}

#[test]
fn first_counter_is_above_a_floor_that_rose_meanwhile() {
    let fixture = Fixture::new();
    let swept = fixture.floor() + 9;
    let sweep = || assert!(fixture.directory.raise_floor(swept).unwrap());

    assert!(matches!(fixture.write_after(sweep), Ok(Attempt::Done(()))));
    assert_eq!(fixture.stored_counter(), swept + 1);
}

/// A process that is killed at this point leaves the same file.
#[test]
fn failure_after_creating_the_file_leaves_it_blank() {
    let fixture = Fixture::new();
    let break_floor = || fixture.directory.folder.remove("floor").unwrap();

    assert!(fixture.write_after(break_floor).is_err());
    assert_eq!(fixture.stored_counter(), 0);
}

#[test]
fn request_that_writes_nothing_creates_no_file() {
    let Fixture { node, directory, key, parent: _parent } = Fixture::new();

    assert!(matches!(node.change(&directory, &key, |_, _| ((), None)), Ok(Attempt::Done(()))));
    assert!(!directory.path(&key).exists());
}

#[test]
fn only_one_creator_of_a_file_wins() {
    let fixture = Fixture::new();

    assert!(matches!(fixture.write_after(|| fixture.create(7)), Ok(Attempt::Again)));
    assert_eq!(fixture.stored_counter(), 7);
}

#[test]
fn file_that_was_swept_before_its_flock_is_not_used() {
    let fixture = Fixture::new();
    let Fixture { directory, key, node, .. } = &fixture;
    fixture.create(7);
    let file = directory.locks.open(&key.file, OFlags::RDWR).unwrap().unwrap();

    directory.locks.remove(&key.file).unwrap();
    fixture.create(8);
    assert!(matches!(directory.take_opened(file, key, || node.env.now()), Ok(Found::Busy)));
}

#[test]
fn result_from_a_directory_that_has_moved_does_not_count() {
    let Fixture { node, key, parent, .. } = Fixture::new();
    let path = parent.path().join("locks");
    let attempts = AtomicUsize::new(0);

    let deadline = node.env.now() + Duration::from_secs(60);
    let counted = block_on(node.perform(key, Some(deadline), move |_, _, _| {
        let attempt = attempts.fetch_add(1, Ordering::Relaxed);
        if attempt == 0 {
            std::fs::rename(&path, path.with_file_name("away")).unwrap();
        }
        Ok(Attempt::Done(attempt))
    }));
    assert_eq!(counted, Ok(1));
}

#[test]
fn sweep_removes_no_counter_while_the_floor_is_busy() {
    let fixture = Fixture::new();
    let counter = fixture.floor() + 9;
    fixture.create(counter);

    let of_rival = fixture.directory.folder.lock_file("floor.lock").unwrap();
    flock(&of_rival, FlockOperation::LockExclusive).unwrap();
    fixture.directory.sweep(Clocks::read(&*fixture.node.env));
    assert_eq!(fixture.stored_counter(), counter);
}

#[test]
fn overtaken_raise_lowers_no_floor() {
    let fixture = Fixture::new();
    let floor = fixture.floor();
    let open = || NumberFile::open(&fixture.directory.folder, "floor").unwrap().unwrap();

    let late = open();
    open().overwrite(floor + 9).unwrap();
    assert!(late.raise(floor + 1).unwrap());
    assert_eq!(fixture.floor(), floor + 9);
}
