//! Readers of a shared lock must keep writers out, whatever other readers do.

use std::thread;
use std::time::Duration;

use futures::executor::block_on;
use redlock::{Lock, LockGuard, Locks};
use redlock_testkit::support::LIMIT;

use super::scene::{KEY, NAME};
use super::{Result, Scenario, Scene, keeps_out, scenario};

const SOURCE: &str = "docs/protocol.md: shared locks";

pub(super) const SCENARIOS: &[Scenario] = &[
    scenario("reader-after-writer", reader_after_writer)
        .about("a reader gets a lock that a writer holds")
        .source(SOURCE)
        .patient()
        .kills(&["reader_exclusion"]),
    scenario("short-reader", short_reader)
        .about("a reader with a short TTL joins, and the key of all readers expires with it")
        .source(SOURCE)
        .patient()
        .kills(&["reader_expiry"]),
    scenario("reader-leaves", reader_leaves)
        .about("one of two readers releases the lock, and a writer gets it")
        .source(SOURCE)
        .patient()
        .kills(&["reader_release"]),
    scenario("readers-of-other-clock", readers_of_other_clock)
        .about("a shared key comes from a master with a slow clock, and its readers seem to have ended")
        .source("MIGRATE keeps the remaining time of a key, but not the times in its value")
        .patient()
        .kills(&["reader_clock_shift"]),
];

/// A reader that is not renewed, because a renewal could repair the key.
fn reader(locks: &Locks) -> Lock {
    locks.lock(NAME).shared().renew_at_most(Duration::from_nanos(1)).wait_at_most(LIMIT)
}

fn first_reader(scene: &Scene, locks: &Locks) -> Result<LockGuard> {
    let guard = block_on(reader(locks).acquire())?;
    scene.await_lock_everywhere()?;
    Ok(guard)
}

fn reader_after_writer(scene: &Scene) -> Result {
    let (locks, other) = (scene.locks(0)?, scene.locks(1)?);
    keeps_out(scene, &scene.hold(&locks)?, &reader(&other))
}

fn short_reader(scene: &Scene) -> Result {
    const SHORT: Duration = Duration::from_secs(1);
    let (locks, other) = (scene.locks(0)?, scene.locks(1)?);
    let long = first_reader(scene, &locks)?;
    let _short = block_on(reader(&locks).ttl(SHORT).acquire())?;
    thread::sleep(SHORT);
    keeps_out(scene, &long, &other.lock(NAME))
}

fn reader_leaves(scene: &Scene) -> Result {
    let (locks, other) = (scene.locks(0)?, scene.locks(1)?);
    let first = first_reader(scene, &locks)?;
    block_on(block_on(reader(&other).acquire())?.finish());
    keeps_out(scene, &first, &other.lock(NAME))
}

fn readers_of_other_clock(scene: &Scene) -> Result {
    const HOUR_IN_MILLIS: u64 = 3_600_000;
    let (locks, other) = (scene.locks(0)?, scene.locks(1)?);
    let first = first_reader(scene, &locks)?;
    for node in 0..scene.nodes() {
        let value = scene.command(node, &["GET", KEY])?.into_string().unwrap_or_default();
        // The line after the header has the reader's owner, end and description.
        let end = value.lines().nth(1).and_then(|entry| entry.split(' ').nth(1));
        let end = end.ok_or("a shared key has no reader")?;
        let earlier = (end.parse::<u64>()? - HOUR_IN_MILLIS).to_string();
        scene.command(node, &["SET", KEY, &value.replacen(end, &earlier, 1), "XX", "KEEPTTL"])?;
    }
    block_on(block_on(reader(&other).acquire())?.finish());
    keeps_out(scene, &first, &other.lock(NAME))
}
