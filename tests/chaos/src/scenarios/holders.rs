//! A holder's lock is deleted, shortened or not extended.

use std::sync::Arc;
use std::thread;
use std::time::Duration;

use futures::executor::block_on;
use futures::future::join_all;
use redlock::node::{AcquireRequest, ExtendRequest, Reply};
use redlock::{ExtendError, Instant, LockGuard, LockName, Locks, OwnerToken, Ttl};
use redlock_testkit::network::Direction;

use super::scene::{KEY, NAME};
use super::{Result, Scenario, Scene, bad, bad_if, both_hold, scenario};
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
        .about("the only node restarts empty, another client holds the lock, and the first holder never learns of it")
        .source("this library up to 0.2.4, without the restart guard")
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
        .kills(&["lost_ahead"]),
    scenario("failed-extension", failed_extension)
        .about("one extension that fails deletes the lock on all nodes, long before its time is over")
        .source("rslock")
        .patient(),
];

fn deleted_and_taken(scene: &Scene) -> Result {
    let (locks, other) = (scene.locks(0)?, scene.locks(1)?);
    let guard = held_and_deleted(scene, &locks)?;
    // The holder cannot know of the loss yet, but must detect it at its next renewal.
    let rival = scene.hold(&other)?;
    let _ = block_on(guard.extend());
    both_hold(&guard, &rival)
}

/// Acquires the lock, and deletes its key on two of three nodes.
pub(super) fn held_and_deleted(scene: &Scene, locks: &Locks) -> Result<LockGuard> {
    let guard = scene.acquire(locks)?;
    scene.eventually("the lock is on every node", || Ok(scene.with_lock()? == scene.nodes()))?;
    for node in 0..2 {
        scene.command(node, &["DEL", KEY])?;
    }
    Ok(guard)
}

fn deleted_and_held_in_between(scene: &Scene) -> Result {
    let (locks, other) = (scene.locks(0)?, scene.locks(1)?);
    let guard = held_and_deleted(scene, &locks)?;
    block_on(scene.acquire(&other)?.release())?;
    let _ = block_on(guard.extend());
    bad_if(guard.is_valid(), "a holder believes in its lock after another client has held it")
}

fn restarted_and_held_in_between(scene: &Scene) -> Result {
    let unguarded = |client| scene.connect(scene.builder(client)?.restart_guard(false));
    let locks = unguarded(0)?;
    let guard = scene.hold(&locks)?;

    scene.act(0, Action::Kill)?;
    scene.act(0, Action::StartEmpty)?;
    block_on(scene.acquire(&unguarded(1)?)?.release())?;

    scene.eventually("the node decides a renewal", || {
        Ok(!matches!(block_on(guard.extend()), Err(ExtendError::Failed { .. })))
    })?;
    bad_if(guard.is_valid(), "a holder believes in its lock after another client has held it")
}

fn shortened(scene: &Scene) -> Result {
    let (locks, other) = (scene.locks(0)?, scene.locks(1)?);
    let (name, little) = (LockName::new(NAME)?, Ttl::new(Duration::from_millis(200))?);
    let owner = OwnerToken::from_bytes([9; OwnerToken::BYTES]);
    let promised = Instant::now().saturating_add(scene.ttl());
    for node in locks.nodes() {
        let acquire = AcquireRequest::new(name.clone(), owner, Ttl::new(scene.ttl())?, promised);
        let extend = ExtendRequest::new(name.clone(), owner, little, promised);
        for reply in
            [block_on(Arc::clone(node).acquire(acquire))?, block_on(Arc::clone(node).extend(extend))?]
        {
            if !matches!(reply, Reply::Granted(_)) {
                return Err(format!("its owner is told {reply:?}").into());
            }
        }
    }
    thread::sleep(little.get());
    bad_if(
        scene.insist(&other.lock(NAME)).is_some(),
        "another client holds the lock before the time that was promised",
    )
}

/// A busy machine delays some notifications, but not all of this many.
const LOCKS: u32 = 30;

fn told_late(scene: &Scene) -> Result {
    let locks = scene.locks(0)?;
    let mut guards = Vec::new();
    for number in 0..LOCKS {
        // Different ends give each loss its own chance of getting the CPU. Slow acquires spread them further.
        let ttl = scene.ttl() - Duration::from_millis(10) * (LOCKS - 1 - number);
        guards.push(block_on(locks.lock(format!("a-{number}")).ttl(ttl).acquire())?);
    }
    // A cut is immediate. Pausing containers can take longer than the locks last.
    scene.cut(0, Direction::Requests);
    let told = block_on(join_all(guards.iter().map(|guard| async move {
        guard.lost().await;
        Instant::now() < guard.valid_until()
    })));
    let in_time = told.into_iter().filter(|&in_time| in_time).count();
    bad_if(in_time == 0, format!("none of {LOCKS} holders was notified before its validity ended"))
}

fn failed_extension(scene: &Scene) -> Result {
    let locks = scene.locks(0)?;
    let guard = scene.acquire(&locks)?;
    scene.eventually("every node has the lock", || Ok(scene.with_lock()? == scene.nodes()))?;
    (0..2).for_each(|node| scene.proxy(0, node).cut(Direction::Requests));
    let failed = block_on(guard.extend());
    let (is_valid, left) = (guard.is_valid(), scene.with_lock()?);
    match failed {
        Err(ExtendError::Failed { .. }) => {}
        result => return bad(format!("an extension without a majority says {result:?}")),
    }
    if !is_valid || left < scene.nodes() {
        return bad(format!("after one extension that failed {left} of 3 nodes have the lock"));
    }
    scene.mend(0)?;
    scene.eventually("it is extended", || Ok(block_on(guard.extend()).is_ok() || !guard.is_valid()))?;
    bad_if(!guard.is_valid(), "the lock is lost although the nodes came back in time")
}
