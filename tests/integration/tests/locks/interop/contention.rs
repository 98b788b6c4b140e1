//! Clients of several libraries contend for a number in a file that nothing else protects.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use rand::RngExt as _;
use redlock::testing::servers::RedisFleet;
use redlock_testkit::child::Process;
use redlock_testkit::support::assert_no_key_is_left;
use tokio::runtime;

use crate::interop::python;
use crate::interop::rivals::{Library, rslock_manager};

const KEY: &str = "redlock:counter";
/// Far longer than any turn.
const TTL: Duration = Duration::from_secs(60);

fn times() -> u64 {
    let Ok(text) = std::env::var("REDLOCK_INTEROP_TIMES") else { return 1 };
    text.parse().unwrap_or_else(|_| panic!("REDLOCK_INTEROP_TIMES={text} is not a number"))
}

/// Takes the number of clients and of turns for each library. Our clients and Python's are child
/// processes, and rslock's are threads.
fn contend(ours: (usize, u64), theirs: &[(Library, usize, u64)]) {
    let fleet = RedisFleet::start(5).unwrap();
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("counter");
    fs::write(&file, "0").unwrap();
    let path = file.to_str().unwrap();

    let each = theirs.iter().flat_map(|&(library, clients, turns)| vec![(library, turns * times()); clients]);
    let (in_rust, in_python): (Vec<_>, Vec<_>) = each.partition(|(library, _)| *library == Library::Rslock);
    let start = |(library, turns): (Library, u64)| {
        let (name, turns) = (library.name_of(KEY), turns.to_string());
        (library, python::start(&["contend", library.in_python(), name, &turns, path], &fleet), turns)
    };
    let mut in_python: Vec<_> = in_python.into_iter().map(start).collect();
    for (_, process, _) in &mut in_python {
        assert_eq!(process.line(), "ready");
    }
    let turns = (ours.1 * times()).to_string();
    let what = ["count", "counter", &turns, path];
    let mut counting: Vec<_> = (0..ours.0)
        .map(|_| Process::start(Command::new(env!("CARGO_BIN_EXE_holder")).args(what).args(fleet.urls())))
        .collect();
    thread::scope(|scope| {
        for (_, turns) in in_rust {
            let (manager, file) = (rslock_manager(&fleet), &file);
            scope.spawn(move || {
                let refused = contend_with_rslock(&manager, file, turns);
                assert!(refused > 0, "nobody contended with rslock");
            });
        }
        in_python.iter_mut().for_each(|(_, process, _)| process.say("go"));
    });
    for process in &mut counting {
        assert_eq!(process.line(), "done");
    }
    for (library, process, turns) in &mut in_python {
        let line = process.line();
        let refused = line.strip_prefix(&format!("done {turns} ")).unwrap_or_else(|| panic!("{line:?}"));
        assert_ne!(refused, "0", "nobody contended with {library:?}");
    }
    let all = theirs.iter().map(|&(_, clients, turns)| (clients, turns)).chain([ours]);
    assert_eq!(read(&file), all.map(|(clients, turns)| clients as u64 * turns * times()).sum::<u64>());
    // Pottery returns when a quorum has answered, and its release may overtake its own requests to
    // the others: now and then it leaves a key on a minority until the TTL has passed.
    if in_python.iter().all(|(library, ..)| *library != Library::Pottery) {
        assert_no_key_is_left(&fleet);
    }
}

/// Takes turns under the lock. Returns the number of refusals.
fn contend_with_rslock(manager: &rslock::LockManager, file: &Path, turns: u64) -> u64 {
    let runtime = runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let mut refused = 0;
        for _ in 0..turns {
            let (lock, started) = loop {
                let started = Instant::now();
                match manager.lock(KEY, TTL).await {
                    Ok(lock) => break (lock, started),
                    Err(rslock::LockError::Unavailable) => refused += 1,
                    Err(error) => panic!("{error}"),
                }
                let pause = Duration::from_micros(rand::rng().random_range(0..5_000));
                tokio::time::sleep(pause).await;
            };
            let number = read(file);
            thread::yield_now();
            // The lock is not renewed, so a stall of the machine would look like a defect.
            assert!(started.elapsed() < TTL / 2, "the machine is too slow for this test");
            fs::write(file, (number + 1).to_string()).unwrap();
            manager.unlock(&lock).await;
        }
        refused
    })
}

fn read(file: &Path) -> u64 {
    fs::read_to_string(file).unwrap().trim().parse().unwrap()
}

#[test]
#[ignore = "second tier: depends on chance"]
fn ours_and_rslock_lose_no_update() {
    contend((2, 250), &[(Library::Rslock, 2, 250)]);
}

#[test]
#[ignore = "second tier: installs Python packages"]
fn ours_and_redlock_py_lose_no_update() {
    contend((2, 150), &[(Library::RedlockPy, 2, 60)]);
}

#[test]
#[ignore = "second tier: installs Python packages"]
fn ours_and_pottery_lose_no_update() {
    contend((2, 130), &[(Library::Pottery, 2, 40)]);
}

#[test]
#[ignore = "second tier: installs Python packages"]
fn all_four_lose_no_update() {
    let theirs = [(Library::Rslock, 1, 100), (Library::RedlockPy, 1, 20), (Library::Pottery, 1, 20)];
    contend((1, 100), &theirs);
}
