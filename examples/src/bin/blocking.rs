//! The lock in a program of threads, without an async runtime.
//!
//! ```sh
//! cargo run -p redlock-examples --bin blocking
//! ```

use std::thread;
use std::time::Duration;

use redlock::blocking::Locks;
use redlock_examples::Nodes;

fn main() -> anyhow::Result<()> {
    let nodes = Nodes::find(3)?;
    let locks = redlock::Locks::builder().nodes(nodes.urls()).build_blocking()?;

    // Threads wait in line for the lock. A thread of the library renews it, however long its holder
    // is busy.
    thread::scope(|scope| {
        let locks = &locks;
        let mut workers = Vec::new();
        for number in 1..=3 {
            workers.push(scope.spawn(move || work(locks, number)));
        }

        for worker in workers {
            worker.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?;
        }
        anyhow::Ok(())
    })?;

    locks.shutdown(Duration::from_secs(1));
    println!("done");
    Ok(())
}

fn work(locks: &Locks, worker: u32) -> anyhow::Result<()> {
    // Every call blocks its thread. This one waits for the lock, but not longer than 30 s.
    let guard = locks.lock("printer").wait_at_most(Duration::from_secs(30)).acquire()?;

    // Nothing can cancel a thread, so it starts its work only if the lock outlasts it.
    let step = guard.long_step_blocking(Duration::from_secs(2))?;
    println!("worker {worker}: begins, valid for {:.1?}", guard.remaining());
    thread::sleep(Duration::from_millis(20));
    println!("worker {worker}: ends");
    step.done();

    guard.finish();
    Ok(())
}
