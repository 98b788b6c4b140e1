//! A lock over five independent Redis masters: acquire, work, extend, release.
//!
//! Three of the five must grant the lock, so two may fail.
//!
//! ```sh
//! cargo run -p redlock-examples --bin quorum_lock
//! ```

use std::time::Duration;

use redlock::Locks;
use redlock_examples::Nodes;

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let nodes = Nodes::find(5)?;

    // Build this once per program, since it connects to all nodes. Clone it or pass `&Locks` to
    // where locks are needed.
    let locks = Locks::builder().nodes(nodes.urls()).build().await?;
    println!("quorum: {} of {}", locks.quorum().size(), locks.quorum().nodes());

    // This waits for the lock, but not longer than 30 s. The nodes keep it for 10 s after the last
    // renewal.
    let lock = locks.lock("invoice:42").ttl(Duration::from_secs(10)).wait_at_most(Duration::from_secs(30));
    let guard = lock.acquire().await?;
    println!("held: {}", guard.name());

    // The guard renews the lock, but the nodes may become unreachable. A step starts only if the
    // lock outlasts it even then.
    let step = guard.long_step(Duration::from_secs(2)).await?;
    println!("valid for another {:.1?}", guard.remaining());
    step.done();

    // This makes the lock valid for a whole TTL, for work that needs the time.
    let before = guard.valid_until();
    let after = guard.extend().await?;
    println!("extended: {}", after > before);

    // This waits for the release. It returns no error, because the work is done anyway. A dropped
    // guard releases in the background.
    guard.finish().await;
    println!("released");

    // At the end of a program, this waits for releases in the background. Otherwise a lock may stay
    // on a node until its TTL is over.
    locks.shutdown(Duration::from_secs(1)).await;
    Ok(())
}
