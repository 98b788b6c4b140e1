//! The services of `redlock::manual::hosting`, imitated on a real Redis by their documented restrictions.

mod imitation;
mod lua;
mod redis_6_0;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures::executor::block_on;
use futures::future::{join, try_join_all};
use redlock::config::Config;
use redlock::node::{Node, QueuePlace, RefusalReason, Ticket};
use redlock::preflight::Severity;
use redlock::testing::servers::{RedisCluster, RedisSentinels, RedisServer};
use redlock::{Locks, LocksBuilder};
use redlock_testkit::asking::{acquire, acquisition, is_granted, look, name, refusal};
use redlock_testkit::support::{LIMIT, eventually, patient, steady_cluster, steady_sentinels, with_timeouts};

use Expected::{Refused, Works};
pub(crate) use imitation::hide_scripts;
use imitation::{REDIS, REDIS_6_0, Service, connect};

const ELASTICACHE: Service = Service { unknown_commands: &["CONFIG"], policy: "volatile-lru", ..REDIS };
const CLUSTER: Service = Service { is_cluster: true, policy: "noeviction", ..ELASTICACHE };
const MEMORYSTORE: Service = Service { unknown_commands: &["CONFIG", "CLIENT", "ACL"], ..ELASTICACHE };
const REDIS_CLOUD: Service = Service {
    info: &[("redis_version", "6.2.6"), ("master_replid", ""), ("maxmemory", ""), ("maxmemory_policy", "")],
    forbidden_in_scripts: "INFO",
    ..ELASTICACHE
};
const AZURE_MANAGED: Service =
    Service { info: &[("master_replid", ""), ("maxmemory", "")], is_sharded: true, ..REDIS_CLOUD };
const AZURE_CACHE: Service = Service {
    info: &[("redis_version", "6.0.14"), ("master_replid", ""), ("master_replid2", ""), ("aof_enabled", "")],
    unknown_commands: &["CONFIG", "ACL"],
    is_6_0: true,
    ..ELASTICACHE
};
const UPSTASH: Service = Service { info: &[("run_id", "")], set_repl: "nil", ..REDIS };
const DRAGONFLY: Service = Service { has_numeric_time: true, ..UPSTASH };

const NO_GUARD: &str = "restartGuard = false";
const AS_CLUSTER: &str = "cluster = true\nrestartGuard = false";

/// The result, with a text that the report or the error must contain.
enum Expected {
    Works(&'static str),
    Refused(&'static str),
}

macro_rules! cases {
    ($($name:ident: $service:expr, $settings:expr => $expected:expr;)+) => {$(
        #[test]
        fn $name() {
            let imitation = $service.start();
            check(configured(&imitation.address, $settings), &$expected);
        }
    )+};
}

cases! {
    elasticache_is_refused_as_delivered: ELASTICACHE, "" => Refused("allowEviction = true");
    elasticache_works_with_noeviction:
        Service { policy: "noeviction", ..ELASTICACHE }, "" => Works("evicts nothing");
    elasticache_works_with_eviction_allowed: ELASTICACHE, "allowEviction = true" => Works("second holder");
    cluster_mode_needs_its_key: CLUSTER, NO_GUARD => Refused("cluster = true");
    cluster_mode_needs_its_key_with_the_guard: CLUSTER, "" => Refused("cluster = true");
    cluster_mode_works_by_one_endpoint: CLUSTER, AS_CLUSTER => Works("no restart guard");
    memorydb_works: Service { info: UPSTASH.info, ..CLUSTER }, AS_CLUSTER => Works("no run_id");
    elasticache_serverless_is_refused:
        Service { forbidden_in_scripts: "TIME", ..CLUSTER }, AS_CLUSTER => Refused("need TIME");
    redis_5_is_refused: Service { info: &[("redis_version", "5.0.14")], ..REDIS }, "" => Refused("6.0 or later");
    redis_6_0_works: REDIS_6_0, "" => Works("6.0.16");
    azure_cache_is_refused_as_delivered: AZURE_CACHE, NO_GUARD => Refused("volatile-lru");
    azure_cache_is_refused_with_the_guard: AZURE_CACHE, "" => Refused("restartGuard = false");
    azure_cache_works_with_noeviction:
        Service { policy: "noeviction", ..AZURE_CACHE }, NO_GUARD => Works("no master_replid");
    azure_managed_is_refused_as_delivered: AZURE_MANAGED, NO_GUARD => Refused("volatile-lru");
    azure_managed_works_with_eviction_allowed:
        AZURE_MANAGED, "restartGuard = false\nallowEviction = true" => Works("second holder");
    redis_cloud_works_without_the_guard: REDIS_CLOUD, NO_GUARD => Works("does not report its eviction policy");
    redis_cloud_is_refused_with_the_guard: REDIS_CLOUD, "" => Refused("no master_replid");
    memorystore_works_with_eviction_allowed:
        MEMORYSTORE, "allowEviction = true" => Works("second holder");
    upstash_works_without_the_guard: UPSTASH, NO_GUARD => Works("no run_id");
    upstash_is_refused_with_the_guard: UPSTASH, "" => Refused("restartGuard = false");
    dragonfly_works_without_the_guard: DRAGONFLY, NO_GUARD => Works("no run_id");
    keydb_active_replica_is_refused:
        Service { info: &[("role", "active-replica")], ..REDIS }, "" => Refused("KeyDB");
    kvrocks_is_refused:
        Service { info: &[("kvrocks_version", "2.14.0"), ("redis_version", "4.0.0")], ..REDIS }, ""
        => Refused("Kvrocks");
    garnet_is_refused: Service { info: &[("garnet_version", "1.0.80")], ..REDIS }, "" => Refused("Garnet");
    envoy_is_refused: Service { unknown_commands: &["INFO", "SCRIPT"], ..REDIS }, "" => Refused("INFO");
    a_sharding_proxy_is_refused_with_the_guard:
        Service { is_sharded: true, ..REDIS }, "" => Refused("restartGuard = false");
    a_server_without_cmsgpack_is_refused:
        Service { forbidden_in_scripts: "cmsgpack", ..REDIS }, "" => Refused("cmsgpack");
    a_server_without_evalsha_is_refused:
        Service { unknown_commands: &["EVALSHA"], ..REDIS }, "" => Refused("EVALSHA");
}

#[test]
fn cluster_mode_is_refused_on_a_single_server() {
    let server = RedisServer::start().unwrap();
    check(configured(&server.address(), AS_CLUSTER), &Refused("not a member"));
}

#[test]
fn a_sentinel_is_refused_as_a_node() {
    let sentinels = steady_sentinels(RedisSentinels::start().unwrap());
    check(configured(&sentinels.sentinel_addresses()[0], ""), &Refused("masterName"));
}

/// A proxy that reports ids is known to be sharded only after it has refused a request.
#[test]
fn permit_ignores_the_queue_only_behind_a_sharding_proxy() {
    let with_ids = Service { is_sharded: true, ..REDIS };
    for (service, refusals, waiters) in
        [(UPSTASH, 0, 1), (Service { is_sharded: true, ..UPSTASH }, 0, 0), (with_ids, 1, 0)]
    {
        let imitation = service.start();
        let node = connect(imitation.config().restart_guard(false));
        let [permit, queue] = [0, 1].map(|slot| name("s").with_slot(slot).unwrap());
        let ask = |owner| {
            let mut request = acquisition("s", owner, 60_000);
            request.name = permit.clone();
            request.place = Some(QueuePlace::new(queue.clone(), Ticket::new(owner.into(), 0)));
            block_on(Arc::clone(&node).acquire(request))
        };

        for _ in 0..refusals {
            assert!(ask(1).unwrap_err().kind.is_transient());
        }
        assert!(is_granted(&ask(1)));
        eventually("the waiter is refused, and queues if it can", || {
            refusal(ask(2), RefusalReason::Held);
            block_on(Arc::clone(&node).inspect(queue.clone())).unwrap().waiters == waiters
        });
    }
}

#[test]
fn waiters_queue_without_set_repl() {
    for set_repl in ["nil", "function() error('not supported') end"] {
        let imitation = Service { set_repl, ..REDIS }.start();
        let node = connect(imitation.config().restart_guard(false));
        let place = QueuePlace::new(name("a"), Ticket::new(1, 0));
        assert!(is_granted(&acquire(&node, "a", 1, 600_000)));
        eventually("the waiter queues", || {
            let mut request = acquisition("a", 2, 60_000);
            request.place = Some(place.clone());
            refusal(block_on(Arc::clone(&node).acquire(request)), RefusalReason::Held);
            look(&node, "a").waiters == 1
        });
        block_on(Arc::clone(&node).leave_queue(place)).unwrap();
        assert_eq!(look(&node, "a").waiters, 0);
    }
}

#[test]
fn servers_without_ids_form_no_quorum() {
    let servers = [UPSTASH, UPSTASH, REDIS].map(Service::start);
    let urls = servers.iter().map(|server| format!("redis://{}", server.address));
    check(patient().nodes(urls).restart_guard(false), &Refused("only node"));
}

#[test]
fn one_url_reaches_all_masters_of_a_cluster() {
    let cluster = steady_cluster(RedisCluster::start(3).unwrap());
    let builder = patient().nodes([cluster.master(0).admin_url()]).cluster(true);
    check(builder.restart_guard(false), &Works("no restart guard"));
}

#[test]
fn a_cluster_that_is_down_is_not_ready() {
    let cluster = RedisCluster::start(1).unwrap();
    let locks = block_on(configured(&cluster.addresses()[0], AS_CLUSTER).build()).unwrap();
    cluster.master(0).command(&["CLUSTER", "DELSLOTS", "0"]).unwrap();
    eventually("the report names the outage", || {
        let report = block_on(locks.preflight());
        !report.readiness().is_ready() && report.to_string().contains("CLUSTERDOWN")
    });
}

fn configured(address: &str, settings: &str) -> LocksBuilder {
    let text = format!("[lock.redis]\naddrs = ['{address}']\nprefix = 'redlock'\n{settings}");
    with_timeouts(Config::from_toml_str(&text, Path::new("etc.toml")).unwrap().into_builder().unwrap())
}

/// Checks that the report of `doctor` and a real client agree with the expectation.
fn check(builder: LocksBuilder, expected: &Expected) {
    let builder = builder.ttl(LIMIT);
    let report = block_on(async { builder.preflight(&builder.look().await?).await }).unwrap();
    let (Works(text) | Refused(text)) = *expected;
    assert!(report.findings().iter().any(|finding| finding.to_string().contains(text)), "{report}");
    assert_eq!(report.worst() == Severity::Error, matches!(expected, Refused(_)), "{report}");
    match expected {
        Works(_) => block_on(use_locks(builder)),
        Refused(_) => {
            let error = block_on(builder.build()).unwrap_err();
            assert!(error.to_string().contains(text), "{error}");
        }
    }
}

async fn use_locks(builder: LocksBuilder) {
    let locks = builder.clone().init().await.unwrap();
    let rival = builder.build().await.unwrap();
    let other = rival.lock("a");
    let guard = locks.lock("a").acquire().await.unwrap();
    assert!(other.try_acquire().await.unwrap().is_none());
    guard.extend().await.unwrap();
    assert_eq!(locks.list().await.unwrap().len(), 1);
    let token = guard.fencing_token();
    let (next, released) = join(other.acquire(), guard.release()).await;
    released.unwrap();
    assert!(next.unwrap().fencing_token() > token);

    // Concurrent requests are batched where the server allows it.
    let many: Vec<_> = (0..20).map(|number| locks.lock(format!("many:{number}"))).collect();
    let guards = try_join_all(many.iter().map(|lock| lock.try_acquire())).await.unwrap();
    assert!(guards.iter().all(Option::is_some));

    let readers =
        try_join_all([&locks, &rival].map(|locks| locks.lock("b").shared().acquire())).await.unwrap();
    assert!(locks.lock("b").try_acquire().await.unwrap().is_none());
    for reader in readers {
        reader.extend().await.unwrap();
        reader.release().await.unwrap();
    }
    wait_for_permit(&locks, &rival).await;
    let job = locks.lock("d").once_per(Duration::from_secs(3_600));
    job.acquire().await.unwrap().release().await.unwrap();
    assert!(job.try_acquire().await.unwrap().is_none());
    locks.election("e").campaign().await.unwrap().resign().await.unwrap();
}

/// Takes both permits of a semaphore, and lets `rival` wait for each of them.
async fn wait_for_permit(locks: &Locks, rival: &Locks) {
    let [own, other] = [locks, rival].map(|locks| locks.semaphore("c", 2));
    let permits = [own.acquire().await.unwrap(), own.acquire().await.unwrap()];
    let error = other.clone().wait_at_most(Duration::from_millis(200)).acquire().await.unwrap_err();
    assert!(!error.to_string().contains("CROSSSLOT"), "{error}");
    let mut taken = Vec::new();
    for permit in permits {
        let (next, released) = join(other.acquire(), permit.release()).await;
        released.unwrap();
        taken.push(next.unwrap());
    }
}
