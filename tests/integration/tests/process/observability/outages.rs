//! A dead server gives one warning, and one line when it returns.

use std::sync::{Arc, Barrier};

use futures::FutureExt as _;
use futures::executor::block_on;
use futures::future::join_all;
use redlock::LocksBuilder;
use redlock::backend::redis::RedisConfig;
use redlock::testing::servers::{
    MemcachedServer, RedisCluster, RedisSentinels, RedisServer, ZooKeeperEnsemble,
};
use redlock_testkit::asking::name;
use redlock_testkit::isolated;
use redlock_testkit::support::{LIMIT, eventually, patient, steady_cluster, steady_sentinels};
use tracing::Level;
use tracing_subscriber::filter::Targets;

use crate::text_log::{self, lines_with};

const NAME: &str = "report";

/// Kills and restarts a server, while a client watches and inspects a lock.
fn assert_outage_is_logged_once(builder: LocksBuilder, kill: impl Fn(), restart: impl Fn()) {
    text_log::start(Level::DEBUG);
    let locks = block_on(builder.restart_guard(false).build()).unwrap();
    let inspect = || drop(block_on(locks.look(NAME)));

    let guard = block_on(locks.lock(NAME).wait_at_most(LIMIT).acquire()).unwrap();
    let _watch = block_on(Arc::clone(&locks.nodes()[0]).watch(name(NAME)));
    block_on(guard.release()).unwrap();
    text_log::clear();

    kill();
    eventually("the failure has repeated", || {
        inspect();
        lines_with("verdict=\"unknown\"").len() >= 3 && !lines_with("node is down").is_empty()
    });

    restart();
    eventually("the node is up again", || {
        inspect();
        !lines_with("node is up again").is_empty()
    });

    let log = lines_with("").join("\n");
    assert_eq!(lines_with("WARN redlock").len(), 1, "{log}");
    assert_eq!(lines_with("INFO redlock").len(), 1, "{log}");
    assert!(lines_with("ERROR ").is_empty(), "{log}");
    assert_eq!(warnings_with_advised_filter().len(), 1, "{log}");
}

/// The warnings that pass the manual's filter for the logs of dependencies.
fn warnings_with_advised_filter() -> Vec<String> {
    let page = include_str!("../../../../../docs/runbook.md");
    let advised = page.split('`').find(|code| code.starts_with("info,fred=")).unwrap();
    let filter: Targets = advised.parse().unwrap();

    // Spans may precede the target, so each word is tried as the target.
    let mut warnings = lines_with("WARN ");
    warnings.retain(|line| line.split(' ').all(|word| filter.would_enable(word, &Level::WARN)));
    warnings
}

#[test]
fn dead_redis_is_logged_once() {
    isolated(|| {
        let server = RedisServer::start().unwrap();
        let builder = patient().nodes([server.url()]);
        assert_outage_is_logged_once(builder, || server.kill(), || server.restart().unwrap());
    });
}

#[test]
fn queued_watches_add_no_warnings() {
    isolated(|| {
        text_log::start(Level::INFO);
        let server = RedisServer::start().unwrap();
        let locks = block_on(patient().nodes([server.url()]).restart_guard(false).build()).unwrap();
        let watch = || Arc::clone(&locks.nodes()[0]).watch(name(NAME));
        // Only the watch of a held name waits for the connection for wake-ups.
        server.command(&["SET", &format!("redlock:{NAME}"), "theirs"]).unwrap();
        let _first = block_on(watch()).unwrap();

        // The I/O thread stands still, so that the requests pile up in fred's queue.
        let barrier = Arc::new(Barrier::new(2));
        let in_task = Arc::clone(&barrier);
        locks.env().spawn(Box::pin(async move {
            in_task.wait();
            in_task.wait();
        }));
        barrier.wait();

        server.kill();
        let mut watches: Vec<_> = (0..500).map(|_| watch()).collect();
        watches.retain_mut(|watch| watch.now_or_never().is_none());
        barrier.wait();

        assert!(block_on(join_all(watches)).iter().all(Result::is_err));
        let warnings = lines_with("WARN fred");
        assert!(warnings.len() <= 1, "{warnings:?}");
    });
}

#[test]
fn dead_master_of_sentinels_is_logged_once() {
    isolated(|| {
        let group = steady_sentinels(RedisSentinels::start().unwrap());
        let config = RedisConfig::sentinel(RedisSentinels::MASTER_NAME, group.sentinel_addresses()).unwrap();
        let master = group.master().unwrap();

        // A replica that reconnects later than the client would get its own warning.
        group.servers().skip(1).for_each(RedisServer::kill);

        assert_outage_is_logged_once(patient().redis(config), || master.kill(), || master.restart().unwrap());
    });
}

#[test]
fn dead_master_of_a_cluster_is_logged_once() {
    isolated(|| {
        let cluster = steady_cluster(RedisCluster::start(3).unwrap());
        let config = RedisConfig::cluster(cluster.addresses()).unwrap();
        let master = cluster.master(cluster.home(&format!("redlock:{NAME}")).unwrap());
        assert_outage_is_logged_once(patient().redis(config), || master.kill(), || master.restart().unwrap());
    });
}

#[test]
fn dead_memcached_is_logged_once() {
    isolated(|| {
        let server = MemcachedServer::start().unwrap();
        let builder = patient().nodes([server.url()]);
        assert_outage_is_logged_once(builder, || server.kill(), || server.restart().unwrap());
    });
}

#[test]
fn dead_etcd_is_logged_once() {
    isolated(|| {
        let ensemble = redlock::testing::servers::EtcdEnsemble::start(1).unwrap();
        let member = ensemble.member(0);
        let builder = patient().nodes([ensemble.url()]);
        assert_outage_is_logged_once(builder, || member.kill(), || member.restart().unwrap());
    });
}

#[test]
fn dead_zookeeper_is_logged_once() {
    isolated(|| {
        let ensemble = ZooKeeperEnsemble::start(1).unwrap();
        let member = ensemble.member(0);
        let builder = patient().nodes([ensemble.url()]);
        assert_outage_is_logged_once(builder, || member.kill(), || member.restart().unwrap());
    });
}

#[test]
fn stray_etcd_address_is_logged_once() {
    use redlock_testkit::network::{Network, Protocol};

    isolated(|| {
        let [stray, cluster] = [(); 2].map(|()| redlock::testing::servers::EtcdEnsemble::start(1).unwrap());
        let servers = [&stray, &cluster, &cluster].map(|server| server.member(0).address());
        let network = Network::start_for(Protocol::Bytes, &servers, 1).unwrap();
        let addresses = network.reached_at(0);

        text_log::start(Level::WARN);
        let locks = block_on(patient().nodes([format!("etcd://{}", addresses.join(","))]).build()).unwrap();
        let warnings = || lines_with("an address leads to another store");
        eventually("the stray is logged", || !warnings().is_empty());
        block_on(locks.preflight());

        assert_eq!(warnings().len(), 1);
        assert!(warnings()[0].contains(&format!("{} is left out", addresses[0])), "{:?}", warnings());
    });
}
