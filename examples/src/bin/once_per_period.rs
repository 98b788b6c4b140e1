//! Sends a daily report once, although three hosts try it. Only a run that succeeds counts, so the
//! next host takes over after a failure or a crash.
//!
//! ```sh
//! cargo run -p redlock-examples --bin once_per_period
//! ```

use std::time::Duration;

use redlock::{AcquireError, Locks};
use redlock_examples::Nodes;

/// Shorter than the shortest day, so that tomorrow's run is due even if today's starts late.
const PERIOD: Duration = Duration::from_secs(20 * 3600);

fn send_report(host: &str) -> anyhow::Result<()> {
    anyhow::ensure!(host != "web-1", "the mail server is down");
    println!("{host} has sent the report");
    Ok(())
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let nodes = Nodes::find(3)?;
    for host in ["web-1", "web-2", "web-3"] {
        let locks = Locks::builder().nodes(nodes.urls()).build().await?;
        let report = locks.lock("daily-report").once_per(PERIOD).retry_failed().description(host);

        match report.acquire().await {
            Ok(guard) => {
                match send_report(host) {
                    Ok(()) => guard.mark_succeeded().await?,
                    Err(error) => println!("{host} has failed: {error}"),
                }
                guard.finish().await;
            }
            Err(AcquireError::NotDue(period)) => println!("{host} skips the report: {period}"),
            Err(error) => return Err(error.into()),
        }

        locks.shutdown(Duration::from_secs(1)).await;
    }
    Ok(())
}
