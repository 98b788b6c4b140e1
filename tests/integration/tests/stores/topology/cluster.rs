//! A Cluster as one node: the routing of locks, and dead members.

use futures::FutureExt as _;
use redlock_testkit::on_every_redis;
use redlock_testkit::redis_kind::RedisKind;

use super::*;

on_every_redis!(concurrent_requests_are_granted);

#[test]
fn client_reaches_each_master() {
    let cluster = steady_cluster(RedisCluster::start(3).unwrap());

    names_route_by_slot_and_probes_list_all_masters(&cluster);
    a_user_with_the_documented_rights_can_lock(&cluster);
    each_master_has_one_connection_until_the_drop(&cluster);
}

fn names_route_by_slot_and_probes_list_all_masters(cluster: &RedisCluster) {
    let config = of_cluster(cluster);
    assert_eq!(connected(config).address(), format!("cluster:{}", cluster.addresses().join(",")));

    // Seeds may be down as long as one answers.
    let seeds = [nobody(), nobody(), cluster.master(2).address()];
    let node = connected(RedisConfig::cluster(seeds).unwrap());

    let mut expected = vec![Vec::new(); 3];
    for (home, name) in names(cluster).iter().enumerate() {
        assert!(is_granted(&acquire(&node, name, 1)));
        expected[home] = vec![format!("redlock:{name}")];
        assert_eq!(cluster.lock_keys().unwrap(), expected);
    }

    names(cluster).iter().for_each(|name| assert!(release(&node, name, 1).unwrap().was_held));

    let instance = block_on(Arc::clone(&node).probe()).unwrap().instance.unwrap();
    for master in cluster.masters() {
        assert!(instance.contains(&run_id(master)), "{instance}");
    }
    assert_eq!(probe(of_cluster(cluster)).unwrap().instance, Some(instance));
}

/// The names are in different slots, so no server can run them in one call.
fn concurrent_requests_are_granted(redis: RedisKind) {
    let cluster = RedisCluster::start_with(1, &redis.options()).unwrap();
    let node = connected(of_cluster(&cluster));
    let requests = (0..200).map(|number| {
        let mut reply = Arc::clone(&node).acquire(acquisition(format!("lock-{number}"), 1, 300_000));
        let early = (&mut reply).now_or_never();
        (reply, early)
    });
    let requests: Vec<_> = requests.collect();
    for (reply, early) in requests {
        let reply = early.unwrap_or_else(|| block_on(reply));
        assert!(is_granted(&reply), "{reply:?}");
    }
}

/// The members prefer host names as endpoints, but have none.
#[test]
fn members_without_a_name_are_found_at_their_ip_addresses() {
    let options = RedisServer::options().arg("--cluster-preferred-endpoint-type", "hostname");
    let cluster = steady_cluster(RedisCluster::start_with(3, &options).unwrap());
    let node = connected(RedisConfig::cluster([cluster.master(0).address()]).unwrap());
    for lock in names(&cluster) {
        assert!(is_granted(&acquire(&node, &lock, 1)));
    }
}

#[test]
fn when_a_master_dies_its_replica_is_found() {
    let cluster = steady_cluster(RedisCluster::start_with_replica(3).unwrap());
    let node = connected(of_cluster(&cluster));
    let before = block_on(Arc::clone(&node).probe()).unwrap();
    let lock = &names(&cluster)[0];
    assert!(is_granted(&acquire(&node, lock, 1)));
    assert!(release(&node, lock, 1).unwrap().was_held);

    cluster.master(0).pause().unwrap();
    let mut unanswered = Arc::clone(&node).acquire(acquisition(lock, 2, 300_000));
    assert!((&mut unanswered).now_or_never().is_none());
    cluster.master(0).kill();
    let error = acquire(&node, lock, 1).unwrap_err();
    let expected = [NodeErrorKind::Unreachable, NodeErrorKind::Disconnected];
    assert!(expected.contains(&error.kind), "{error}");
    assert!(error.to_string().contains(&format!("master {}", cluster.master(0).address())), "{error}");

    eventually("a probe names the master too", || {
        let name = format!("master {}", cluster.master(0).address());
        block_on(Arc::clone(&node).probe()).is_err_and(|error| error.to_string().contains(&name))
    });

    let replica = cluster.replica().unwrap();
    replica.command(&["CLUSTER", "FAILOVER", "TAKEOVER"]).unwrap();
    acquire_eventually(&node, lock, 1);
    assert_eq!(replica.lock_keys().unwrap(), [format!("redlock:{lock}")]);
    eventually("all masters are connected", || {
        block_on(Arc::clone(&node).probe()).is_ok_and(|identity| identity.instance != before.instance)
    });

    assert!(release(&node, lock, 1).unwrap().was_held);
    assert!(replica.lock_keys().unwrap().is_empty());

    // One master's reply cannot settle a request that was sent to another.
    let is_settled = |deadline| release_behind(&node, lock, 2, Some(deadline)).unwrap().settled;
    assert!(!is_settled(from_now(120_000)));
    let soon = from_now(50);
    eventually("the deadline has passed", || is_settled(soon));
}

fn each_master_has_one_connection_until_the_drop(cluster: &RedisCluster) {
    cluster.masters().for_each(add_locker);
    let node = connected(of_cluster(cluster).username("locker").password("pw"));
    for lock in names(cluster) {
        assert!(is_granted(&acquire(&node, &lock, 1)));
    }
    eventually("one connection each is left", || cluster.masters().all(|master| connections(master) == 1));
    drop(node);
    eventually("none is left", || cluster.masters().all(|master| connections(master) == 0));
}

fn a_user_with_the_documented_rights_can_lock(cluster: &RedisCluster) {
    let rights = "+info +script|load +evalsha +time +set +get +del +pttl +pexpire";
    let user = |master: &RedisServer, cluster: &str| {
        let mut command = vec!["ACL", "SETUSER", "locker", "on", ">pw", "~redlock:*", "~#redlock:*", "-@all"];
        command.extend(rights.split(' ').chain([cluster]));
        master.command(&command).unwrap();
    };
    cluster.masters().for_each(|master| user(master, "-cluster"));
    let config = of_cluster(cluster).username("locker").password("pw");
    let error = probe(config.clone()).unwrap_err();
    assert_eq!(error.kind, NodeErrorKind::Denied, "{error}");
    assert!(error.to_string().contains("cluster"), "{error}");
    cluster.masters().for_each(|master| user(master, "+cluster|slots"));
    let locks = locks(config);
    for lock in names(cluster) {
        block_on(block_on(locks.lock(&lock).acquire()).unwrap().release()).unwrap();
    }
}

#[test]
fn restarted_master_is_checked_while_another_is_down() {
    let options = RedisServer::options().arg("--cluster-require-full-coverage", "no");
    let cluster = steady_cluster(RedisCluster::start_with(3, &options).unwrap());
    let (locks, names) = (locks(of_cluster(&cluster)), names(&cluster));
    let attempt = |master: usize| block_on(locks.lock(&names[master]).try_acquire());
    cluster.master(2).kill();
    cluster.master(0).restart().unwrap();
    eventually("the restarted master votes", || matches!(attempt(0), Ok(Some(_))));

    cluster.master(2).restart().unwrap();
    cluster
        .master(2)
        .command(&["CONFIG", "SET", "maxmemory-policy", "allkeys-lru", "maxmemory", "1gb"])
        .unwrap();
    cluster.master(1).kill();
    eventually("the evicting master is refused", || {
        format!("{:#}", attempt(2).unwrap_err()).contains("noeviction")
    });
}
