//! Several processes on one directory. The scenarios cover holders that are killed or paused.

use std::process::Command;

use futures::FutureExt as _;
use redlock::node::ReleaseRequest;
use redlock_testkit::asking::owner;

use super::*;

fn holder(arguments: &[&str], directory: &Directory) -> Process {
    let mut command = Command::new(env!("CARGO_BIN_EXE_holder"));
    Process::start(command.args(arguments).arg(directory.url()))
}

#[test]
fn eight_processes_that_count_lose_no_update() {
    let directory = Directory::new();
    let file = directory.parent.path().join("counter");
    fs::write(&file, "0").unwrap();
    let arguments = ["count", "a", "25", file.to_str().unwrap()];
    let mut counting: Vec<_> = (0..8).map(|_| holder(&arguments, &directory)).collect();
    for process in &mut counting {
        assert_eq!(process.line(), "done");
    }
    assert_eq!(fs::read_to_string(&file).unwrap(), "200");
}

#[test]
fn paused_process_with_a_file_lock_hangs_nobody() {
    let directory = Directory::new();
    let node = directory.node();
    token(&node, "a", 1, 60_000);
    // Imitate a process that was paused while it read the file.
    let file = fs::File::open(directory.file()).unwrap();
    file.lock().unwrap();
    let mut request = acquisition("a", 2, 60_000);
    request.deadline = from_now(50);
    let refused = block_on(Arc::clone(&node).acquire(request)).unwrap_err();
    assert!(refused.detail.contains("whether that process is suspended"), "{refused}");
    assert!(is_granted(&acquire(&node, "b", 1, 60_000)), "other locks are not concerned");

    // Requests for one name run in the order of their first polls. Dropped requests do not run.
    let mut abandoned = Arc::clone(&node).acquire(acquisition("a", 3, 60_000));
    let mut releasing = Arc::clone(&node).release(ReleaseRequest::new(name("a"), owner(1), None));
    let mut acquiring = Arc::clone(&node).acquire(acquisition("a", 4, 60_000));
    assert!((&mut abandoned).now_or_never().is_none());
    assert!((&mut releasing).now_or_never().is_none() && (&mut acquiring).now_or_never().is_none());
    drop(abandoned);
    drop(file);
    let (released, acquired) = block_on(futures::future::join(releasing, acquiring));
    assert!(released.unwrap().was_held && is_granted(&acquired));
}

#[test]
#[ignore = "second tier: depends on chance"]
fn killed_process_leaves_an_intact_record() {
    let directory = Directory::new();
    let node = directory.node();
    for round in 0..12 {
        let lock = format!("redlock:{}", round % 3);
        let mut process = holder(&["hold", &lock["redlock:".len()..], "100"], &directory);
        if round % 2 == 0 {
            assert_eq!(process.line(), "held");
        }
        // The other rounds kill the process just after its start, a little later each time.
        std::thread::sleep(millis(round * 2));
        process.kill();
        eventually("the lock is free again", || is_granted(&Ok(acquire(&node, &lock, 1, 60_000).unwrap())));
        assert!(release(&node, &lock, 1).unwrap().was_held);
    }
}
