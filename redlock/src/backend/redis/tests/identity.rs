//! Sentinels whose run ids disagree about the master.

use std::time::Duration;

use super::server::*;
use crate::backend::redis::RedisConfig;

/// A sentinel that has just read this run id at the master's address.
async fn sentinel_with(master: &FakeRedis, run_id: &str) -> FakeRedis {
    let sentinel = FakeRedis::sentinel_of(&master.address).await;
    let port = master.address.port.to_string();
    let fields = ["ip", &master.address.host, "port", &port, "runid", run_id, "info-refresh", "0"];
    sentinel.reply("SENTINEL master", &array(&fields));
    sentinel
}

async fn is_admitted(config: RedisConfig) -> bool {
    let node = start_node(config, ManualEnv::new());
    let first = tokio::time::timeout(TEST_TIMEOUT / 2, node.state.connectivity.first()).await;
    first.unwrap().is_ok()
}

#[tokio::test]
async fn slow_majority_is_heard_before_a_refusal() {
    let master = FakeRedis::start().await;
    let mut sentinels = Vec::new();
    for run_id in ["stale", "stale", "a1", "a1", "a1"] {
        sentinels.push(sentinel_with(&master, run_id).await);
    }

    // The first three replies are two to one against the master.
    sentinels[3..].iter().for_each(|slow| slow.state().is_stalled = true);
    let resume = async {
        eventually(|| sentinels[0].received("master").len() > 1).await;
        sentinels[3..].iter().for_each(|slow| slow.state().is_stalled = false);
    };
    assert!(tokio::join!(is_admitted(behind(&sentinels)), resume).0);
}

#[tokio::test]
async fn tie_does_not_wait_for_a_hung_sentinel() {
    let master = FakeRedis::start().await;
    let stale = sentinel_with(&master, "stale").await;
    let healthy = sentinel_with(&master, "a1").await;
    let hung = sentinel_with(&master, "a1").await;
    hung.state().is_stalled = true;

    let mut config = behind([&stale, &healthy, &hung]);
    config.server.access.node_timeout = Some(Duration::ZERO);
    assert!(is_admitted(config).await);
}

#[tokio::test]
async fn former_history_excuses_another_id_only_on_a_former_replica() {
    for (received, is_excused) in [("0", false), ("1", true), ("", true)] {
        let server = FakeRedis::start().await;
        server.set(&[("master_replid2", "b0"), ("total_net_repl_input_bytes", received)]);
        let sentinel = sentinel_with(&server, "other").await;

        assert_eq!(is_admitted(behind([&sentinel])).await, is_excused, "{received}");
    }
}
