//! A holder process is paused (SIGSTOP) beyond its validity, on the real clock.
//!
//! This is the closest imitation of a suspend: the timers expire while the process does not run.

use std::process::Command;
use std::time::Duration;

use futures::executor::block_on;
use redlock::Instant;
use redlock::testing::servers::RedisFleet;
use redlock_testkit::child::Process;
use redlock_testkit::support::{LIMIT, SHORT_TTL, connect, eventually};
use rustix::process::Signal;

fn start(ttl: Duration, fleet: &RedisFleet) -> Process {
    let millis = ttl.as_millis().to_string();
    let arguments = ["work", "--no-renewal", "a", &millis];
    let mut holder =
        Process::start(Command::new(env!("CARGO_BIN_EXE_holder")).args(arguments).args(fleet.urls()));
    let line = holder.line();
    assert!(line.starts_with("held "), "{line}");
    holder
}

/// Requests one step of the work, and waits for it.
fn take_step(holder: &mut Process) {
    holder.say("go");
    let mut lines = [holder.line(), holder.line()];
    // The check and the work run on different threads.
    lines.sort_unstable();
    assert!(lines[0].starts_with("look true ") && lines[1] == "step", "{lines:?}");
}

#[test]
fn holder_stops_after_a_pause_beyond_its_validity() {
    let fleet = RedisFleet::start(3).unwrap();
    let locks = connect(&fleet);
    let mut holder = start(SHORT_TTL, &fleet);
    take_step(&mut holder);
    // Pause between steps. A step in progress would continue after any pause, which is why fencing
    // exists.
    holder.wait_until_idle();
    holder.signal(Signal::STOP);
    let stopped = Instant::now();
    let guard = block_on(locks.lock("a").wait_at_most(LIMIT).acquire()).unwrap();
    eventually("its validity has ended", || Instant::now() >= stopped.saturating_add(SHORT_TTL));

    // Work is pending when the holder resumes.
    (0..3).for_each(|_| holder.say("go"));
    let resumed = Instant::now().as_nanos();
    holder.signal(Signal::CONT);
    let mut lines = [(); 4].map(|()| holder.line());
    lines.sort_unstable();
    let [looks @ .., end] = &lines;
    for look in looks {
        let before = look.strip_prefix("look false ").and_then(|before| before.parse::<u64>().ok());
        assert!(before.is_some_and(|before| before >= resumed), "every look, and no step: {lines:?}");
    }
    assert!(end.starts_with("lost "), "{lines:?}");
    assert!(guard.is_valid());
}

#[test]
fn holder_continues_after_a_pause_within_its_validity() {
    let fleet = RedisFleet::start(3).unwrap();
    let locks = connect(&fleet);
    let mut holder = start(LIMIT, &fleet);
    take_step(&mut holder);
    holder.signal(Signal::STOP);
    assert!(block_on(locks.lock("a").try_acquire()).unwrap().is_none());
    holder.signal(Signal::CONT);
    take_step(&mut holder);
}
