//! Each kind of lock excludes what it must. A store that lacks a feature refuses it.

use std::sync::Mutex;
use std::thread;
use std::time::Duration;

use futures::executor::block_on;
use redlock::blocking::{Lock, Locks};
use redlock::{AcquireError, Instant, RunError};
use redlock_testkit::exclusion::{self, Hold};
use redlock_testkit::support::{LONG, eventually};

use super::fixture::{Fixture, assert_not_before, finish, hold, next_token};

const CLIENTS: usize = 3;
const TURNS: usize = 5;
const WORK: Duration = Duration::from_millis(10);
const PERIOD: Duration = Duration::from_secs(5);

pub(super) fn holders_take_turns_with_rising_tokens(fixture: &Fixture, name: &str) {
    let take_turn = |locks: &Locks| {
        let guard = hold(locks, name);
        let start = Instant::now().as_nanos();
        thread::sleep(WORK);

        let time = start..Instant::now().as_nanos();
        Hold { name: name.to_owned(), time, token: Some(finish(guard).get()) }
    };
    let take_turns = || {
        let locks = fixture.client();
        [(); TURNS].map(|()| take_turn(&locks))
    };

    let holds = thread::scope(|scope| {
        [(); CLIENTS].map(|()| scope.spawn(take_turns)).map(|turns| turns.join().unwrap())
    });
    exclusion::check(holds.as_flattened()).unwrap();
}

pub(super) fn several_locks_do_not_deadlock(fixture: &Fixture, name: &str) {
    let take_turns = |order: [&str; 2]| {
        let locks = fixture.client();
        for _ in 0..TURNS {
            let guards = Lock::acquire_each(order.map(|part| locks.lock(format!("{name}-{part}")))).unwrap();
            thread::sleep(WORK);
            guards.into_iter().for_each(|guard| guard.finish());
        }
    };

    thread::scope(|scope| {
        scope.spawn(|| take_turns(["a", "b"]));
        take_turns(["b", "a"]);
    });
}

pub(super) fn semaphore_limits_its_holders(fixture: &Fixture, name: &str) {
    let locks = fixture.client();
    let rival = fixture.client().semaphore(name, 2);
    let semaphore = locks.semaphore(name, 2).ttl(locks.as_async().max_ttl());
    let first = semaphore.acquire().unwrap();
    let _second = semaphore.acquire().unwrap();
    assert!(rival.try_acquire().unwrap().is_none());

    let slot = first.slot();
    let token = first.fencing_token();
    first.finish();

    let next = rival.acquire().unwrap();
    assert_eq!(next.slot(), slot);
    assert!(next.fencing_token() > token);
}

pub(super) fn election_has_one_leader(fixture: &Fixture, name: &str) {
    let rival = fixture.client().election(name);
    let election = fixture.client().election(name);
    let mut leadership = election.campaign().unwrap();
    assert!(rival.try_campaign().unwrap().is_none());

    let first = rival.leader().unwrap().unwrap();
    assert_eq!(&first.candidate, election.as_async().candidate());

    leadership.resign().unwrap();
    let _successor = rival.campaign().unwrap();
    assert!(election.leader().unwrap().unwrap().epoch > first.epoch);
}

#[track_caller]
fn assert_period_is_refused(fixture: &Fixture, job: &Lock) {
    let error = job.acquire().unwrap_err();
    if fixture.servers.is_quorum() {
        assert!(matches!(error, AcquireError::CannotListPeriods { .. }), "{error}");
    } else {
        assert!(matches!(error, AcquireError::PeriodNotKept { .. }), "{error}");
    }
}

pub(super) fn job_starts_once_per_period(fixture: &Fixture, name: &str) {
    let job = fixture.client().lock(name).once_per(PERIOD);
    let rival = fixture.client().lock(name).once_per(PERIOD);
    if !fixture.store.features.lists {
        assert_period_is_refused(fixture, &job);
        return;
    }

    let requested = Instant::now();
    job.acquire().unwrap().finish();
    let started = Instant::now();

    eventually("the job is due again", || match rival.acquire() {
        Ok(_) => true,
        Err(AcquireError::NotDue(_)) => false,
        Err(error) => panic!("{error}"),
    });

    // A client reads the store's clock only as exactly as a round trip allows.
    let clock_error = fixture.store.clock_error + started.saturating_since(requested);
    assert_not_before((requested + PERIOD).saturating_sub(clock_error));
    fixture.assert_not_after(started + PERIOD + clock_error);
}

pub(super) fn job_counts_once_it_has_succeeded(fixture: &Fixture, name: &str) {
    let [job, rival] = [(); 2].map(|()| fixture.client().lock(name).once_per(LONG).retry_failed());
    if !fixture.store.features.lists {
        assert_period_is_refused(fixture, &job);
        return;
    }

    job.acquire().unwrap().finish();
    let retry = rival.acquire().unwrap();
    retry.mark_succeeded().unwrap();
    retry.finish();
    assert!(matches!(job.acquire(), Err(AcquireError::NotDue(_))));

    // The record of a job that has outlasted its period is stored too, although it is over.
    assert!(job.reset_period().unwrap().is_some());
    let slow = rival.once_per(WORK).acquire().unwrap();
    thread::sleep(2 * WORK);
    slow.mark_succeeded().unwrap();
    slow.finish();
    eventually("the job is due again", || job.try_acquire().unwrap().is_some());
}

pub(super) fn replicas_take_over_a_failed_job_and_keep_its_schedule(fixture: &Fixture, name: &str) {
    let clients = [(); 2].map(|()| fixture.client());
    let starts = &Mutex::new(Vec::new());
    let replica = |locks: &Locks| {
        let job = locks.as_async().lock(name).once_per(PERIOD).retry_failed();
        block_on(job.keep_running(|_| async move {
            let mut starts = starts.lock().unwrap();
            starts.push(Instant::now());
            if starts.len() == 1 { Err("the mail server is down") } else { Ok(()) }
        }))
    };
    if !fixture.store.features.lists {
        assert!(matches!(replica(&clients[0]), Err(RunError::Acquire(_))));
        return;
    }

    thread::scope(|scope| {
        let replicas = clients.each_ref().map(|locks| scope.spawn(|| replica(locks)));
        eventually("the job is retried, and runs in the next period", || starts.lock().unwrap().len() >= 3);

        clients.iter().for_each(|locks| assert_eq!(locks.shutdown(LONG).open_guards, 0));
        replicas.into_iter().for_each(|replica| replica.join().unwrap().unwrap());
    });

    // The retry has begun its period after the first start, or at most a tenth of it earlier.
    let starts = starts.lock().unwrap();
    assert!(starts[2] + fixture.store.clock_error + PERIOD / 10 >= starts[0] + PERIOD, "{starts:?}");
}

pub(super) fn readers_exclude_only_writers(fixture: &Fixture, name: &str) {
    let locks = fixture.client();
    let reader = fixture.client().lock(name).shared().ttl(locks.as_async().max_ttl());
    if !fixture.store.features.shares {
        assert!(matches!(reader.acquire(), Err(AcquireError::SharingUnsupported { .. })));
        return;
    }

    let writer = hold(&locks, name);
    assert!(reader.try_acquire().unwrap().is_none());
    let before = finish(writer);

    let readers = [reader.acquire().unwrap(), reader.acquire().unwrap()];
    assert!(locks.lock(name).try_acquire().unwrap().is_none());

    let tokens = readers.map(finish);
    let after = next_token(&locks, name);
    assert!(tokens.iter().all(|&token| before < token && token < after), "{before} {tokens:?} {after}");
}

pub(super) fn locks_and_periods_are_listed(fixture: &Fixture, name: &str) {
    let locks = fixture.client();
    if !fixture.store.features.lists {
        assert!(locks.list().is_err());
        assert!(locks.periods().is_err());
        return;
    }

    let job = fixture.client().lock(name).ttl(locks.as_async().max_ttl()).once_per(LONG);
    let guard = job.acquire().unwrap();

    assert!(locks.list().unwrap().iter().any(|lock| lock.name == *guard.name()));
    assert!(locks.periods().unwrap().iter().any(|period| period.name == *guard.name()));
}
