//! The handshake of a new client, which leaves out its second round trip if nothing is unusual.

use std::sync::Arc;
use std::time::Duration;

use super::server::*;
use crate::backend::redis::codec::keys;
use crate::backend::redis::codec::scripts::hash_of;
use crate::backend::redis::session::preflight;
use crate::backend::redis::start;
use crate::backend::redis::{RedisConfig, RedisNode};
use crate::id::FencingToken;
use crate::node::Node;

/// The configuration that a builder would pass.
fn config(server: &FakeRedis) -> RedisConfig {
    let mut config = server.config();
    config.fast_round_trip = Some(SECOND);
    config
}

/// The first round trip reads the process id twice, and each further one reads it once.
fn round_trips(server: &FakeRedis) -> usize {
    server.received("server").len() - 1
}

fn first_ceiling(node: &RedisNode) -> Option<u64> {
    node.session().unwrap().first_probe.as_ref()?.1.ceiling
}

#[tokio::test]
async fn counter_bound_covers_the_time_the_floor_and_the_highest_counter() {
    const HIGH: u64 = START_MICROS + 5_000_000;
    for (floor, top, bound) in [
        (5, None, START_MICROS + 1_000_000),
        (HIGH, Some(HIGH - 1), HIGH),
        (5, Some(HIGH), HIGH),
        (5, Some(u64::MAX), FencingToken::MAX),
    ] {
        let server = FakeRedis::start().await;
        let top = top.map(|top| top.to_string()).unwrap_or_default();
        server.set(&[(keys::MARKER, &marker(&format!("{floor} a"))), (keys::TOP, &top)]);
        let node = connect(config(&server)).await;

        assert_eq!((round_trips(&server), first_ceiling(&node)), (1, Some(bound)), "{floor} {top}");
    }
}

#[tokio::test]
async fn anything_unusual_takes_the_second_round_trip() {
    for fact in [
        (keys::MARKER, ""),
        (keys::MARKER, &marker("- a")),
        (keys::TOP, "1.7e+15"),
        ("run_id", "a2"),
        ("master_replid", "b2"),
    ] {
        let server = FakeRedis::marked().await;
        server.set(&[fact]);
        connect(config(&server)).await;

        assert_eq!(round_trips(&server), 2, "{fact:?}");
    }
}

#[tokio::test]
async fn redis_6_needs_a_marker_for_its_receipt_to_count() {
    for (version, is_guarded, expected) in [("7.0.0", false, 1), ("6.2.0", true, 1), ("6.2.0", false, 2)] {
        let server = FakeRedis::marked().await;
        server.set(&[("redis_version", version)]);
        connect(config(&server).restart_guard(is_guarded)).await;

        assert_eq!(round_trips(&server), expected, "{version} {is_guarded}");
    }
}

#[tokio::test]
async fn one_slow_reply_does_not_make_a_server_slow() {
    let server = FakeRedis::marked().await;
    server.reply(&format!("EVALSHA {}", hash_of(preflight::SCRIPT)), &array(&[""]));
    server.state().is_stalled = true;
    let env = ManualEnv::new();
    let node = start_node(config(&server), env.clone());

    eventually(|| server.state().has_request).await;
    env.advance(2 * SECOND);
    server.state().is_stalled = false;
    node.state.connectivity.first().await.unwrap();

    let measured = node.examine().await.unwrap().round_trips;
    assert!(matches!(measured[..], [only] if only < SECOND), "{measured:?}");
}

#[tokio::test]
async fn signature_precedes_the_first_acquire() {
    let server = FakeRedis::marked().await;
    let node = connect(config(&server).trust_aof(true)).await;
    assert_eq!(round_trips(&server), 1);

    acquire(&node).await.unwrap();
    assert_eq!(server.received(keys::SIGNATURE_COMPANION).len(), 1);
}

#[tokio::test]
async fn signature_waits_for_the_next_request() {
    let server = FakeRedis::marked().await;
    let node = connect(config(&server).trust_aof(true)).await;
    tokio::time::sleep(Duration::from_millis(20)).await;
    assert!(server.received(keys::SIGNATURE_COMPANION).is_empty());

    // This is the ping of an idle connection.
    node.session().unwrap().connection.command("TIME", Vec::new()).await.unwrap();
    assert_eq!(server.received(keys::SIGNATURE_COMPANION).len(), 1);
}

/// A longer command would make a server that has refused the login close the connection.
#[tokio::test]
async fn no_command_has_more_than_ten_words() {
    let server = FakeRedis::marked().await;
    connect(config(&server).trust_aof(true)).await;

    assert_eq!(server.state().commands.iter().map(Vec::len).max(), Some(10));
}

#[tokio::test]
async fn first_probe_starts_the_handshake_of_a_builders_node() {
    let server = FakeRedis::marked().await;
    let node = start::plain(config(&server), ManualEnv::new(), Default::default()).unwrap();
    assert!(node.task.get().is_none());

    assert!(Arc::clone(&node).probe().await.unwrap().ceiling.is_some());
}
