//! The seeds of a node must belong to one Cluster.

use redlock_testkit::resolver::Resolver;

use super::*;

/// A client that waited for a silent seed would outlast its test.
fn start_resolving(seeds: &[&str], resolver: &Arc<Resolver>) -> Arc<dyn Node> {
    let config = RedisConfig::cluster(seeds).unwrap().connect_timeout(LONG);
    RedisClusterNode::start(config, resolver.clone(), Protections::default()).unwrap()
}

fn has_locks(cluster: &RedisCluster) -> bool {
    !cluster.lock_keys().unwrap().concat().is_empty()
}

#[test]
fn stray_seed_is_not_used_while_the_others_are_silent_or_dead() {
    let stray = RedisCluster::start(1).unwrap();
    let cluster = steady_cluster(RedisCluster::start(2).unwrap());

    cluster.masters().for_each(|master| master.pause().unwrap());
    let seeds = [stray.addresses(), cluster.addresses()].concat();
    let node = start_resolving(&[&seeds[0], &seeds[1], &seeds[2]], &Resolver::new(&[]));
    eventually("the stray has replied", || slot_queries(stray.master(0)) > 0);
    assert!(acquire(&node, "job", 1).is_err());

    cluster.masters().for_each(|master| master.resume().unwrap());
    acquire_eventually(&node, "job", 1);
    assert!(has_locks(&cluster));

    cluster.masters().for_each(RedisServer::kill);
    eventually("the stray was asked again", || {
        assert!(acquire(&node, "job", 2).is_err());
        slot_queries(stray.master(0)) > 3
    });
    assert!(!has_locks(&stray));
}

#[test]
fn silent_member_delays_no_start() {
    let cluster = steady_cluster(RedisCluster::start(2).unwrap());
    let name = &names(&cluster)[1];
    let silent = cluster.master(0).address();
    let resolver = Resolver::new(&[&silent]);
    cluster.master(0).pause().unwrap();

    for spelling in [&silent, "member.test"] {
        let node = start_resolving(&[spelling, &cluster.master(1).address()], &resolver);
        acquire_eventually(&node, name, 1);
    }
}

#[test]
fn node_has_no_vote_until_all_names_have_moved() {
    let [old, new] = [(); 2].map(|()| RedisCluster::start(1).unwrap());
    let resolver = Resolver::new(&[&old.addresses()[0]]);
    let config = RedisConfig::cluster(["a.test", "b.test", &nobody()]).unwrap();

    // A short `maxExpiration` makes the client resolve often.
    let ttl = Duration::from_secs(3);
    let builder = patient().restart_guard(false).env(resolver.clone()).ttl(ttl).max_ttl(ttl);
    let node = block_on(builder.redis(config).look()).unwrap().remove(0);
    acquire_eventually(&node, "job", 1);

    resolver.set_host("a.test", &new.addresses()[0]);
    eventually("the conflict is found", || {
        acquire(&node, "job", 1).is_err_and(|error| error.kind == NodeErrorKind::Foreign)
    });
    assert!(!has_locks(&new));

    resolver.set_host("b.test", &new.addresses()[0]);
    acquire_eventually(&node, "job", 1);
    assert!(has_locks(&new));
}
