//! A holder in a time namespace, where `CLOCK_BOOTTIME` and `CLOCK_MONOTONIC` are as far apart as
//! after a long sleep.
//!
//! The library must use only the first, for readings and timers. The servers run outside the
//! namespace.

use std::fs;
use std::time::Instant;

use futures::executor::block_on;
use redlock::testing::servers::RedisFleet;
use redlock_testkit::child::Process;
use redlock_testkit::support::{SHORT_TTL, connect, eventually, in_time_namespace};

/// Eleven days and a half, in seconds.
const FAR: i64 = 1_000_000;
const SECOND: u64 = 1_000_000_000;

/// The machine's `CLOCK_BOOTTIME`, in whole seconds.
fn uptime() -> i64 {
    let text = fs::read_to_string("/proc/uptime").unwrap();
    text.split('.').next().unwrap().parse().unwrap()
}

/// Parses the numbers after `word` in a line of the holder's output.
fn numbers(line: &str, word: &str) -> Vec<u64> {
    let rest = line.strip_prefix(word).unwrap_or_else(|| panic!("{word}: {line}"));
    rest.split_whitespace().map(|number| number.parse().unwrap()).collect()
}

/// Acquires, holds over many renewals, works and loses a lock in such a namespace.
fn everything_works_with(boottime: i64, monotonic: i64) {
    let fleet = RedisFleet::start(3).unwrap();
    let locks = connect(&fleet);
    let millis = SHORT_TTL.as_millis().to_string();
    let mut command = in_time_namespace(boottime, monotonic, env!("CARGO_BIN_EXE_holder"));
    let mut holder = Process::start(command.args(["work", "a", &millis]).args(fleet.urls()));

    let held = numbers(&holder.line(), "held");
    let [before, now, after, monotonic_now] = held[..] else { panic!("{held:?}") };
    assert!((before..=after).contains(&now), "its clock is CLOCK_BOOTTIME: {held:?}");
    let apart = (boottime - monotonic).unsigned_abs() * SECOND;
    assert!(now.abs_diff(monotonic_now) > apart / 2, "the clocks must differ for this to show: {held:?}");

    // Each renewal comes in time.
    let started = Instant::now();
    eventually("more than a TTL has passed", || {
        assert!(block_on(locks.lock("a").try_acquire()).unwrap().is_none(), "it is held");
        started.elapsed() > SHORT_TTL
    });
    holder.say("go");
    let mut lines = [holder.line(), holder.line()];
    lines.sort_unstable();
    assert!(lines[1] == "step", "{lines:?}");
    let looked = numbers(&lines[0], "look true");
    assert!(looked[0] >= now + SHORT_TTL.as_nanos() as u64, "{looked:?}");

    // Renewals now fail. The timer must fire at the stop margin, and no earlier. On the wrong
    // clock it would be off by days.
    fleet.iter().take(2).for_each(|server| server.pause().unwrap());
    let lost = numbers(&holder.line(), "lost");
    let [lost_at, valid_until] = lost[..] else { panic!("{lost:?}") };
    let lead = (SHORT_TTL / 4).as_nanos() as u64;
    assert!(lost_at >= valid_until - lead, "{lost:?}");
    assert!(valid_until >= looked[0] && valid_until <= lost_at + lead, "{lost:?} {looked:?}");
}

#[test]
fn a_holder_works_where_the_machine_has_slept_for_days() {
    everything_works_with(FAR, 0);
}

#[test]
fn a_holder_works_where_the_machine_has_just_been_started() {
    // The clock starts below one TTL, so calculations reach instants before its origin.
    everything_works_with(-uptime(), FAR);
}
