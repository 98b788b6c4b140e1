//! Readers of a shared lock must keep writers out, whatever other readers do.

use std::thread;
use std::time::Duration;

use futures::executor::block_on;
use redlock::{Lock, LockGuard, Locks};
use redlock_testkit::support::LIMIT;

use super::fixture::{KEY, NAME};
use super::{Fixture, Result, Scenario, check_refused, scenario};

const SOURCE: &str = "docs/internals/protocol.md: shared locks";

pub(super) const SCENARIOS: &[Scenario] = &[
    scenario("reader-after-writer", reader_after_writer)
        .about("a reader gets a lock that a writer holds")
        .source(SOURCE)
        .patient()
        .kills(&["reader_exclusion"])
        .not_in_containers(),
    scenario("short-reader", short_reader)
        .about("a reader with a short TTL joins, and the key of all readers expires with it")
        .source(SOURCE)
        .patient()
        .kills(&["reader_expiry"])
        .not_in_containers(),
    scenario("reader-leaves", reader_leaves)
        .about("one of two readers releases the lock, and a writer gets it")
        .source(SOURCE)
        .patient()
        .kills(&["reader_release"])
        .not_in_containers(),
    scenario("readers-of-other-clock", readers_of_other_clock)
        .about("a shared key comes from a master with a slow clock, and its readers seem to have ended")
        .source("MIGRATE keeps the remaining time of a key, but not the times in its value")
        .patient()
        .kills(&["reader_clock_shift"])
        .not_in_containers(),
];

/// A reader that is not renewed, because a renewal could repair the key.
fn reader(locks: &Locks) -> Lock {
    locks.lock(NAME).shared().renew_at_most(Duration::from_nanos(1)).wait_at_most(LIMIT)
}

fn first_reader(fixture: &Fixture, locks: &Locks) -> Result<LockGuard> {
    let guard = block_on(reader(locks).acquire())?;
    fixture.await_lock_everywhere()?;
    Ok(guard)
}

/// Lets another reader acquire and release the lock.
fn join_and_leave(locks: &Locks) -> Result<()> {
    let guard = block_on(reader(locks).acquire())?;
    block_on(guard.finish());
    Ok(())
}

fn reader_after_writer(fixture: &Fixture) -> Result {
    let locks = fixture.client(0)?;
    let other = fixture.client(1)?;

    let writer = fixture.acquire_unrenewed(&locks)?;
    check_refused(fixture, &writer, &reader(&other))
}

fn short_reader(fixture: &Fixture) -> Result {
    const SHORT_TTL: Duration = Duration::from_secs(1);

    let locks = fixture.client(0)?;
    let other = fixture.client(1)?;
    let long = first_reader(fixture, &locks)?;

    let _short = block_on(reader(&locks).ttl(SHORT_TTL).acquire())?;
    thread::sleep(SHORT_TTL);
    check_refused(fixture, &long, &other.lock(NAME))
}

fn reader_leaves(fixture: &Fixture) -> Result {
    let locks = fixture.client(0)?;
    let other = fixture.client(1)?;
    let first = first_reader(fixture, &locks)?;

    join_and_leave(&other)?;
    check_refused(fixture, &first, &other.lock(NAME))
}

fn readers_of_other_clock(fixture: &Fixture) -> Result {
    let locks = fixture.client(0)?;
    let other = fixture.client(1)?;
    let first = first_reader(fixture, &locks)?;

    for node in 0..fixture.nodes() {
        backdate_reader(fixture, node)?;
    }

    join_and_leave(&other)?;
    check_refused(fixture, &first, &other.lock(NAME))
}

/// Moves the stored end of the first reader an hour back, and keeps the key's expiry.
fn backdate_reader(fixture: &Fixture, node: usize) -> Result<()> {
    const HOUR_IN_MILLIS: u64 = 3_600_000;

    // The line after the header has the reader's owner, end and description.
    let value = fixture.command(node, &["GET", KEY])?.into_string().unwrap_or_default();
    let end = value.lines().nth(1).and_then(|entry| entry.split(' ').nth(1));
    let end = end.ok_or("a shared key has no reader")?;

    let earlier = (end.parse::<u64>()? - HOUR_IN_MILLIS).to_string();
    fixture.command(node, &["SET", KEY, &value.replacen(end, &earlier, 1), "XX", "KEEPTTL"])?;
    Ok(())
}
