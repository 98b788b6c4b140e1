//! The guide's test with failing servers.

use std::time::Duration;

use redlock::testing::servers::{RedisFleet, RedisServer};
use redlock::{AcquireError, Locks};

/// Stands for your code.
async fn settle(locks: &Locks, order: &str, wait: Duration) -> Result<(), AcquireError> {
    let _guard = locks.lock(order).wait_at_most(wait).acquire().await?;
    Ok(())
}

#[tokio::test]
async fn settles_while_a_majority_is_up() -> anyhow::Result<()> {
    let servers = RedisFleet::start_with(5, &RedisServer::options().persistent())?;
    let builder = Locks::builder().nodes(servers.urls()).trust_aof(true);
    let [timeout, wait] = [5, 20].map(Duration::from_secs); // For a busy CI machine.
    // `init()` is for tests only. A service calls `build()`.
    let locks = builder.node_timeout(timeout).connect_timeout(timeout).init().await?;

    servers.server(0).kill();
    servers.server(1).pause()?; // Accepts connections, but never replies.
    settle(&locks, "order/1", wait).await?;

    servers.server(2).kill(); // The majority is lost.
    let refused = settle(&locks, "order/2", Duration::ZERO).await;
    assert!(refused.is_err_and(|error| error.is_unavailable()));

    // `restart()` also replaces a server that is paused or running.
    for server in &servers {
        server.restart()?; // Without `trust_aof`, it would grant nothing for 30 s.
    }
    settle(&locks, "order/3", wait).await?;
    Ok(())
}
