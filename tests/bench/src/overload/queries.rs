//! Counts the held locks that a burst of queries costs when the quorum comes to depend on a weak
//! node.

use std::time::Duration;

use futures::future::{join_all, try_join_all};
use redlock::testing::servers::RedisServer;
use tokio::time::{sleep, timeout};

use super::bystander::{LEADER_TTL, NODE_TIMEOUT};
use crate::Result;
use crate::layout::{NODES, SyncedFleet};

/// The bytes a second of each link.
const BANDWIDTHS: [u32; NODES] = [400_000, 400_000, 40_000];
/// The locks that are held during the burst.
const HELD: usize = 20;
/// The queries that are left after this time are cancelled.
const LIMIT: Duration = Duration::from_secs(4);
/// The time from the start of the burst to the death of a fast node.
const DEATH: Duration = Duration::from_millis(200);

/// Runs the burst, and describes the losses.
pub(super) async fn describe(size: u32) -> Result<String> {
    let fleet = SyncedFleet::start(RedisServer::options(), &[2; NODES])?;
    let locks = fleet.builder().node_timeout(NODE_TIMEOUT).init().await?;
    // The links narrow only now, so that the weak node is connected too.
    for (proxy, bandwidth) in fleet.network.proxies().zip(BANDWIDTHS) {
        proxy.limit_bandwidth(bandwidth);
    }
    let held = (0..HELD).map(|index| locks.lock(format!("held:{index}")).ttl(LEADER_TTL).acquire());
    let held = try_join_all(held).await?;

    let queries = join_all((0..size).map(|index| locks.look(format!("burst:{index}"))));
    let death = async {
        sleep(DEATH).await;
        fleet.servers.server(0).kill();
    };
    let _ = tokio::join!(timeout(LIMIT, queries), death);
    sleep(LEADER_TTL).await;

    let lost = held.iter().filter(|guard| !guard.is_valid()).count();
    let [fast, _, weak] = BANDWIDTHS.map(|bytes| bytes / 1_000);
    Ok(format!(
        "**A burst of {size} queries** went to two nodes behind links of {fast} KB/s, and one behind {weak} KB/s. A fast node died meanwhile. \
         The client held {HELD} other locks with a TTL of {LEADER_TTL:?}, and lost {lost}."
    ))
}
