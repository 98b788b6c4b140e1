//! A lock goes from one task of a process to the next without the nodes.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use futures::FutureExt as _;
use futures::executor::block_on;
use redlock::{Lock, LockGuard, Locks};
use redlock_testkit::support::LIMIT;

use super::fixture::{NAME, build_client, token_of};
use super::tokens::{check_tokens_rise, forget_one_by_one};
use super::{Fixture, Result, Scenario, bad, bad_if, scenario};

pub(super) const SCENARIOS: &[Scenario] = &[
    scenario("handed-over", handed_over)
        .about("a guard stays valid after a handoff, or shares its token with the next holder")
        .source("Dice, Marathe and Shavit 2012 (lock cohorting); our own randomized checker")
        .patient()
        .kills(&["handoff_hold", "handoff_token"]),
    scenario("handed-over-late", handed_over_late)
        .about("a lock that is about to run out is handed on, and the next one has no time to act")
        .source("Dice, Marathe and Shavit 2012 (lock cohorting); our own randomized checker")
        .patient()
        .kills(&["handoff_validity"]),
    scenario("handed-over-for-ever", handed_over_for_ever)
        .about("the tasks of one process keep handing a lock over, and another process starves")
        .source("Dice, Marathe and Shavit 2012 (lock cohorting); our own randomized checker")
        .ttl(3_000)
        .kills(&["handoff_bound"])
        .needs_real_time(),
    scenario("forgotten-span", forgotten_span)
        .about(
            "nodes lose their counters under a lock that is handed on later, \
             and another process gets tokens of its span again",
        )
        .source("our own randomized checker")
        .patient()
        .kills(&["fence_top"]),
];

/// A client whose lock never gets too old to be handed over.
fn client_without_handoff_bound(fixture: &Fixture) -> Result<Locks> {
    let mut protections = fixture.protections();
    protections.handoff_bound = false;
    fixture.connect(fixture.builder(0)?.protections(protections))
}

fn handed_over(fixture: &Fixture) -> Result {
    let locks = client_without_handoff_bound(fixture)?;
    let guard = fixture.acquire(&locks)?;
    let former = guard.held();
    let token = token_of(&guard)?;

    let next = hand_over(&locks.lock(NAME), guard)?;
    if former.is_valid() {
        return bad("two tasks hold the lock");
    }

    check_tokens_rise(token, token_of(&next)?)
}

fn handed_over_late(fixture: &Fixture) -> Result {
    let locks = client_without_handoff_bound(fixture)?;

    // This TTL is shorter than the next holder needs.
    let short = locks.lock(NAME).ttl(fixture.ttl() / 4);
    let guard = block_on(short.wait_at_most(LIMIT).acquire())?;

    let next = hand_over(&locks.lock(NAME).renew_at_most(Duration::from_nanos(1)), guard)?;
    let left = next.remaining();
    bad_if(left < fixture.ttl() / 3, format!("the next one has {left:.0?} to act"))
}

fn handed_over_for_ever(fixture: &Fixture) -> Result {
    let locks = build_client(fixture.builder(0)?.handoff(2))?;
    let other = fixture.client(1)?;
    let guard = fixture.acquire(&locks)?;

    // The first poll puts each task into the queue of this process.
    let lock = locks.lock(NAME);
    let mut queue: Vec<_> = (0..60).map(|_| lock.acquire().boxed()).collect();
    for waiting in &mut queue {
        if waiting.now_or_never().is_some() {
            return Err("a waiter has got what is held".into());
        }
    }

    let other_has_acquired = AtomicBool::new(false);
    thread::scope(|scope| {
        let before = fixture.requests_run(0)?;
        scope.spawn(|| {
            let guard = block_on(other.lock(NAME).wait_at_most(LIMIT).acquire());
            other_has_acquired.store(guard.is_ok(), Ordering::SeqCst);
        });
        fixture.eventually("the other process waits", || Ok(fixture.requests_run(0)? > before))?;

        block_on(guard.release())?;
        let mut other_came_between = false;
        for waiting in queue {
            let guard = block_on(waiting)?;
            other_came_between |= other_has_acquired.load(Ordering::SeqCst);
            block_on(guard.release())?;
        }

        bad_if(!other_came_between, "another process waits until no task of this one waits any more")
    })
}

fn forgotten_span(fixture: &Fixture) -> Result {
    let locks = client_without_handoff_bound(fixture)?;
    let other = fixture.client(1)?;
    for node in 0..fixture.nodes() {
        fixture.count_ahead(node)?;
    }

    let guard = fixture.acquire(&locks)?;
    fixture.eventually("every node has granted", || Ok(fixture.nodes_with_lock()? == fixture.nodes()))?;

    forget_one_by_one(fixture, &guard)?;
    let next = hand_over(&locks.lock(NAME), guard)?;
    let token = token_of(&next)?;
    block_on(next.release())?;

    check_tokens_rise(token, fixture.draw_token(&other)?)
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
