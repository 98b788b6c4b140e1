//! Leaders that hang or panic, on real servers and real threads.

use std::ops::ControlFlow;
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use futures::executor::block_on;
use redlock::testing::servers::RedisFleet;
use redlock::{Election, Health, LockState, LostReason, StopReason};
use redlock_testkit::support::{self, SHORT_TTL, eventually};

const TIMEOUT: Duration = Duration::from_millis(300);

fn candidate(fleet: &RedisFleet) -> Election {
    block_on(support::builder(fleet).build()).unwrap().election("chief").ttl(SHORT_TTL)
}

#[test]
fn leader_with_a_deadlocked_runtime_steps_down() {
    let fleet = RedisFleet::start(3).unwrap();
    let stuck = candidate(&fleet).heartbeat_timeout(TIMEOUT);
    let ((began, terms), (unblock, blocked)) = (mpsc::channel(), mpsc::channel::<()>());
    let running = stuck.run(move |term| {
        began.send(term).unwrap();
        // The only thread of the runtime blocks.
        let _ = blocked.recv();
        async { ControlFlow::<()>::Continue(()) }
    });
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    let thread = thread::spawn(move || runtime.block_on(running));
    let term = terms.recv().unwrap();

    let next = candidate(&fleet).heartbeat_timeout(Duration::MAX).blocking().campaign().unwrap();
    assert_eq!(term.state(), LockState::Lost(LostReason::Stalled));
    assert!(next.epoch() > term.epoch());
    assert!(matches!(stuck.health(), Health::Stalled { .. }));
    next.heartbeat();

    drop((term, unblock));
    eventually("it is a standby again", || stuck.health() == Health::Standby);
    stuck.retire();
    assert_eq!(thread.join().unwrap().unwrap(), None);
}

#[test]
fn blocking_leader_is_notified_of_its_stall() {
    let fleet = RedisFleet::start(3).unwrap();
    let election = candidate(&fleet).ttl(Duration::from_secs(10)).heartbeat_timeout(TIMEOUT).blocking();
    let mut leadership = election.campaign().unwrap();
    leadership.heartbeat();
    assert_eq!(leadership.wait_stop_requested(), StopReason::Stalled);
    assert!(!election.as_async().health().is_ok());
    leadership.resign().unwrap();
    assert_eq!(election.as_async().health(), Health::Standby);
}

#[test]
fn a_panic_of_a_thread_or_task_is_unhealthy() {
    let fleet = RedisFleet::start(3).unwrap();
    let election = candidate(&fleet);
    let blocking = election.clone().blocking();
    let thread = thread::spawn(move || {
        let _leadership = blocking.campaign().unwrap();
        panic!("in a thread");
    });
    assert!(thread.join().is_err());
    assert_eq!(election.health(), Health::Panicked);

    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    let task = runtime.spawn(election.run::<(), _, _>(|_| async { panic!("in a task") }));
    assert!(runtime.block_on(task).unwrap_err().is_panic());
    assert_eq!(election.health(), Health::Panicked);
    assert!(election.why_cannot_win().unwrap().ends_with("in a task"));
}
