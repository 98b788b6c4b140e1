//! The rule of `docs/stores.md` for distant nodes, on paused time.

use std::time::Duration;

use anyhow::Result;
use redlock::backend::memory::MemoryNode;
use redlock::testing::faulty::{Fault, FaultyNode};
use redlock::{Locks, LocksBuilder};
use tokio::time::sleep;

/// The manual advises a TTL of at least this many round trips.
const ROUND_TRIPS_PER_TTL: u32 = 60;

/// The shortest TTL that the manual allows.
fn with_shortest_ttl(round_trip: Duration) -> LocksBuilder {
    Locks::builder().ttl(round_trip * ROUND_TRIPS_PER_TTL)
}

/// Whether a free lock is acquired, and is still held after three TTLs.
async fn keeps_a_lock(builder: LocksBuilder, round_trip: Duration) -> Result<bool> {
    let env = redlock::testing::tokio_env();
    let node = FaultyNode::new(MemoryNode::new("memory", env.clone()), env.clone());
    let locks = builder.node(node.clone()).env(env).build().await?;
    node.set(Fault::delay(round_trip / 2, round_trip / 2));

    let Ok(Some(guard)) = locks.lock("report").try_acquire().await else { return Ok(false) };
    sleep(3 * locks.ttl()).await;
    Ok(guard.is_valid())
}

#[tokio::test(start_paused = true)]
async fn shortest_ttl_leaves_room_for_a_doubled_round_trip() -> Result<()> {
    for millis in [20, 70, 100, 160] {
        let round_trip = Duration::from_millis(millis);
        assert!(keeps_a_lock(with_shortest_ttl(round_trip), 2 * round_trip).await?, "{round_trip:?}");
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn longer_round_trips_need_a_node_timeout_too() -> Result<()> {
    let round_trip = Duration::from_millis(400);
    let builder = with_shortest_ttl(round_trip);

    assert!(!keeps_a_lock(builder.clone(), 2 * round_trip).await?);
    assert!(keeps_a_lock(builder.node_timeout(3 * round_trip), 2 * round_trip).await?);
    Ok(())
}
