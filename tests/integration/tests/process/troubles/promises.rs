//! The columns of the table: the promises that a troubled program keeps.

use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use futures::FutureExt as _;
use futures::executor::block_on;
use redlock::testing::servers::RedisFleet;
use redlock::{Election, Health, Leadership, LockGuard, Locks, LostReason};
use redlock_testkit::support::{LIMIT, SHORT_TTL, eventually, servers_with};

use super::callbacks::Callback;
use super::trap::{self, Trouble};

type Promise = (&'static str, fn(&Program));

pub(super) const ALL: &[Promise] = &[
    ("time limits", calls_keep_their_limits),
    ("resigning", failed_leader_resigns),
    ("loss and overrun", loss_is_noticed_and_overrun_reported),
    ("renewal", lock_is_renewed),
    ("health", candidates_are_healthy),
];

pub(super) const WITHOUT_IO_THREAD: &[Promise] = &[("stop in time", leader_is_told_to_stop)];

/// A client that holds one lock and leads one election.
pub(super) struct Program {
    pub(super) locks: Locks,
    /// Two of the three nodes, which stay up.
    majority: RedisFleet,
    guard: LockGuard,
    election: Election,
    leadership: Leadership,
}

impl Program {
    pub(super) fn lead(&self, election: &Election) -> Leadership {
        block_on(election.campaign()).unwrap()
    }

    /// Gives a lock to another owner.
    pub(super) fn steal(&self, name: &str) {
        for server in &self.majority {
            server.command(&["SET", &format!("redlock:{name}"), "theirs"]).unwrap();
        }
    }
}

/// Runs a row on another thread, because a broken promise often hangs.
pub(super) fn check(callback: fn() -> Callback, trouble: Trouble, promises: &'static [Promise]) {
    let (sender, steps) = mpsc::channel();
    let row = thread::spawn(move || run(callback(), trouble, promises, |step| sender.send(step).unwrap()));

    let mut step = "start";
    loop {
        match steps.recv_timeout(3 * LIMIT) {
            Ok(next) => step = next,
            Err(RecvTimeoutError::Timeout) => panic!("{step}: hangs"),
            Err(RecvTimeoutError::Disconnected) => break,
        }
    }
    assert!(row.join().is_ok(), "{step}: failed");
}

fn run(callback: Callback, trouble: Trouble, promises: &[Promise], begin_step: impl Fn(&'static str)) {
    let majority = RedisFleet::start(2).unwrap();
    let builder = callback.builder.nodes(majority.urls()).restart_guard(false).ttl(SHORT_TTL);
    let locks = block_on(builder.init()).unwrap();
    let guard = block_on(locks.lock("kept").acquire()).unwrap();
    let election = locks.election("led");
    let leadership = block_on(election.campaign()).unwrap();
    let program = Program { locks, majority, guard, election, leadership };

    // A watch of a held name opens the connection for wake-ups, whose client has a log of its own.
    let _watch = block_on(program.locks.nodes()[0].clone().watch(program.guard.name().clone()));

    begin_step("trouble");
    trap::begin(trouble);
    (callback.provoke)(&program);
    eventually("the library has met the trouble", || trap::hits() > 0);

    for (name, promise) in promises {
        begin_step(name);
        promise(&program);
    }

    begin_step("recovery");
    trap::end();
    recovers(program);
}

fn calls_keep_their_limits(program: &Program) {
    program.steal("busy");
    let busy = program.locks.lock("busy").wait_at_most(Duration::from_millis(100));
    block_on(busy.acquire()).unwrap_err();

    let guard = block_on(program.locks.lock("free").acquire()).unwrap();
    block_on(guard.release()).unwrap();
    assert!(block_on(program.locks.readiness()).is_ready());
}

fn failed_leader_resigns(program: &Program) {
    let election = program.locks.election("failing").ttl(LIMIT);
    let work = |_| async {
        election.retire();
        Err("the database is down")
    };

    block_on(election.keep_running(work)).unwrap();
    assert!(servers_with(&program.majority, "redlock:failing") < 2);
}

fn loss_is_noticed_and_overrun_reported(program: &Program) {
    let (sender, overruns) = mpsc::channel();
    let election =
        program.locks.election("doomed").on_overrun(move |overrun| sender.send(overrun.epoch).unwrap());
    let leadership = program.lead(&election);

    program.steal("doomed");
    assert_eq!(block_on(leadership.lost()), Some(LostReason::Superseded));
    assert_eq!(overruns.recv(), Ok(leadership.epoch()));
    assert!(matches!(election.health(), Health::Overdue { .. }));
}

fn lock_is_renewed(program: &Program) {
    let before = program.guard.valid_until();
    eventually("the lock is renewed", || program.guard.valid_until() > before);
    assert!(program.guard.is_valid());
}

fn candidates_are_healthy(program: &Program) {
    assert!(matches!(program.election.health(), Health::Leading { .. }));
    assert_eq!(program.locks.election("other").health(), Health::Standby);
}

fn leader_is_told_to_stop(program: &Program) {
    block_on(program.guard.at_risk(SHORT_TTL / 4));
    block_on(program.leadership.at_risk(SHORT_TTL / 5));
    assert!(program.leadership.stop_requested().now_or_never().is_some());
    assert!(!program.election.health().is_ok());
}

/// The restarted node must complete a quorum, and a shutdown must find nothing open.
fn recovers(program: Program) {
    let Program { locks, majority, guard, leadership, .. } = program;
    drop((guard, leadership));

    majority.server(0).kill();
    let guard = block_on(locks.lock("afterwards").wait_at_most(2 * LIMIT).acquire()).unwrap();
    block_on(guard.release()).unwrap();

    assert_eq!(locks.election("afterwards").health(), Health::Standby);
    assert_eq!(block_on(locks.shutdown(Duration::from_millis(1))).open_guards, 0);
}
