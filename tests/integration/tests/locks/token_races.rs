//! Races work tokens against the end of their guards on real threads. The simulation has only one
//! thread.

use std::collections::HashMap;
use std::sync::Mutex;
use std::thread::{self, Scope};
use std::time::Duration;

use futures::executor::block_on;
use redlock::testing::servers::RedisFleet;
use redlock::{Held, Instant, Locks, StopReason, Working};
use redlock_testkit::exclusion::{self, Hold};
use redlock_testkit::support;

const NAME: &str = "contended";
const CALLERS_PER_CLIENT: usize = 3;
const HOLDS_PER_CALLER: usize = 100;

/// The protected resource. It records each hold from its first step to its last.
#[derive(Default)]
struct Resource {
    holds: Mutex<HashMap<u64, Hold>>,
}

impl Resource {
    fn step(&self, held: &Held) {
        self.record(held);
        pause();
        assert!(held.is_valid(), "a step ran without the lock");
        self.record(held);
    }

    fn record(&self, held: &Held) {
        let token = held.fencing_token().unwrap().get();
        let mut holds = self.holds.lock().unwrap();
        let now = Instant::now().as_nanos();
        let first_step = Hold { name: NAME.to_owned(), time: now..now, token: Some(token) };
        holds.entry(token).or_insert(first_step).time.end = now;
    }
}

/// Varies the order in which the threads run.
fn pause() {
    match rand::random_range(0..3) {
        0 => {}
        1 => thread::yield_now(),
        _ => thread::sleep(Duration::from_micros(rand::random_range(0..300))),
    }
}

/// Takes tokens while the guard, or another thread's last token, may just be ending.
fn work_with_late_tokens(resource: &Resource, held: &Held) {
    for _ in 0..3 {
        let Some(_working) = held.working() else { return };
        resource.step(held);
    }
}

/// Runs a last step after the owner has gone.
fn work_until_stopped(resource: &Resource, held: &Held, _working: Working) {
    assert_eq!(block_on(held.stop_requested()), StopReason::Resigned);
    assert!(held.is_stop_requested());
    resource.step(held);
}

fn spawn_work<'a>(scope: &'a Scope<'a, '_>, resource: &'a Resource, held: &Held) {
    for _ in 0..2 {
        let held = held.clone();
        if rand::random_ratio(1, 3) {
            let working = held.working().unwrap();
            scope.spawn(move || work_until_stopped(resource, &held, working));
        } else {
            scope.spawn(move || work_with_late_tokens(resource, &held));
        }
    }

    assert!(!held.is_stop_requested(), "an owner was asked to stop");
    resource.step(held);
}

/// Holds the lock repeatedly, and ends the holds in different ways without waiting for their work.
async fn call<'a>(scope: &'a Scope<'a, '_>, resource: &'a Resource, locks: &Locks) {
    let lock = locks.lock(NAME);
    let election = locks.election(NAME);

    for turn in 0..HOLDS_PER_CALLER {
        match turn % 4 {
            0 => lock.run(async |held| spawn_work(scope, resource, &held)).await.unwrap(),
            1 => {
                let leadership = election.campaign().await.unwrap();
                spawn_work(scope, resource, &Held::clone(&leadership));
            }
            _ => {
                let guard = lock.acquire().await.unwrap();
                spawn_work(scope, resource, &guard);
            }
        }
    }
}

#[test]
fn work_with_a_token_never_overlaps_the_next_holder() {
    let fleet = RedisFleet::start(1).unwrap();
    let clients = [(); 2].map(|()| block_on(support::builder(&fleet).build()).unwrap());
    let resource = &Resource::default();

    thread::scope(|scope| {
        for locks in &clients {
            for _ in 0..CALLERS_PER_CLIENT {
                scope.spawn(move || block_on(call(scope, resource, locks)));
            }
        }
    });

    let holds: Vec<_> = resource.holds.lock().unwrap().values().cloned().collect();
    exclusion::check(&holds).unwrap();
    for locks in &clients {
        let report = block_on(locks.shutdown(Duration::from_secs(30)));
        assert_eq!((report.open_guards, report.unsettled, report.unprotected_work), (0, 0, 0));
    }
    assert_eq!(support::servers_with(&fleet, &format!("redlock:{NAME}")), 0);
}
