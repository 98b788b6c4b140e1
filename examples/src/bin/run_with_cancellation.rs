//! `run` acquires the lock, does the work and releases. It cancels the work when the lock is lost.
//!
//! The example kills three of its five servers in the middle of the work, so that nobody can renew
//! the lock. With `REDLOCK_NODES` it leaves the servers alone, and the work is finished.
//!
//! ```sh
//! cargo run -p redlock-examples --bin run_with_cancellation
//! ```

use std::time::Duration;

use redlock::{Held, Locks, RunError};
use redlock_examples::Nodes;

const STEPS: u32 = 40;

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let nodes = Nodes::find(5)?;
    let locks = Locks::builder().nodes(nodes.urls()).build().await?;

    // With this TTL the loss of a quorum is noticed after 2 s instead of 10 s.
    let lock = locks.lock("migration").ttl(Duration::from_secs(2)).wait_at_most(Duration::from_secs(30));
    match lock.run(|held| migrate(held, &nodes)).await {
        Ok(steps) => println!("finished: {steps} steps under the lock"),
        Err(RunError::Lost(reason)) => println!("lost: {reason}"),
        Err(error) => return Err(error.into()),
    }

    locks.shutdown(Duration::from_secs(1)).await;
    Ok(())
}

/// If the lock is lost, this ends at one of its `await`s. So put what must be finished between two
/// of them, or into a `Drop`. A request that outlives its future needs `held.step`.
async fn migrate(held: Held, nodes: &Nodes) -> u32 {
    let _cleanup = Cleanup;
    for step in 1..=STEPS {
        println!("step {step}, valid for another {:.1?}", held.remaining());
        tokio::time::sleep(Duration::from_millis(100)).await;

        if step == 3 {
            crash_majority(nodes);
        }
    }
    STEPS
}

fn crash_majority(nodes: &Nodes) {
    let Some(servers) = nodes.own_servers() else { return };

    println!("three of five servers crash");
    for server in servers.iter().take(3) {
        server.kill();
    }
}

/// Its `Drop` also runs when the work is cancelled.
struct Cleanup;

impl Drop for Cleanup {
    fn drop(&mut self) {
        println!("cleaning up");
    }
}
