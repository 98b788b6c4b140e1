//! A whole cycle and a step on the memory backend: no I/O, no other process.
//!
//! `cargo bench -p redlock-bench` says how each figure compares with the run before.

use std::time::Duration;

use criterion::{Criterion, criterion_group, criterion_main};
use futures::executor::block_on;
use redlock::{Locks, Step};

fn memory(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("memory");
    for fencing in [true, false] {
        let Ok(locks) = block_on(Locks::builder().memory().fencing(fencing).build()) else { continue };
        let lock = locks.lock("name");
        let name = if fencing { "acquire and release" } else { "acquire and release, no token" };
        group.bench_function(name, |bencher| {
            bencher.iter(|| {
                block_on(async {
                    let Ok(guard) = lock.acquire().await else { return false };
                    guard.release().await.is_ok()
                })
            });
        });
    }
    group.finish();
}

/// A step under a guard, and under a leadership, whose watchers each step wakes.
fn steps(criterion: &mut Criterion) {
    let Ok(locks) = block_on(Locks::builder().memory().build()) else { return };
    let Ok(guard) = block_on(locks.lock("lock").acquire()) else { return };
    let Ok(leadership) = block_on(locks.election("election").campaign()) else { return };
    let longest = Duration::from_secs(1);

    let mut group = criterion.benchmark_group("step");
    group.bench_function("lock", |bencher| bencher.iter(|| guard.step(longest).map(Step::done)));
    group.bench_function("leader", |bencher| bencher.iter(|| leadership.step(longest).map(Step::done)));
    group.finish();
}

criterion_group!(benches, memory, steps);
criterion_main!(benches);
