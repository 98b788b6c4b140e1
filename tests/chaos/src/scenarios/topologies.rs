//! Sentinel and Cluster after a change of the master.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::executor::block_on;
use futures::future::{Either, select};
use redlock::backend::redis::{RedisClusterNode, RedisConfig, RedisNode};
use redlock::node::{AcquireRequest, ExtendRequest, Node, NodeError, NodeErrorKind, ReleaseRequest, Reply};
use redlock::testing::real_env;
use redlock::testing::servers::{RedisCluster, RedisSentinels, RedisServer, ServerError};
use redlock::{Instant, LockName, OwnerToken, Protections, Ttl};
use redlock_testkit::support::{LIMIT, patient, poll, steady_sentinels};

use super::{Finding, Result, Scenario, bad, bad_if, standalone};

pub(super) const SCENARIOS: &[Scenario] = &[
    standalone("stale-sentinel", stale_sentinel)
        .about(
            "a client asks one sentinel, which has missed a failover, \
             and locks at a master that nobody else uses",
        )
        .source("clients of Sentinel that take the first answer; Redis' guidelines for clients of Sentinel")
        .ttl(1_000)
        .kills(&["sentinel_majority"]),
    standalone("promoted-replica", promoted_replica)
        .about(
            "a holder renews at its old master after a replica was promoted, \
             so its key ends early on the new master",
        )
        .source("our own tests of SENTINEL FAILOVER")
        .ttl(60_000)
        .kills(&["planned_failover"]),
    standalone("isolated-master", isolated_master)
        .about("a holder renews at a master that is cut off, beyond the quarantine of its successor")
        .source("Redis' documentation of Sentinel: consistency under partitions")
        .ttl(4_000)
        .kills(&["no_successor"]),
    standalone("moved-slot", moved_slot)
        .about("a client releases at a Cluster's new master, while the old one may still execute the acquire")
        .source("our own review; clients of Cluster that repeat commands elsewhere")
        .ttl(60_000)
        .kills(&["settle_everywhere"])
        .needs_real_time(),
    standalone("two-clusters", two_clusters)
        .about("a client's seeds belong to two Clusters, and it locks in the one that replies first")
        .source("clients of Cluster that take the slots from any seed")
        .ttl(60_000)
        .kills(&["one_store"]),
];

/// The time within which a client without the safeguard shows the failure.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

fn stale_sentinel(protections: Protections) -> Result {
    let sentinels = RedisSentinels::start()?;
    let stale = RedisServer::start()?;
    let name = RedisSentinels::MASTER_NAME;

    // One sentinel names another master, and is the only one that replies at first.
    let misled = sentinels.sentinel(0);
    let port = stale.port().to_string();
    misled.command(&["SENTINEL", "REMOVE", name])?;
    misled.command(&["SENTINEL", "MONITOR", name, "127.0.0.1", &port, "2"])?;
    let others = [1, 2].map(|index| sentinels.sentinel(index));
    for sentinel in &others {
        sentinel.pause()?;
    }

    let env = real_env()?;
    let config = RedisConfig::sentinel(name, sentinels.sentinel_addresses())?.connect_timeout(LIMIT);
    let node: Arc<dyn Node> = RedisNode::start(config, Arc::clone(&env), protections)?;

    let timeout = env.sleep_until(Instant::now().saturating_add(PROBE_TIMEOUT));
    let early = match block_on(select(Arc::clone(&node).probe(), timeout)) {
        Either::Left((Ok(identity), _)) => identity.instance,
        _ => None,
    };

    for sentinel in &others {
        sentinel.resume()?;
    }

    let followed = match early {
        Some(followed) => followed,
        None => instance(&node)?,
    };
    if followed == run_id(sentinels.server(0))? {
        return Ok(Finding::Good);
    }

    if followed == run_id(&stale)? {
        return bad("a client locks at a master that one of three sentinels alone names");
    }

    Err("the client follows neither the master nor the stale server".into())
}

fn promoted_replica(protections: Protections) -> Result {
    const TTL: Duration = Duration::from_secs(60);

    let sentinels = steady_sentinels(RedisSentinels::start()?);
    let config = RedisConfig::sentinel(RedisSentinels::MASTER_NAME, sentinels.sentinel_addresses())?;
    let node: Arc<dyn Node> = RedisNode::start(config.connect_timeout(LIMIT), real_env()?, protections)?;
    instance(&node)?;

    let name = LockName::new("job")?;
    let owner = OwnerToken::from_bytes([1; OwnerToken::BYTES]);
    let ttl = Ttl::new(TTL)?;
    let deadline = Instant::now().saturating_add(TTL);
    block_on(Arc::clone(&node).acquire(AcquireRequest::new(name.clone(), owner, ttl, deadline)))?;

    // A replica without its first copy would not continue the master's history.
    let replica = sentinels.server(1);
    poll(LIMIT, || replica.lock_keys(), |keys| keys.as_ref().is_ok_and(|keys| !keys.is_empty()))?;
    replica.promote()?;

    let renewal = block_on(node.extend(ExtendRequest::new(name, owner, ttl, deadline)));
    bad_if(
        matches!(renewal, Ok(Reply::Granted(_))),
        "a renewal counts that the promoted replica does not have",
    )
}

fn isolated_master(protections: Protections) -> Result {
    const MAX_TTL: Duration = Duration::from_secs(4);

    let group = steady_sentinels(RedisSentinels::start()?);
    let config = RedisConfig::sentinel(RedisSentinels::MASTER_NAME, group.sentinel_addresses())?;
    let builder = patient().redis(config).ttl(MAX_TTL).max_ttl(MAX_TTL).protections(protections);
    let locks = block_on(builder.init())?;
    let guard = block_on(locks.lock("job").wait_at_most(LIMIT).acquire())?;

    // To the master and its holder, this looks like a partition. The other side could start a
    // successor's quarantine at once.
    for server in group.servers().skip(1).chain((0..3).map(|index| group.sentinel(index))) {
        server.pause()?;
    }
    let successor_grants_at = Instant::now().saturating_add(MAX_TTL);

    let outlasts = || guard.valid_until() > successor_grants_at;
    poll(LIMIT, || outlasts() || !guard.is_valid(), |&is_decided| is_decided);
    bad_if(outlasts(), "a lock is still valid when the master's successor may grant it")
}

/// Waits until a node is connected, and returns the run id of its server.
fn instance(node: &Arc<dyn Node>) -> Result<String, NodeError> {
    let identity = poll(LIMIT, || block_on(Arc::clone(node).probe()), Result::is_ok)?;
    Ok(identity.instance.unwrap_or_default())
}

fn run_id(server: &RedisServer) -> Result<String, ServerError> {
    let info = server.command(&["INFO", "server"])?;
    let lines = info.text().unwrap_or_default().lines();
    Ok(lines.filter_map(|line| line.strip_prefix("run_id:")).map(|id| id.trim().to_owned()).collect())
}

fn moved_slot(protections: Protections) -> Result {
    const TTL: Duration = Duration::from_secs(60);

    let cluster = RedisCluster::start(3)?;

    // The Cluster would refuse all requests once it has given up the paused master.
    for master in 0..3 {
        cluster.master(master).command(&["CONFIG", "SET", "cluster-node-timeout", "300000"])?;
    }

    let config = RedisConfig::cluster(cluster.addresses())?;
    let env = real_env()?;
    let node: Arc<dyn Node> =
        RedisClusterNode::start(config.connect_timeout(Duration::from_secs(3)), env, protections)?;
    block_on(Arc::clone(&node).probe())?;

    let name = name_on_first_master(&cluster)?;
    let slot = cluster.slot(&format!("redlock:{name}"))?;
    cluster.begin_migration(slot, 0, 1)?;

    let name = LockName::new(name)?;
    let owner = OwnerToken::from_bytes([1; OwnerToken::BYTES]);
    let ttl = Ttl::new(TTL)?;
    let deadline = Instant::now().saturating_add(TTL);

    // The acquire waits at the paused master, while the slot moves to another one.
    cluster.master(0).pause()?;
    let mut reply = Arc::clone(&node).acquire(AcquireRequest::new(name.clone(), owner, ttl, deadline));
    if (&mut reply).now_or_never().is_some() {
        return Err("a master that stands still has answered".into());
    }

    let new_master_id = cluster.master(1).command(&["CLUSTER", "MYID"])?;
    let new_master_id = new_master_id.text().unwrap_or_default();
    cluster.master(1).command(&["CLUSTER", "SETSLOT", &slot.to_string(), "NODE", new_master_id])?;

    let released = poll(
        LIMIT,
        || {
            let request = ReleaseRequest::new(name.clone(), owner, Some(deadline));
            block_on(Arc::clone(&node).release(request))
        },
        Result::is_ok,
    )?;
    bad_if(released.settled, "a request is taken for settled that a master may still run")
}

fn two_clusters(protections: Protections) -> Result {
    let one = RedisCluster::start(1)?;
    let other = RedisCluster::start(1)?;
    let config = RedisConfig::cluster([one.addresses(), other.addresses()].concat())?;
    let node = RedisClusterNode::start(config.connect_timeout(LIMIT), real_env()?, protections)?;

    match block_on(node.probe()) {
        Ok(_) => bad("a client uses one of two Clusters, and the next may use the other"),
        Err(error) if error.kind == NodeErrorKind::Foreign => Ok(Finding::Good),
        Err(error) => Err(error.into()),
    }
}

/// A lock name whose slot belongs to the first master.
fn name_on_first_master(cluster: &RedisCluster) -> Result<String> {
    for number in 0..64 {
        let name = format!("name-{number}");
        if cluster.home(&format!("redlock:{name}"))? == 0 {
            return Ok(name);
        }
    }

    Err("no name belongs to the first master".into())
}
