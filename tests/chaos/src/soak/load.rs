//! Fifty tasks that lock, hold, renew, cancel, drop and wait, on many names.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use redlock::{Lock, Locks};
use redlock_testkit::load::{Load, UNTIL_STOPPED};
use tokio::runtime::Runtime;
use tokio::time::sleep;

const TASKS: usize = 50;
/// The number of contested names.
const HOT: u32 = 6;
/// The number of rarely contested names.
const COLD: u32 = 5_000;

/// The action of a task in one round.
#[derive(Debug, Clone, Copy)]
enum Habit {
    Release,
    /// Holds for a moment and drops the guard.
    Drop,
    /// Holds for longer than the TTL, so that it is renewed.
    Renew,
    Extend,
    /// Gives up in the middle of acquiring.
    Cancel,
    /// Waits for a contested lock, with a time limit.
    Wait,
    Try,
}

const HABITS: [Habit; 8] = [
    Habit::Release,
    Habit::Release,
    Habit::Drop,
    Habit::Renew,
    Habit::Extend,
    Habit::Cancel,
    Habit::Wait,
    Habit::Try,
];

/// The rounds that got their lock, and those that did not.
#[derive(Debug, Default)]
pub(super) struct Tally {
    pub(super) holds: AtomicU64,
    pub(super) misses: AtomicU64,
}

pub(super) fn start(runtime: &Runtime, clients: Vec<Locks>, tally: Arc<Tally>) -> Load<(), Infallible> {
    Load::start(runtime.handle(), TASKS, UNTIL_STOPPED, move |task, number| {
        let (locks, tally) = (clients[task % clients.len()].clone(), Arc::clone(&tally));
        async move {
            round(&locks, &mut StdRng::seed_from_u64((number * TASKS + task) as u64), &tally).await;
            Ok(())
        }
    })
}

async fn round(locks: &Locks, random: &mut StdRng, tally: &Tally) {
    let habit = HABITS[random.random_range(0..HABITS.len())];
    let name = match habit {
        Habit::Wait | Habit::Try | Habit::Cancel => format!("hot:{}", random.random_range(0..HOT)),
        Habit::Release | Habit::Drop | Habit::Renew | Habit::Extend if random.random_ratio(1, 4) => {
            format!("hot:{}", random.random_range(0..HOT))
        }
        _ => format!("cold:{}", random.random_range(0..COLD)),
    };
    let moment = Duration::from_millis(random.random_range(1..80));
    let lock = locks.lock(name).wait_at_most(Duration::from_millis(400));
    let count = if hold(lock, habit, moment).await { &tally.holds } else { &tally.misses };
    count.fetch_add(1, Ordering::Relaxed);
    sleep(moment).await;
}

/// Returns whether the lock was acquired. Errors are expected under faults, and are ignored.
async fn hold(lock: Lock, habit: Habit, moment: Duration) -> bool {
    let acquired = match habit {
        Habit::Cancel => tokio::time::timeout(moment / 8, lock.acquire()).await.ok().and_then(Result::ok),
        Habit::Try => lock.try_acquire().await.ok().flatten(),
        Habit::Renew => lock.ttl(Duration::from_millis(500)).acquire().await.ok(),
        Habit::Release | Habit::Drop | Habit::Extend | Habit::Wait => lock.acquire().await.ok(),
    };
    let Some(guard) = acquired else { return false };
    match habit {
        Habit::Renew => sleep(Duration::from_millis(700) + moment).await,
        _ => sleep(moment).await,
    }
    match habit {
        Habit::Drop | Habit::Cancel => drop(guard),
        Habit::Extend => {
            let _ = guard.extend().await;
            let _ = guard.release().await;
        }
        Habit::Release | Habit::Renew | Habit::Wait | Habit::Try => {
            let _ = guard.release().await;
        }
    }
    true
}
