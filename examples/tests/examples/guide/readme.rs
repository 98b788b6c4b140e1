//! The examples of the README. The first one needs no imports.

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

async fn bill(
    locks: &redlock::Locks,
    unpaid_orders: impl AsyncFn() -> anyhow::Result<Vec<u32>>,
    pay_and_record: impl AsyncFn(u32) -> anyhow::Result<()>,
    rebuild_index: impl AsyncFn() -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    use std::time::Duration;

    let billing = locks.lock("billing").run(|held| async move {
        for order in unpaid_orders().await? {
            let step = held.step(Duration::from_secs(4))?; // The worst case, including late effects.
            pay_and_record(order).await?;
            step.done();
        }

        let step = held.long_step(Duration::from_secs(300)).await?; // For work of any length.
        rebuild_index().await?;
        step.done();
        anyhow::Ok(())
    });
    billing.await??;
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn failed_step_keeps_the_lock_for_its_stated_time() -> anyhow::Result<()> {
    for (is_paid, is_rebuilt, seconds) in [(true, true, 0), (false, true, 4), (true, false, 300)] {
        let locks = redlock::Locks::builder().memory().env(redlock::testing::tokio_env()).build().await?;
        let outcome = |succeeds: bool| succeeds.then_some(()).ok_or(anyhow::anyhow!("timed out"));

        let result =
            bill(&locks, async || Ok(vec![7]), async |_| outcome(is_paid), async || outcome(is_rebuilt));
        assert_eq!(result.await.is_ok(), is_paid && is_rebuilt);

        let ended = tokio::time::Instant::now();
        drop(locks.lock("billing").acquire().await?);
        assert_eq!(ended.elapsed().as_secs(), seconds);
    }
    Ok(())
}
