//! Periodic jobs with `keep_running`, and with a timer that equals their period.

use std::future::{pending, ready};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::future::join;
use redlock::testing::faulty::Fault;
use redlock::{AcquireError, Instant, Lock, RunError, StepError};

use crate::world::{Client, HOUR, MS, SECOND, World};

const PERIOD: Duration = Duration::from_secs(100);

#[derive(Clone, Copy)]
enum Job {
    Succeeds,
    Fails,
    GivesBack,
    Hangs,
}

/// The starts of all replicas, in order.
#[derive(Clone, Default)]
struct Starts(Arc<Mutex<Vec<Instant>>>);

impl Starts {
    fn replica(&self, world: &World, lock: impl FnOnce(Lock) -> Lock, job: Job) -> Client {
        let client = world.distant_client(1);
        let starts = self.clone();
        let replica = lock(client.locks.lock("a").once_per(PERIOD)).keep_running(move |held| {
            starts.0.lock().unwrap().push(held.acquired_at());
            async move {
                match job {
                    Job::Succeeds => Ok(()),
                    Job::Fails => Err("the mail server is down"),
                    Job::GivesBack => held.give_back_period().await.or(Err("the nodes are down")),
                    Job::Hangs => pending().await,
                }
            }
        });
        drop(client.env.run(replica));
        client
    }

    fn count(&self) -> usize {
        self.0.lock().unwrap().len()
    }

    fn since_first(&self, index: usize) -> Duration {
        let starts = self.0.lock().unwrap();
        starts[index].saturating_since(starts[0])
    }
}

#[test]
fn replicas_start_once_in_each_period_without_creeping() {
    for options in [|lock| lock, Lock::retry_failed] {
        let (world, starts) = (World::new(3), Starts::default());
        let _replicas = [(); 3].map(|()| starts.replica(&world, options, Job::Succeeds));

        world.sim.advance(10 * PERIOD + PERIOD / 2);
        assert_eq!(starts.count(), 11);
        assert!(starts.since_first(10) < 10 * PERIOD + 10 * MS, "{:?}", starts.since_first(10));
    }
}

#[test]
fn failed_job_uses_its_period_unless_it_is_retried() {
    for (options, count) in [((|lock| lock) as fn(Lock) -> Lock, 1), (Lock::retry_failed, 2)] {
        let (world, starts) = (World::new(3), Starts::default());
        let _failing = starts.replica(&world, options, Job::Fails);
        world.sim.advance(100 * MS);

        let _healthy = starts.replica(&world, options, Job::Succeeds);
        world.sim.advance(PERIOD / 2);
        assert_eq!(starts.count(), count);
    }
}

#[test]
fn only_replica_repeats_a_failed_job_with_a_backoff() {
    let (world, starts) = (World::new(3), Starts::default());
    let _failing = starts.replica(&world, Lock::retry_failed, Job::Fails);

    world.sim.advance(60 * SECOND);
    assert!((8..=16).contains(&starts.count()), "{}", starts.count());
}

#[test]
fn job_that_gives_its_period_back_is_repeated_after_a_pause() {
    for options in [|lock| lock, Lock::retry_failed] {
        let (world, starts) = (World::new(3), Starts::default());
        let _replica = starts.replica(&world, options, Job::GivesBack);

        world.sim.advance(10 * SECOND);
        assert!((10..=20).contains(&starts.count()), "{}", starts.count());
    }
}

#[test]
fn another_replica_takes_over_after_a_crash() {
    let (world, starts) = (World::new(3), Starts::default());
    let doomed = starts.replica(&world, Lock::retry_failed, Job::Hangs);
    world.sim.advance(100 * MS);
    let _healthy = starts.replica(&world, Lock::retry_failed, Job::Succeeds);

    doomed.env.crash();
    world.sim.advance(PERIOD / 2);
    assert_eq!(starts.count(), 2);
    assert!(starts.since_first(1) < 11 * SECOND);
}

#[test]
fn job_starts_once_after_an_outage_of_several_periods() {
    let (world, starts) = (World::new(3), Starts::default());
    let replica = starts.replica(&world, |lock| lock, Job::Succeeds);
    world.sim.advance(SECOND);

    replica.meets(&Fault::refuse());
    world.sim.advance(3 * PERIOD);
    replica.meets(&Fault::none());

    world.sim.advance(PERIOD - SECOND);
    assert_eq!(starts.count(), 2);
}

#[test]
fn replica_notices_a_reset_within_a_minute() {
    let (world, starts) = (World::new(3), Starts::default());
    let replica = starts.replica(&world, |lock| lock.once_per(24 * HOUR), Job::Succeeds);
    world.sim.advance(SECOND);

    world.within(SECOND, replica.locks.lock("a").reset_period()).unwrap();
    world.sim.advance(60 * SECOND);
    assert_eq!(starts.count(), 2);
}

#[test]
fn shutdown_ends_the_loop_after_a_running_job_has_recorded_its_success() {
    let world = &World::new(3);
    let client = world.client();
    let replica = client.locks.lock("a").once_per(PERIOD).retry_failed().keep_running(|_| async {
        world.sim.sleep(2 * SECOND).await;
        Ok::<(), StepError>(())
    });
    let shutdown = async {
        world.sim.sleep(SECOND).await;
        client.locks.shutdown(10 * SECOND).await
    };

    let (result, report) = world.within(2 * SECOND + 10 * MS, join(replica, shutdown));
    result.unwrap();
    assert_eq!((report.open_guards, report.interrupted), (0, 0));
    assert!(world.within(SECOND, world.client().locks.period("a")).unwrap().is_some());
}

#[test]
fn job_that_can_never_run_ends_the_loop() {
    let world = World::new(3);
    let lock = world.client().locks.lock("a");

    let without_period = world.within(SECOND, lock.keep_running(|_| ready(Ok::<(), StepError>(()))));
    assert!(matches!(without_period, Err(RunError::Acquire(_))), "{without_period:?}");

    let too_long =
        world.within(SECOND, lock.once_per(PERIOD).keep_running(|held| ready(held.step(HOUR).map(drop))));
    assert!(matches!(too_long, Err(RunError::Step(StepError::TooLong { .. }))), "{too_long:?}");
}

#[test]
fn timer_that_equals_the_period_runs_at_every_tick() {
    let world = World::new(3);
    let client = world.distant_client(1);
    let job = client.locks.lock("a").once_per(PERIOD);
    let first_tick = world.sim.now();

    for tick in 0..30 {
        let jitter = MS * (world.sim.random() % 500) as u32;
        world.sim.advance((tick * PERIOD + jitter).saturating_sub(world.since(first_tick)));

        let guard = world.within(SECOND, job.try_acquire()).unwrap();
        assert!(guard.is_some() && world.since(first_tick) < tick * PERIOD + 520 * MS, "tick {tick}");
    }
}

#[test]
fn early_caller_waits_only_within_its_limits() {
    let cases =
        [(9, None, true), (11, None, false), (9, Some(8 * SECOND), false), (2, Some(Duration::ZERO), false)];
    for (early, limit, runs) in cases {
        let world = World::new(3);
        let job = world.client().locks.lock("a").once_per(PERIOD);
        drop(world.within(SECOND, job.acquire()).unwrap());
        world.sim.advance(PERIOD - early * SECOND);

        let patience = if runs { early * SECOND } else { Duration::ZERO };
        let result =
            world.within(patience + 10 * MS, limit.into_iter().fold(job, Lock::wait_at_most).acquire());
        assert_eq!(result.is_ok(), runs, "{result:?}");
        assert!(runs || matches!(result, Err(AcquireError::NotDue(_))));
    }
}

#[test]
fn caller_that_has_waited_for_a_long_run_skips_the_job() {
    let world = &World::new(3);
    let clients = [world.client(), world.client()];
    let [first, second] = clients
        .each_ref()
        .map(|client| client.locks.lock("a").once_per(PERIOD).run(|_| world.sim.sleep(PERIOD - 8 * SECOND)));

    let results = world.within(PERIOD, join(first, second));
    assert!(matches!(results, (Ok(()), Err(RunError::Acquire(AcquireError::NotDue(_))))), "{results:?}");
}
