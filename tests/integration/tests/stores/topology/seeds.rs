//! The seeds of a node must belong to one Cluster.

use redlock::LockName;
use redlock::node::{RefusalReason, Reply};
use redlock_testkit::moved_env::MovedEnv;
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

#[test]
fn cluster_that_was_created_anew_grants_only_after_a_quarantine() {
    let cluster = RedisCluster::start(1).unwrap();
    let env = MovedEnv::new();
    let builder = patient().restart_guard(false).env(env.clone()).ttl(LONG).max_ttl(LONG);
    let node = block_on(builder.redis(of_cluster(&cluster)).look()).unwrap().remove(0);

    cluster.master(0).command(&["CLUSTER", "RESET", "HARD"]).unwrap();
    let slots: Vec<String> = (0..16_384).map(|slot| slot.to_string()).collect();
    let words = ["CLUSTER", "ADDSLOTS"].into_iter().chain(slots.iter().map(String::as_str));
    cluster.master(0).command(&words.collect::<Vec<_>>()).unwrap();
    cluster.master(0).restart().unwrap();

    eventually("the new Cluster is noticed", || {
        let inspection = block_on(Arc::clone(&node).inspect(LockName::new("job").unwrap()));
        inspection.is_err_and(|error| error.detail.contains("has lost its data"))
    });
    let vote = acquire(&node, "job", 1);
    assert!(
        matches!(&vote, Ok(Reply::Refused(refusal)) if refusal.reason == RefusalReason::Quarantined),
        "{vote:?}"
    );

    env.pass(2 * LONG);
    assert!(!look(&node, "job").held);
}
