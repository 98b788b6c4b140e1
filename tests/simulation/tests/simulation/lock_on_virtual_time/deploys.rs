//! Ordinary programs go through a shutdown without splitting their work.

use std::future::pending;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Duration;

use futures::future::{join, join_all, join3};
use redlock::backend::memory::MemoryNode;
use redlock::{
    AcquireError, CampaignError, Held, LockGroups, Locks, RunError, ShutdownReport, Step, StepError,
};

use crate::world::{Client, HOUR, MS, SECOND, World};

type Failure = Box<dyn std::error::Error>;

/// Counts the effects that have begun, and those that have ended.
#[derive(Default)]
struct Effects(AtomicU32, AtomicU32);

impl Effects {
    async fn in_step(&self, world: &World, held: &Held, time: Duration) -> Result<(), StepError> {
        let step = held.long_step(60 * SECOND).await?;
        self.0.fetch_add(1, Relaxed);
        world.sim.sleep(time).await;
        self.1.fetch_add(1, Relaxed);
        step.done();
        Ok(())
    }

    fn counts(&self) -> (u32, u32) {
        (self.0.load(Relaxed), self.1.load(Relaxed))
    }
}

/// Runs the program, and begins a shutdown of 20 s after half a second.
fn deploy<T>(world: &World, client: &Client, program: impl Future<Output = T>) -> (T, ShutdownReport) {
    let shutdown = async {
        world.sim.sleep(500 * MS).await;
        client.locks.shutdown(20 * SECOND).await
    };
    world.within(21 * SECOND, join(program, shutdown))
}

async fn transfer(world: &World, locks: &Locks, outer: &Held, effects: &Effects) -> Result<(), Failure> {
    let step = outer.long_step(60 * SECOND).await?;
    for account in ["debit", "credit"] {
        locks.lock(account).run(|held| async move { effects.in_step(world, &held, SECOND).await }).await??;
    }
    step.done();
    Ok(())
}

async fn guard_transfer(
    world: &World,
    locks: &Locks,
    outer: &Held,
    effects: &Effects,
) -> Result<(), Failure> {
    let step = outer.long_step(60 * SECOND).await?;
    for account in ["debit", "credit"] {
        let guard = locks.lock(account).acquire().await?;
        effects.in_step(world, &guard, SECOND).await?;
    }
    step.done();
    Ok(())
}

#[test]
fn transfer_of_a_leader_waits_for_its_second_lock() {
    let world = &World::new(3);
    let (client, other) = (world.client(), world.client());
    let (locks, effects) = (&client.locks, &Effects::default());

    let busy = world.acquire(&other, "credit", 10 * SECOND);
    let rival = world.after(5 * SECOND, || drop(busy));
    let leader =
        locks.election("a").keep_running(|term| async move { transfer(world, locks, &term, effects).await });

    let ((result, ()), report) = deploy(world, &client, join(leader, rival));
    result.unwrap();
    assert_eq!((effects.counts(), report.open_guards, report.interrupted), ((2, 2), 0, 0));
}

#[test]
fn step_may_take_a_lock_of_another_group() {
    let world = &World::new(3);
    let first = world.client().locks;
    let node = MemoryNode::new("other", world.sim.env());
    let second = world.within(SECOND, world.builder(&[]).node(node).build()).unwrap();
    let groups = LockGroups::new([("first", first.clone()), ("second", second.clone())]).unwrap();
    let (second, effects) = (&second, &Effects::default());

    let work = first.lock("a").run(|held| async move { transfer(world, second, &held, effects).await });
    let shutdown = async {
        world.sim.sleep(500 * MS).await;
        groups.shutdown(20 * SECOND).await
    };

    let (result, report) = world.within(3 * SECOND, join(work, shutdown));
    result.unwrap().unwrap();
    assert_eq!((effects.counts(), report.open_guards), ((2, 2), 0));
}

#[test]
fn caller_beside_a_step_is_refused_at_once() {
    let world = &World::new(3);
    let client = world.client();
    let (locks, effects) = (&client.locks, &Effects::default());

    let work = locks.lock("a").run(|held| async move { effects.in_step(world, &held, 5 * SECOND).await });
    let bystander = async {
        world.sim.sleep(SECOND).await;
        (locks.lock("b").acquire().await, locks.election("c").campaign().await)
    };

    let ((_, (lock, leadership)), _) = deploy(world, &client, join(work, bystander));
    assert!(matches!(lock, Err(AcquireError::ShutDown)));
    assert!(matches!(leadership, Err(CampaignError::Acquire(AcquireError::ShutDown))));
}

#[test]
fn endless_loop_ends_with_no_step_in_flight() {
    let world = &World::new(3);
    let client = world.client();
    let effects = &Effects::default();

    let billing = client.locks.lock("a").run(|held| async move {
        loop {
            if let Err(refusal) = effects.in_step(world, &held, 3 * SECOND).await {
                return refusal;
            }
        }
    });

    let (refusal, report) = deploy(world, &client, billing);
    assert_eq!(refusal.unwrap(), StepError::StopRequested);
    assert_eq!((effects.counts(), report.open_guards, report.interrupted), ((4, 4), 0, 1));
}

#[test]
fn late_step_on_another_guard_is_admitted_within_a_running_step() {
    let world = &World::new(3);
    let client = world.client();
    let [outer, inner] = ["a", "b"].map(|name| world.acquire(&client, name, 10 * SECOND));
    let effects = &Effects::default();

    let program = async move {
        let step = outer.long_step(60 * SECOND).await.unwrap();
        world.sim.sleep(15 * SECOND).await;
        let on_same_lock = effects.in_step(world, &outer, SECOND).await;
        let within = effects.in_step(world, &inner, SECOND).await;
        step.done();
        [on_same_lock, within, effects.in_step(world, &inner, SECOND).await]
    };

    let (results, _) = deploy(world, &client, program);
    assert_eq!(results, [Err(StepError::StopRequested), Ok(()), Err(StepError::StopRequested)]);
}

#[test]
fn loop_of_transfers_ends_between_two_of_them() {
    for (is_guard, has_inner_guards) in [(false, false), (false, true), (true, false), (true, true)] {
        let world = &World::new(3);
        let client = world.client();
        let locks = &client.locks;
        let effects = &Effects::default();

        // The sixth transfer debits before the halfway point, and credits after it.
        let transfers = async |held: &Held| {
            if has_inner_guards {
                while guard_transfer(world, locks, held, effects).await.is_ok() {}
            } else {
                while transfer(world, locks, held, effects).await.is_ok() {}
            }
        };
        let (_, report) = deploy(world, &client, async {
            if is_guard {
                return transfers(&locks.lock("a").acquire().await.unwrap()).await;
            }
            locks.lock("a").run(|held| async move { transfers(&held).await }).await.unwrap();
        });
        assert_eq!((effects.counts(), report.open_guards), ((12, 12), 0));
    }
}

#[test]
fn jobs_beside_a_step_of_a_guard_end_in_time() {
    let world = &World::new(3);
    let client = &world.client();
    let backup = world.acquire(client, "backup", 10 * SECOND);
    let effects = &Effects::default();

    let jobs = [1, 9, 11].map(|start| async move {
        world.sim.sleep(start * SECOND).await;
        let order = client.locks.lock(format!("order:{start}"));
        order.run(|held| async move { effects.in_step(world, &held, 10 * SECOND).await }).await
    });
    let backup = async move { effects.in_step(world, &backup, 10 * SECOND).await };

    let ((_, jobs), report) = deploy(world, client, join(backup, join_all(jobs)));
    assert!(matches!(jobs[..], [Ok(Ok(())), Ok(Ok(())), Err(RunError::Acquire(AcquireError::ShutDown))]));
    assert_eq!((effects.counts(), report.open_guards), ((3, 3), 0));
}

/// Takes two locks, and after a pause makes this many transfers between them.
async fn batch(world: &World, locks: &Locks, job: Batch, transfers: &Effects) -> Result<(), Failure> {
    world.sim.sleep(job.start * MS).await;
    let to = locks.lock(format!("to:{}", job.start)).acquire().await?;
    let from = locks.lock(format!("from:{}", job.start)).acquire().await?;
    world.sim.sleep(job.pause * MS).await;

    for _ in 0..job.count {
        let step = from.long_step(60 * SECOND).await?;
        transfers.0.fetch_add(1, Relaxed);
        world.sim.sleep(3 * SECOND).await;

        to.long_step(60 * SECOND).await?.done();
        transfers.1.fetch_add(1, Relaxed);
        step.done();
    }
    Ok(())
}

/// Times are milliseconds.
#[derive(Debug, Clone, Copy)]
struct Batch {
    start: u32,
    pause: u32,
    count: u32,
}

#[test]
fn transfers_that_begin_beside_another_job_are_finished() {
    let single = |start, pause| Batch { start, pause, count: 1 };
    let endless = |start| Batch { start, pause: 0, count: u32::MAX };

    // The halfway point is at 10.5 s, and the backup ends at 12 s.
    for (jobs, expected) in [
        (&[single(10_000, 0)][..], 1),
        (&[single(11_000, 0)], 1),
        (&[single(11_000, 0), single(10_900, 2_000)], 2),
        (&[endless(1_000)], 4),
        (&[endless(1_000), endless(2_000)], 8),
    ] {
        for is_guard in [false, true] {
            let world = &World::new(3);
            let client = &world.client();
            let transfers = &Effects::default();

            let work = async |held: &Held| {
                let backup = async { Effects::default().in_step(world, held, 12 * SECOND).await };
                let batches = jobs.iter().map(|&job| batch(world, &client.locks, job, transfers));
                join(backup, join_all(batches)).await.0.unwrap();
            };
            let (_, report) = deploy(world, client, async {
                let backup = client.locks.lock("backup");
                if is_guard {
                    return work(&backup.acquire().await.unwrap()).await;
                }
                backup.run(|held| async move { work(&held).await }).await.unwrap();
            });

            assert_eq!((transfers.counts(), report.open_guards), ((expected, expected), 0), "{jobs:?}");
        }
    }
}

#[test]
fn loops_that_begin_beside_another_job_do_not_keep_each_other_going() {
    let world = &World::new(3);
    let client = &world.client();
    let backup = world.acquire(client, "backup", 10 * SECOND);
    let effects = &Effects::default();

    let loops = [3_100, 4_300, 5_700, 6_900].map(|millis| async move {
        world.sim.sleep(millis * MS).await;
        let guard = client.locks.lock(format!("queue:{millis}")).acquire().await.unwrap();
        while effects.in_step(world, &guard, millis * MS).await.is_ok() {}
    });
    let backup = async move { effects.in_step(world, &backup, 12 * SECOND).await };

    let (_, report) = deploy(world, client, join(backup, join_all(loops)));
    assert_eq!((report.open_guards, report.interrupted), (0, 4));
}

/// Four workers each lock an order, and take a step on it and on `outer`.
async fn pool(world: &World, locks: &Locks, outer: &Held) {
    let worker = |millis| async move {
        let pay = |order: Held| async move {
            let steps = [order.step(2 * SECOND).unwrap(), outer.step(2 * SECOND).unwrap()];
            world.after(millis * MS, || steps.map(Step::done)).await
        };
        while locks.lock(format!("order:{millis}")).run(pay).await.is_ok() {}
    };
    join_all([530, 670, 710, 890].map(worker)).await;
}

#[test]
fn workers_of_a_pool_do_not_keep_each_other_going() {
    for is_guard in [false, true] {
        let world = &World::new(3);
        let client = world.client();
        let locks = &client.locks;
        let started = world.sim.now();

        deploy(world, &client, async {
            if is_guard {
                return pool(world, locks, &locks.lock("a").acquire().await.unwrap()).await;
            }
            locks.lock("a").run(|held| async move { pool(world, locks, &held).await }).await.unwrap();
        });
        assert!(world.since(started) < 2 * SECOND);
    }
}

#[test]
fn overlapping_loops_of_one_task_do_not_keep_each_other_going() {
    let world = &World::new(3);
    let client = world.client();
    let effects = &Effects::default();

    let loops = [("a", 2_000), ("b", 2_300)].map(|(name, millis)| {
        let guard = world.acquire(&client, name, 10 * SECOND);
        async move { while effects.in_step(world, &guard, millis * MS).await.is_ok() {} }
    });

    let (_, report) = deploy(world, &client, join_all(loops));
    assert_eq!((report.open_guards, report.interrupted), (0, 2));
}

#[test]
fn overlapping_loops_on_guards_do_not_keep_a_leader_in_office() {
    let world = &World::new(3);
    let client = &world.client();
    let started = world.sim.now();

    let leader = client.locks.election("a").keep_running(|_| async move {
        let loops = [("b", 300), ("c", 370)].map(|(name, millis)| async move {
            let guard = client.locks.lock(name).acquire().await.unwrap();
            while let Ok(step) = guard.step(SECOND) {
                world.sim.sleep(millis * MS).await;
                step.done();
            }
        });
        join_all(loops).await;
        Ok::<(), Failure>(())
    });

    deploy(world, client, leader).0.unwrap();
    assert!(world.since(started) < 3 * SECOND);
}

#[test]
fn leader_whose_step_was_refused_may_clean_up() {
    let world = &World::new(3);
    let client = world.client();
    let (effects, logouts) = (&Effects::default(), &AtomicU32::default());

    let leader = client.locks.election("a").keep_running(|term| async move {
        while effects.in_step(world, &term, SECOND).await.is_ok() {}
        world.sim.sleep(5 * SECOND).await;
        logouts.fetch_add(1, Relaxed);
        Ok::<(), Failure>(())
    });

    deploy(world, &client, leader).0.unwrap();
    assert_eq!(logouts.load(Relaxed), 1);
}

#[test]
fn leader_finishes_its_inner_step_but_begins_no_other() {
    let world = &World::new(3);
    let client = world.client();
    let (locks, effects) = (&client.locks, &Effects::default());
    let election = locks.election("a");

    let leader = election.keep_running(|_| async move {
        let order = locks.lock("order").acquire().await?;
        loop {
            effects.in_step(world, &order, 3 * SECOND).await?;
        }
        #[expect(unreachable_code, reason = "this names the error")]
        Ok::<(), Failure>(())
    });
    let retirement = world.after(500 * MS, || election.retire());

    world.within(4 * SECOND, join(leader, retirement)).0.unwrap();
    assert_eq!(effects.counts(), (1, 1));
}

#[test]
fn leader_that_listens_may_clean_up_until_a_second_before_the_deadline() {
    for (logout, interrupted) in [(18 * SECOND, 0), (HOUR, 1)] {
        let world = &World::new(3);
        let client = world.client();
        let started = world.sim.now();

        let leader = client.locks.election("a").keep_running(|term| async move {
            term.stop_requested().await;
            world.sim.sleep(logout).await;
            Ok::<(), Failure>(())
        });

        let (_, report) = deploy(world, &client, leader);
        assert_eq!(world.since(started), 500 * MS + logout.min(19 * SECOND));
        assert_eq!((report.open_guards, report.interrupted), (0, interrupted));
    }
}

#[test]
fn leader_that_only_listens_in_another_task_gets_its_grace() {
    let world = &World::new(3);
    let client = world.client();
    let started = world.sim.now();

    let leader = client.locks.election("a").keep_running(|term| {
        drop(client.env.run(async move { term.stop_requested().await }));
        pending::<Result<(), Failure>>()
    });

    deploy(world, &client, leader).0.unwrap();
    assert_eq!(world.since(started), 1_500 * MS);
}

#[test]
fn leader_with_an_impossible_step_gives_up_after_three_terms() {
    let world = &World::new(3);
    let (hopeless, mixed) = (world.client(), world.client());
    let terms = &AtomicU32::default();

    let gives_up = hopeless.locks.election("a").keep_running(|term| async move {
        terms.fetch_add(1, Relaxed);
        term.step(HOUR).map(drop)
    });
    let election = mixed.locks.election("b");
    let goes_on = election.keep_running(|term| async move {
        term.step(SECOND)?.done();
        term.step(HOUR).map(drop)
    });
    let retirement = world.after(60 * SECOND, || election.retire());

    let (gave_up, went_on, ()) = world.within(61 * SECOND, join3(gives_up, goes_on, retirement));
    assert!(matches!(gave_up, Err(CampaignError::Step(StepError::TooLong { .. }))), "{gave_up:?}");
    assert_eq!(terms.load(Relaxed), 3);
    went_on.unwrap();
}
