//! The first example of the README, which needs no imports.

/// `nodes` is a list such as "redis://10.0.0.1,redis://10.0.0.2,redis://10.0.0.3".
async fn rebuild_under_lock(nodes: &str) -> Result<(), Box<dyn std::error::Error>> {
    let locks = redlock::Locks::builder().nodes(nodes.split(',')).build().await?; // Once for each program.

    // Waits for a majority, and renews the lock. The work is cancelled if the lock is lost.
    let lock = locks.lock("cache").wait_at_most(std::time::Duration::from_secs(60));
    lock.run(|_held| async { println!("rebuilding the cache") }).await?;
    Ok(())
}

#[tokio::test]
async fn first_example_needs_a_majority() -> anyhow::Result<()> {
    let servers = redlock::testing::servers::RedisFleet::start(3)?;
    drop(crate::client(&servers.urls()).init().await?);
    let nodes = servers.urls().join(",");

    servers.server(0).kill();
    rebuild_under_lock(&nodes).await.unwrap();
    servers.server(1).kill();
    assert!(rebuild_under_lock(&nodes).await.is_err());
    Ok(())
}
