//! A holder's lock is deleted, shortened or not extended.

use std::sync::Arc;
use std::thread;
use std::time::Duration;

use futures::executor::block_on;
use futures::future::join_all;
use redlock::node::{AcquireRequest, ExtendRequest, Reply};
use redlock::{ExtendError, Instant, LockGuard, LockName, Locks, OwnerToken, Ttl};
use redlock_testkit::network::Direction;

use super::fixture::{KEY, NAME};
use super::{Fixture, Result, Scenario, bad, bad_if, check_no_overlap, scenario};
use crate::fleet::Action;

pub(super) const SCENARIOS: &[Scenario] = &[
    scenario("deleted-and-taken", deleted_and_taken)
        .about(
            "a holder whose lock was deleted by hand and taken by another renews it, and both believe in it",
        )
        .source("aioredlock (extending brings a lock back); RedLock.net")
        .patient()
        .kills(&["extend_owner_check", "lost_on_majority"]),
    scenario("deleted-and-held-in-between", deleted_and_held_in_between)
        .about(
            "a holder renews a lock that was deleted, held by another and released, and never learns of it",
        )
        .source("aioredlock; RedLock.net (an extension sets a missing key anew)")
        .patient()
        .kills(&["restore_new_only", "lost_on_majority"]),
    scenario("restarted-and-held-in-between", restarted_and_held_in_between)
        .about(
            "the only node restarts empty, another client holds the lock, \
             and the first holder never learns of it",
        )
        .source("any renewal that restores a lost key, without the restart guard")
        .nodes(1)
        .patient()
        .kills(&["rival_token"]),
    scenario("shortened", shortened)
        .about("a short or late extension ends a lock before its validity ends")
        .source("whoever extends by a plain PEXPIRE: redsync, node-redlock, RedLock.net")
        .patient()
        .kills(&["never_shorten"]),
    scenario("told-late", told_late)
        .about("a holder is notified of a loss only after its validity, and has no time to stop")
        .source("DistributedLock (seconds late); RedLock.net, Redisson (never)")
        .ttl(1_000)
        .kills(&["lost_ahead"])
        .needs_real_time(),
    scenario("failed-extension", failed_extension)
        .about("one extension that fails deletes the lock on all nodes, long before its time is over")
        .source("rslock")
        .patient(),
];

fn deleted_and_taken(fixture: &Fixture) -> Result {
    let locks = fixture.client(0)?;
    let other = fixture.client(1)?;
    let guard = acquire_and_delete(fixture, &locks)?;

    // The holder cannot know of the loss yet, but must detect it at its next renewal.
    let rival = fixture.acquire_unrenewed(&other)?;
    let _ = block_on(guard.extend());
    check_no_overlap(&guard, &rival)
}

/// Acquires the lock, and deletes its key on two of three nodes.
pub(super) fn acquire_and_delete(fixture: &Fixture, locks: &Locks) -> Result<LockGuard> {
    let guard = fixture.acquire(locks)?;
    fixture.await_lock_everywhere()?;

    for node in 0..2 {
        fixture.command(node, &["DEL", KEY])?;
    }
    Ok(guard)
}

fn deleted_and_held_in_between(fixture: &Fixture) -> Result {
    let locks = fixture.client(0)?;
    let other = fixture.client(1)?;
    let guard = acquire_and_delete(fixture, &locks)?;

    block_on(fixture.acquire(&other)?.release())?;
    let _ = block_on(guard.extend());
    bad_if(guard.is_valid(), "a holder believes in its lock after another client has held it")
}

fn restarted_and_held_in_between(fixture: &Fixture) -> Result {
    let locks = unguarded_client(fixture, 0)?;
    let guard = fixture.acquire_unrenewed(&locks)?;

    fixture.act(0, Action::Kill)?;
    fixture.act(0, Action::StartEmpty)?;
    let other = unguarded_client(fixture, 1)?;
    block_on(fixture.acquire(&other)?.release())?;
    drop(other);

    fixture.eventually("the node decides a renewal", || {
        Ok(!matches!(block_on(guard.extend()), Err(ExtendError::Failed { .. })))
    })?;

    bad_if(guard.is_valid(), "a holder believes in its lock after another client has held it")
}

fn unguarded_client(fixture: &Fixture, client: usize) -> Result<Locks> {
    fixture.connect(fixture.builder(client)?.restart_guard(false))
}

fn shortened(fixture: &Fixture) -> Result {
    let locks = fixture.client(0)?;
    let other = fixture.client(1)?;

    let name = LockName::new(NAME)?;
    let short_ttl = Ttl::new(Duration::from_millis(200))?;
    let owner = OwnerToken::from_bytes([9; OwnerToken::BYTES]);
    let promised = Instant::now().saturating_add(fixture.ttl());

    // Each node grants the full TTL, and then gets an extension with a much shorter one.
    for node in locks.nodes() {
        let acquire = AcquireRequest::new(name.clone(), owner, Ttl::new(fixture.ttl())?, promised);
        let extend = ExtendRequest::new(name.clone(), owner, short_ttl, promised);
        let acquired = block_on(Arc::clone(node).acquire(acquire))?;
        let extended = block_on(Arc::clone(node).extend(extend))?;

        for reply in [acquired, extended] {
            if !matches!(reply, Reply::Granted(_)) {
                return Err(format!("its owner is told {reply:?}").into());
            }
        }
    }

    thread::sleep(short_ttl.get());
    bad_if(
        fixture.keep_trying(&other.lock(NAME)).is_some(),
        "another client holds the lock before the time that was promised",
    )
}

/// A busy machine delays some notifications, but not all of this many.
const LOCKS: u32 = 30;

fn told_late(fixture: &Fixture) -> Result {
    let locks = fixture.client(0)?;

    let mut guards = Vec::new();
    for number in 0..LOCKS {
        // Different ends give each loss its own chance of getting the CPU. Slow acquires spread
        // them further.
        let ttl = fixture.ttl() - Duration::from_millis(10) * (LOCKS - 1 - number);
        guards.push(block_on(locks.lock(format!("a-{number}")).ttl(ttl).acquire())?);
    }

    // A cut is immediate. Pausing containers can take longer than the locks last.
    fixture.cut(0, Direction::Requests);

    let in_time = block_on(join_all(guards.iter().map(is_notified_in_time)));
    bad_if(
        !in_time.contains(&true),
        format!("none of {LOCKS} holders was notified before its validity ended"),
    )
}

/// Waits for the loss of a lock, and returns whether its validity has yet to end.
async fn is_notified_in_time(guard: &LockGuard) -> bool {
    guard.lost().await;
    Instant::now() < guard.valid_until()
}

fn failed_extension(fixture: &Fixture) -> Result {
    let locks = fixture.client_that_times_out(0)?;
    let guard = fixture.acquire(&locks)?;
    fixture.eventually("every node has the lock", || Ok(fixture.nodes_with_lock()? == fixture.nodes()))?;

    for node in 0..2 {
        fixture.proxy(0, node).cut(Direction::Requests);
    }

    let extension = block_on(guard.extend());
    let is_valid = guard.is_valid();
    let left = fixture.nodes_with_lock()?;

    match extension {
        Err(ExtendError::Failed { .. }) => {}
        result => return bad(format!("an extension without a majority says {result:?}")),
    }

    if !is_valid || left < fixture.nodes() {
        return bad(format!("after one extension that failed {left} of 3 nodes have the lock"));
    }

    fixture.mend(0)?;
    fixture.eventually("it is extended", || Ok(block_on(guard.extend()).is_ok() || !guard.is_valid()))?;
    bad_if(!guard.is_valid(), "the lock is lost although the nodes came back in time")
}
