//! The complete leader of the manual. Start it twice, and stop the leader with SIGTERM.
//!
//! ```sh
//! REDLOCK_NODES=redis://127.0.0.1 cargo run -p redlock-examples --bin first_leader
//! ```

use std::time::Duration;

use redlock::{Locks, Term};

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let urls = std::env::var("REDLOCK_NODES")?;
    let locks = Locks::builder().nodes(urls.split(',')).build().await?;

    let election = locks.election("scheduler");
    until_sigterm(&locks, async { Ok(election.keep_running(lead).await?) }).await
}

async fn until_sigterm(locks: &Locks, work: impl Future<Output = anyhow::Result<()>>) -> anyhow::Result<()> {
    let mut terminate = tokio::signal::unix::signal(tokio::signal::unix::SignalKind::terminate())?;
    let timeout = Duration::from_secs(20);

    let mut work = std::pin::pin!(work);
    tokio::select! {
        result = &mut work => {
            locks.shutdown(timeout).await;
            result
        }
        // Keep polling the work, so that it can finish its step.
        _ = terminate.recv() => tokio::join!(work, locks.shutdown(timeout)).0,
    }
}

async fn lead(term: Term) -> anyhow::Result<()> {
    loop {
        let step = term.long_step(Duration::from_secs(4)).await?;
        println!("starting a job in epoch {}", term.epoch());
        tokio::time::sleep(Duration::from_secs(1)).await;
        println!("finished it");
        step.done();
    }
}
