//! No worker outlives what started it.

use std::process::{Command, Stdio};

use redlock_chaos::fault::ClientControl as _;
use redlock_chaos::worker::Habit;
use redlock_testkit::support::eventually;
use rustix::process::{Pid, test_kill_process};

use super::world::{World, acquired, program};

#[test]
fn a_worker_ends_when_its_stdin_ends() {
    let world = World::start();
    let mut worker = Command::new(program())
        .arg("worker")
        .args(world.options(0, 1, Habit::Mixed).arguments())
        .stdin(Stdio::piped())
        .spawn()
        .unwrap();
    // As the system does when the process that started it is killed.
    drop(worker.stdin.take());
    let status = worker.wait().unwrap();
    assert!(!status.success(), "nobody told it that the run was over: {status}");
}

#[test]
fn a_dropped_pool_leaves_no_running_or_paused_process() {
    let world = World::start();
    let pool = world.pool(0..2, 1, Habit::Mixed);
    eventually("both are at work", || {
        let history = world.history(&[&pool]);
        (0..2).all(|client| acquired(&history, client) > 0)
    });
    pool.pause(0).unwrap();
    let pids = pool.pids();
    drop(pool);
    for pid in pids {
        let pid = Pid::from_raw(i32::try_from(pid).unwrap()).unwrap();
        assert!(test_kill_process(pid).is_err(), "{pid:?} is still there");
    }
}
