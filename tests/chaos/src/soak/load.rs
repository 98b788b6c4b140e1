//! Fifty tasks that lock, hold, renew, cancel, drop and wait, on many names.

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
const HOT_NAMES: u32 = 6;
/// The number of rarely contested names.
const COLD_NAMES: u32 = 5_000;

/// The action of a task in one round.
#[derive(Debug, Clone, Copy)]
enum Operation {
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

/// A round draws one of these, so `Release` is twice as likely as each other one.
const OPERATIONS: [Operation; 8] = [
    Operation::Release,
    Operation::Release,
    Operation::Drop,
    Operation::Renew,
    Operation::Extend,
    Operation::Cancel,
    Operation::Wait,
    Operation::Try,
];

/// The rounds that got their lock, and those that did not.
#[derive(Debug, Default)]
pub(super) struct Tally {
    pub(super) holds: AtomicU64,
    pub(super) misses: AtomicU64,
}

pub(super) fn start(runtime: &Runtime, clients: Vec<Locks>, tally: Arc<Tally>) -> Load<(), !> {
    Load::start(runtime.handle(), TASKS, UNTIL_STOPPED, move |task, number| {
        let locks = clients[task % clients.len()].clone();
        let tally = Arc::clone(&tally);
        async move {
            let mut rng = StdRng::seed_from_u64((number * TASKS + task) as u64);
            round(&locks, &mut rng, &tally).await;
            Ok(())
        }
    })
}

async fn round(locks: &Locks, rng: &mut StdRng, tally: &Tally) {
    let operation = OPERATIONS[rng.random_range(0..OPERATIONS.len())];
    let name = draw_name(operation, rng);
    let pause = Duration::from_millis(rng.random_range(1..80));

    let lock = locks.lock(name).wait_at_most(Duration::from_millis(400));
    let was_acquired = hold(lock, operation, pause).await;
    let count = if was_acquired { &tally.holds } else { &tally.misses };
    count.fetch_add(1, Ordering::Relaxed);

    sleep(pause).await;
}

fn draw_name(operation: Operation, rng: &mut StdRng) -> String {
    let is_contested = match operation {
        // These would test little on a free lock.
        Operation::Wait | Operation::Try | Operation::Cancel => true,
        Operation::Release | Operation::Drop | Operation::Renew | Operation::Extend => rng.random_ratio(1, 4),
    };

    if is_contested {
        format!("hot:{}", rng.random_range(0..HOT_NAMES))
    } else {
        format!("cold:{}", rng.random_range(0..COLD_NAMES))
    }
}

/// Returns whether the lock was acquired. Errors are expected under faults, and are ignored.
async fn hold(lock: Lock, operation: Operation, pause: Duration) -> bool {
    let acquired = match operation {
        Operation::Cancel => tokio::time::timeout(pause / 8, lock.acquire()).await.ok().and_then(Result::ok),
        Operation::Try => lock.try_acquire().await.ok().flatten(),
        Operation::Renew => lock.ttl(Duration::from_millis(500)).acquire().await.ok(),
        Operation::Release | Operation::Drop | Operation::Extend | Operation::Wait => {
            lock.acquire().await.ok()
        }
    };
    let Some(guard) = acquired else { return false };

    match operation {
        Operation::Renew => sleep(Duration::from_millis(700) + pause).await,
        _ => sleep(pause).await,
    }

    match operation {
        Operation::Drop | Operation::Cancel => drop(guard),
        Operation::Extend => {
            let _ = guard.extend().await;
            let _ = guard.release().await;
        }
        Operation::Release | Operation::Renew | Operation::Wait | Operation::Try => {
            let _ = guard.release().await;
        }
    }
    true
}
