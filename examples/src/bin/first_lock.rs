//! The first program of the guide: connect, run some work under a lock, and shut down.
//!
//! ```sh
//! REDLOCK_NODES=redis://127.0.0.1 cargo run -p redlock-examples --bin first_lock
//! ```

use std::time::Duration;

use redlock::Locks;

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let urls = std::env::var("REDLOCK_NODES")?;
    let locks = Locks::builder().nodes(urls.split(',')).build().await?;

    let lock = locks.lock("report").wait_at_most(Duration::from_secs(60));
    lock.run(|_held| async { println!("only one process at a time gets here") }).await?;

    locks.shutdown(Duration::from_secs(5)).await;
    Ok(())
}
