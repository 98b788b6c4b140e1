//! A lock goes from one task of a process to the next without the nodes.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use futures::FutureExt as _;
use futures::executor::block_on;
use redlock::{Lock, LockGuard, Locks};
use redlock_testkit::support::LIMIT;

use super::scene::{NAME, built, token_of};
use super::tokens::{forget_one_by_one, rises};
use super::{Result, Scenario, Scene, bad, bad_if, scenario};

pub(super) const SCENARIOS: &[Scenario] = &[
    scenario("handed-over", handed_over)
        .about("a guard stays valid after a hand-over, or shares its token with the next holder")
        .source("Dice, Marathe and Shavit 2012 (lock cohorting); our own randomized checker")
        .patient().kills(&["handoff_hold", "handoff_token"]),
    scenario("handed-over-late", handed_over_late)
        .about("a lock that is about to run out is handed on, and the next one has no time to act")
        .source("Dice, Marathe and Shavit 2012 (lock cohorting); our own randomized checker")
        .patient().kills(&["handoff_validity"]),
    scenario("handed-over-for-ever", handed_over_for_ever)
        .about("the tasks of one process keep handing a lock over, and another process starves")
        .source("Dice, Marathe and Shavit 2012 (lock cohorting); our own randomized checker")
        .ttl(3_000).kills(&["handoff_bound"]),
    scenario("forgotten-span", forgotten_span)
        .about("nodes lose their counters under a lock that is handed on later, and another process gets tokens of its span again")
        .source("our own randomized checker")
        .patient().kills(&["fence_top"]),
];

/// A client whose lock never gets too old to be handed over.
fn unbounded(scene: &Scene) -> Result<Locks> {
    let mut protections = scene.protections;
    protections.handoff_bound = false;
    scene.connect(scene.builder(0)?.protections(protections))
}

fn handed_over(scene: &Scene) -> Result {
    let locks = unbounded(scene)?;
    let guard = scene.acquire(&locks)?;
    let (former, token) = (guard.held(), token_of(&guard)?);
    let next = hand_over(&locks.lock(NAME), guard)?;
    if former.is_valid() {
        return bad("two tasks hold the lock");
    }
    rises(token, token_of(&next)?)
}

fn handed_over_late(scene: &Scene) -> Result {
    let locks = unbounded(scene)?;
    // This TTL is shorter than the next holder needs.
    let short = locks.lock(NAME).ttl(scene.ttl() / 4);
    let guard = block_on(short.wait_at_most(LIMIT).acquire())?;
    let next = hand_over(&locks.lock(NAME).renew_at_most(Duration::from_nanos(1)), guard)?;
    let left = next.remaining();
    bad_if(left < scene.ttl() / 3, format!("the next one has {left:.0?} to act"))
}

fn handed_over_for_ever(scene: &Scene) -> Result {
    let (locks, other) = (built(scene.builder(0)?.handoff(2))?, scene.locks(1)?);
    let guard = scene.acquire(&locks)?;
    let lock = locks.lock(NAME);
    let mut line: Vec<_> = (0..60).map(|_| lock.acquire().boxed()).collect();
    if line.iter_mut().any(|waiting| waiting.now_or_never().is_some()) {
        return Err("a waiter has got what is held".into());
    }
    let had_its_turn = AtomicBool::new(false);
    thread::scope(|scope| {
        let before = scene.requests_run(0)?;
        scope.spawn(|| {
            let guard = block_on(other.lock(NAME).wait_at_most(LIMIT).acquire());
            had_its_turn.store(guard.is_ok(), Ordering::SeqCst);
        });
        scene.eventually("the other process waits", || Ok(scene.requests_run(0)? > before))?;
        block_on(guard.release())?;
        let mut was_in_between = false;
        for waiting in line {
            let guard = block_on(waiting)?;
            was_in_between |= had_its_turn.load(Ordering::SeqCst);
            block_on(guard.release())?;
        }
        bad_if(!was_in_between, "another process waits until no task of this one waits any more")
    })
}

fn forgotten_span(scene: &Scene) -> Result {
    let (locks, other) = (unbounded(scene)?, scene.locks(1)?);
    (0..scene.nodes()).try_for_each(|node| scene.count_ahead(node))?;
    let guard = scene.acquire(&locks)?;
    scene.eventually("every node has granted", || Ok(scene.with_lock()? == scene.nodes()))?;
    forget_one_by_one(scene, &guard)?;
    let next = hand_over(&locks.lock(NAME), guard)?;
    let token = token_of(&next)?;
    block_on(next.release())?;
    rises(token, scene.token(&other)?)
}

/// Releases the guard while a task of the same process waits for `lock`. Returns that task's guard.
fn hand_over(lock: &Lock, guard: LockGuard) -> Result<LockGuard> {
    let mut waiting = lock.acquire().boxed();
    if (&mut waiting).now_or_never().is_some() {
        return Err("a waiter has got what is held".into());
    }
    block_on(guard.release())?;
    Ok(block_on(waiting)?)
}
