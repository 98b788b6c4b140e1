//! Readers of a shared lock must keep writers out, whatever other readers do.

use std::thread;
use std::time::Duration;

use futures::executor::block_on;
use redlock::{Instant, Lock, LockGuard, Locks};
use redlock_testkit::support::LIMIT;

use super::scene::{KEY, NAME};
use super::{Finding, Result, Scenario, Scene, Unplayed, both_hold, scenario};

const SOURCE: &str = "docs/protocol.md: shared locks";

pub(super) const SCENARIOS: &[Scenario] = &[
    scenario("reader-after-writer", reader_after_writer)
        .about("a reader gets a lock that a writer holds")
        .source(SOURCE)
        .kills(&["reader_exclusion"]),
    scenario("short-reader", short_reader)
        .about("a reader with a short TTL joins, and the key of all readers expires with it")
        .source(SOURCE)
        .kills(&["reader_expiry"]),
    scenario("reader-leaves", reader_leaves)
        .about("one of two readers releases the lock, and a writer gets it")
        .source(SOURCE)
        .kills(&["reader_release"]),
    scenario("readers-of-other-clock", readers_of_other_clock)
        .about("a shared key comes from a master with a slow clock, and its readers seem to have ended")
        .source("MIGRATE keeps the remaining time of a key, but not the times in its value")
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

/// Tries `rival` once, which `held` must keep out.
fn keeps_out(held: &LockGuard, rival: &Lock) -> Result {
    let second = block_on(rival.try_acquire());
    if !held.is_valid() {
        return Err(Unplayed::TooSlow("another client had tried it").into());
    }
    second.ok().flatten().map_or(Ok(Finding::Good), |second| both_hold(held, &second))
}

fn reader_after_writer(scene: &Scene) -> Result {
    let (locks, other) = (scene.locks(0)?, scene.locks(1)?);
    keeps_out(&scene.hold(&locks)?, &reader(&other))
}

fn short_reader(scene: &Scene) -> Result {
    let (locks, other) = (scene.locks(0)?, scene.locks(1)?);
    let long = first_reader(scene, &locks)?;
    let short = block_on(reader(&locks).ttl(scene.ttl() / 10).acquire())?;
    // The nodes keep an entry a little longer than its validity.
    thread::sleep(short.valid_until().saturating_since(Instant::now()) + Duration::from_millis(100));
    keeps_out(&long, &other.lock(NAME))
}

fn reader_leaves(scene: &Scene) -> Result {
    let (locks, other) = (scene.locks(0)?, scene.locks(1)?);
    let first = first_reader(scene, &locks)?;
    block_on(block_on(reader(&other).acquire())?.finish());
    keeps_out(&first, &other.lock(NAME))
}

fn readers_of_other_clock(scene: &Scene) -> Result {
    const HOUR_IN_MILLIS: u64 = 3_600_000;
    let (locks, other) = (scene.locks(0)?, scene.locks(1)?);
    let first = first_reader(scene, &locks)?;
    for node in 0..scene.nodes() {
        let value = scene.command(node, &["GET", KEY])?.into_string().unwrap_or_default();
        // The line after the header has the reader's owner, end and description.
        let end = value.lines().nth(1).and_then(|entry| entry.split(' ').nth(1));
        let end = end.ok_or(Unplayed::TooSlow("its key was moved"))?;
        let earlier = (end.parse::<u64>()? - HOUR_IN_MILLIS).to_string();
        scene.command(node, &["SET", KEY, &value.replacen(end, &earlier, 1), "XX", "KEEPTTL"])?;
    }
    block_on(block_on(reader(&other).acquire())?.finish());
    keeps_out(&first, &other.lock(NAME))
}
