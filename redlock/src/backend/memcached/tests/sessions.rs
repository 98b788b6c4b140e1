use std::time::Duration;

use super::fixture::*;
use crate::backend::memcached::{MemcachedConfig, link};
use crate::env::lock;

#[tokio::test]
async fn clock_of_each_new_process_is_read_on_a_second_connection() {
    let fixture = Fixture::connected(false).await;
    assert_eq!(fixture.server().connections, 2);

    fixture.server().pid += 1;
    fixture.reconnect().await;
    assert_eq!(fixture.server().connections, 4);
}

#[tokio::test]
async fn slow_first_reading_of_the_clock_is_refused() {
    let fixture = Fixture::start(|config| config).await;
    fixture.server().hook = Some(Box::new(|server, _| server.env.advance(SECOND)));

    let error = fixture.probe().await.unwrap_err();
    assert!(error.detail.contains("to report its time"));

    let finding = crate::node::Finding::unreachable(error);
    assert!(finding.advice().unwrap().contains("frozen or overloaded"), "{finding}");
}

#[tokio::test]
async fn time_that_memcached_cannot_store_is_refused() {
    for time in [1, MAX_END] {
        let fixture = Fixture::start(|config| config).await;
        fixture.server().lead_seconds = time.cast_signed() - START_SECONDS.cast_signed();

        assert_eq!(fixture.probe().await.unwrap_err().kind, NodeErrorKind::Unsupported);
    }
}

#[tokio::test]
async fn votes_probes_and_connections_follow_a_fast_clock() {
    let fixture = Fixture::admitted().await;

    fixture.server().lead_seconds = 1;
    fixture.grant(Vote::Acquire).await;
    assert_eq!(fixture.node.clock().unwrap().least, 1_000_000);

    fixture.server().lead_seconds = 2;
    fixture.probe().await.unwrap();
    assert_eq!(fixture.node.clock().unwrap().least, 2_000_000);

    fixture.server().lead_seconds = 3;
    fixture.reconnect().await;
    assert_eq!(fixture.node.clock().unwrap().least, 3_000_000);
}

#[tokio::test]
async fn grant_of_one_of_several_servers_names_no_incarnation() {
    let other = Fixture::connected(false).await;
    assert!(other.grant(Vote::Acquire).await.incarnation.is_some());

    let sharded = Fixture::start(|mut config| {
        config.server.endpoints.push(other.shard().server.clone());
        config
    })
    .await;
    sharded.probe().await.unwrap();
    assert_eq!(sharded.grant(Vote::Acquire).await.incarnation, None);
}

fn by_name(mut config: MemcachedConfig) -> MemcachedConfig {
    config.server.endpoints[0].host = "cache.test".to_owned();
    config.server.access.resolve_interval = Duration::from_millis(1);
    config
}

/// Containers that start together can have equal process ids and start times.
#[tokio::test]
async fn name_is_followed_to_another_process_or_server_id() {
    for is_guarded in [false, true] {
        let other = Fixture::connected(false).await;
        other.server().pid = u64::from(!is_guarded);
        other.server().set("#redlock:id", "0123456789abcdef", MAX_END);

        let fixture = Fixture::start(|config| by_name(config).restart_guard(is_guarded)).await;
        assert_eq!(fixture.probe().await.unwrap().instance.is_some(), is_guarded);

        *lock(&fixture.env.lookups) = vec![vec![socket_address(&other.shard().server)]];
        eventually(|| fixture.shard().session().is_ok_and(|session| session.number > 1)).await;
    }
}

#[tokio::test]
async fn address_that_alternates_between_processes_is_refused() {
    let fixture = Fixture::start(|config| config).await;
    fixture.server().hook = Some(Box::new(|server, _| server.pid = server.connections as u64 % 2));

    assert_eq!(fixture.probe().await.unwrap_err().kind, NodeErrorKind::Foreign);
}

#[tokio::test]
async fn ping_follows_a_fast_clock_and_fails_for_one_that_has_fallen_behind() {
    let fixture = Fixture::connected(false).await;
    let session = fixture.shard().session().unwrap();

    fixture.server().lead_seconds = 5;
    link::ping(&fixture.shard(), &session.connection).await.unwrap();
    assert_eq!(fixture.node.clock().unwrap().least, 5_000_000);

    fixture.server().lead_seconds = 0;
    assert!(link::ping(&fixture.shard(), &session.connection).await.is_err());
}
