//! Lets three readers use a catalog together. A writer waits until they are done.
//!
//! ```sh
//! cargo run -p redlock-examples --bin shared_lock
//! ```

use std::time::Duration;

use redlock::Locks;
use redlock_examples::Nodes;

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let nodes = Nodes::find(3)?;
    // Readers and writer could as well be on several machines.
    let locks = Locks::builder().nodes(nodes.urls()).build().await?;

    let read = locks.lock("catalog").shared();
    let (first, second, third) = tokio::try_join!(read.acquire(), read.acquire(), read.acquire())?;
    if let Some(holding) = locks.look("catalog").await?.holder() {
        println!("the catalog is {holding}");
    }

    // The writer takes the ordinary lock. While it waits, new readers queue behind it.
    let writer = tokio::spawn(locks.lock("catalog").run(|_| async { println!("the writer is alone") }));
    for (number, guard) in (1..).zip([first, second, third]) {
        tokio::time::sleep(Duration::from_millis(20)).await;
        println!("reader {number} is done");
        guard.finish().await;
    }
    writer.await??;

    locks.shutdown(Duration::from_secs(1)).await;
    Ok(())
}
