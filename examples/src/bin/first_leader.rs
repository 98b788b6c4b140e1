//! The complete leader of the manual. Start it twice, and stop the leader with SIGTERM.
//!
//! ```sh
//! REDLOCK_NODES=redis://127.0.0.1 cargo run -p redlock-examples --bin first_leader
//! ```

use std::time::Duration;

use redlock::{Locks, Term};
use tokio::signal::unix::{SignalKind, signal};

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let urls = std::env::var("REDLOCK_NODES")?;
    let locks = Locks::builder().nodes(urls.split(',')).build().await?;
    let mut terminate = signal(SignalKind::terminate())?;

    let election = locks.election("scheduler");
    let mut leader = std::pin::pin!(election.keep_running(lead));
    tokio::select! {
        result = &mut leader => return Ok(result?),
        _ = terminate.recv() => {}
    }

    // Keep polling the election, so that the leader can finish its step.
    let (result, _) = tokio::join!(leader, locks.shutdown(Duration::from_secs(10)));
    Ok(result?)
}

async fn lead(term: Term) -> anyhow::Result<()> {
    loop {
        let step = term.step(Duration::from_secs(4))?;
        println!("starting a job in epoch {}", term.epoch());
        tokio::time::sleep(Duration::from_secs(1)).await;
        println!("finished it");
        step.done();
    }
}
