//! A hung server costs a bounded amount of memory, and no key is left by thousands of cycles beside
//! it.

use std::time::Duration;

use redlock::Locks;
use redlock::testing::servers::RedisFleet;
use redlock_testkit::isolated;
use redlock_testkit::support::{assert_no_key_is_left, builder, resident};

const TASKS: usize = 8;
const CYCLES: usize = 12_000;
/// The memory limit for the hung server's backlog: some thousands of requests and their pending
/// releases.
const MOST_KIB: u64 = 192 * 1_024;
/// The growth limit once the backlog is full. Keeping the requests of the later cycles would exceed
/// it.
const MOST_LATER_KIB: u64 = 8 * 1_024;

/// In a process of its own: the memory of other tests would be counted too.
#[test]
#[ignore = "second tier: needs much CPU time"]
fn hung_server_leaks_neither_memory_nor_keys() {
    isolated(|| tokio::runtime::Runtime::new().unwrap().block_on(measure()));
}

async fn measure() {
    let fleet = RedisFleet::start(3).unwrap();
    let locks = builder(&fleet).node_timeout(Duration::from_secs(10)).build().await.unwrap();
    cycles(&locks, CYCLES / 10).await;
    assert_no_key_is_left(&fleet);
    let well = resident_kib();
    fleet.server(2).pause().unwrap();
    cycles(&locks, CYCLES).await;
    let hung = resident_kib();
    cycles(&locks, CYCLES).await;
    let later = resident_kib();
    println!("{well} KiB, grown by the hang to {hung} KiB, and later to {later} KiB");
    assert!(hung.saturating_sub(well) < MOST_KIB, "{well} KiB before the hang, {hung} KiB in it");
    assert!(later.saturating_sub(hung) < MOST_LATER_KIB, "{hung} KiB, later {later} KiB");
    fleet.server(2).resume().unwrap();
    assert_no_key_is_left(&fleet);
}

/// Half of the locks are released, the others dropped.
async fn cycles(locks: &Locks, count: usize) {
    let tasks = (0..TASKS).map(|task| {
        let locks = locks.clone();
        tokio::spawn(async move {
            for round in 0..count / TASKS {
                let guard = locks.lock(format!("{task}:{round}")).acquire().await.unwrap();
                if round % 2 == 0 { guard.release().await.unwrap() } else { drop(guard) }
            }
        })
    });
    for task in tasks.collect::<Vec<_>>() {
        task.await.unwrap();
    }
}

fn resident_kib() -> u64 {
    resident().unwrap() / 1_024
}
