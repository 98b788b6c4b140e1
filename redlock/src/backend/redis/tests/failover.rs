use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;

use super::server::*;
use crate::backend::redis::codec::scripts::code;
use crate::backend::redis::{RedisConfig, RedisNode};
use crate::env::lock;
use crate::node::{Effect, Node, NodeErrorKind, Reply};

/// A master whose replica has not acknowledged its latest write.
struct Group {
    master: FakeRedis,
    replica: FakeRedis,
    sentinel: FakeRedis,
    node: Arc<RedisNode>,
}

impl Group {
    async fn start() -> Self {
        let master = FakeRedis::start().await;
        let replica = FakeRedis::start().await;
        let sentinel = FakeRedis::sentinel_of(&master.address).await;
        sentinel.name_replica(&replica.address, "slave");

        let node = connect(behind([&sentinel])).await;
        let group = Self { master, replica, sentinel, node };
        group.acknowledge(99);
        group
    }

    fn acknowledge(&self, offset: u64) {
        let line = format!("ip=127.0.0.1,port={},state=online,offset={offset}", self.replica.address.port);
        self.master.set(&[("slave0", &line)]);
    }

    async fn assert_renewal_waits(&self) {
        let mut renewal = extend(&self.node);
        assert!(renewal.as_mut().now_or_never().is_none());

        self.master.state().commands.clear();
        eventually(|| !self.master.received("WAIT").is_empty()).await;
        self.master.state().commands.clear();
        eventually(|| self.master.received("INFO").len() > 2).await;
        assert!(renewal.as_mut().now_or_never().is_none());

        self.acknowledge(100);
        in_time(renewal).await.unwrap();
    }
}

#[tokio::test]
async fn renewal_waits_for_the_replica() {
    let group = Group::start().await;
    assert!(group.node.abilities().awaits_replicas);
    in_time(acquire(&group.node)).await.unwrap();

    group.assert_renewal_waits().await;
}

#[tokio::test]
async fn renewal_still_waits_after_a_transient_failure_of_wait() {
    let group = Group::start().await;
    group.master.reply("WAIT 65", "-LOADING Redis is loading the dataset in memory\r\n");

    group.assert_renewal_waits().await;
}

#[tokio::test]
async fn grants_of_an_isolated_master_do_not_count() {
    let group = Group::start().await;
    group.acknowledge(100);

    group.master.set(&[("min_slaves_good_slaves", "0")]);
    for vote in [acquire(&group.node), extend(&group.node)] {
        let error = in_time(vote).await.unwrap_err();
        assert_eq!((error.kind, error.effect), (NodeErrorKind::ReadOnly, Effect::Unknown), "{error}");
    }

    group.master.set(&[("min_slaves_good_slaves", "1")]);
    in_time(acquire(&group.node)).await.unwrap();
    in_time(extend(&group.node)).await.unwrap();
}

#[tokio::test]
async fn refusals_of_an_isolated_master_report_the_outage() {
    let group = Group::start().await;
    group.master.set(&[("min_slaves_good_slaves", "0")]);
    in_time(acquire(&group.node)).await.unwrap_err();

    group.master.state().next_code = code::MISSING;
    assert_eq!(in_time(acquire(&group.node)).await.unwrap_err().kind, NodeErrorKind::ReadOnly);

    group.master.set(&[("min_slaves_good_slaves", "1")]);
    group.master.state().next_code = code::MISSING;
    assert!(matches!(in_time(acquire(&group.node)).await, Ok(Reply::Refused(_))));
}

#[tokio::test]
async fn no_grant_counts_without_a_listing() {
    let group = Group::start().await;
    group.master.set(&[("role", "slave")]);

    for send in [acquire, extend, raise] {
        assert_eq!(in_time(send(&group.node)).await.unwrap_err().effect, Effect::Unknown);
    }
}

#[tokio::test]
async fn no_grant_counts_after_a_promotion_that_only_the_replica_shows() {
    let group = Group::start().await;
    group.master.set(&[("slave0", "")]);
    group.replica.set(&[("master_replid2", "b1"), ("total_net_repl_input_bytes", "1")]);

    for send in [acquire, extend, raise] {
        assert!(in_time(send(&group.node)).await.unwrap_err().detail.contains("was promoted"));
    }
}

#[tokio::test]
async fn no_grant_counts_after_a_promotion_that_only_a_sentinel_shows() {
    let group = Group::start().await;
    group.master.set(&[("slave0", "")]);
    group.sentinel.name_replica(&group.replica.address, "slave,promoted");

    assert!(in_time(acquire(&group.node)).await.unwrap_err().detail.contains("reports a promotion"));
}

#[tokio::test]
async fn successor_is_followed_with_its_own_clock() {
    let group = Group::start().await;
    group.master.set(&[("slave0", "")]);
    group.replica.state().time -= 500;
    group.sentinel.name_master(&group.replica.address);
    in_time(acquire(&group.node)).await.unwrap_err();

    eventually(|| {
        group.node.session().is_ok_and(|session| session.config.endpoint() == group.replica.address)
    })
    .await;
    assert_eq!(group.node.node_clock().deadline(START), Some(START_MICROS - 500));
}

#[tokio::test]
async fn idle_client_lists_the_replicas_and_notices_a_dissenting_sentinel() {
    let master = FakeRedis::start().await;
    let named = FakeRedis::sentinel_of(&master.address).await;
    let dissenting = FakeRedis::sentinel_of(&master.address).await;

    // Sentinels that are given by host name are polled once per resolve interval, so a short
    // interval speeds up the test.
    let env = ManualEnv::new();
    lock(&env.lookups).push(vec![socket_address(&named.address)]);
    let mut config =
        RedisConfig::sentinel("main", ["sentinel.test", &dissenting.address.to_string()]).unwrap();
    config.server.access.resolve_interval = Duration::from_millis(1);

    let node = start_node(config, env);
    eventually(|| master.received("replication").len() > 10).await;
    let session = node.session().unwrap();

    let other = FakeRedis::start().await;
    other.set(&[("run_id", "a2")]);
    dissenting.name_master(&other.address);
    assert_eq!(in_time(session.connection.ended()).await.kind, NodeErrorKind::Foreign);
}
