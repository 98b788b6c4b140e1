//! Imports ten files, three at a time. Each running import uses an account of its own.
//!
//! ```sh
//! cargo run -p redlock-examples --bin semaphore
//! ```

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use redlock::Locks;
use redlock_examples::Nodes;

const FILES: u32 = 10;
const PERMITS: u32 = 3;

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let nodes = Nodes::find(3)?;
    // The workers could as well be on several machines. All must give the same number of permits.
    let locks = Locks::builder().nodes(nodes.urls()).build().await?;
    let running = Arc::new(AtomicU32::new(0));
    let most = Arc::new(AtomicU32::new(0));

    let mut workers = Vec::new();
    for file in 0..FILES {
        let import = locks.semaphore("import", PERMITS);
        let running = Arc::clone(&running);
        let most = Arc::clone(&most);

        workers.push(tokio::spawn(async move {
            let permit = import.acquire().await?;
            let others = running.fetch_add(1, Ordering::SeqCst);
            most.fetch_max(others + 1, Ordering::SeqCst);

            // Slots are reused, so a slot can choose the account but not the file.
            println!("importing file {file} as importer-{}", permit.slot());
            tokio::time::sleep(Duration::from_millis(20)).await;

            running.fetch_sub(1, Ordering::SeqCst);
            permit.finish().await;
            anyhow::Ok(())
        }));
    }

    for worker in workers {
        worker.await??;
    }
    println!("at most {} at a time", most.load(Ordering::SeqCst));

    locks.shutdown(Duration::from_secs(1)).await;
    Ok(())
}
