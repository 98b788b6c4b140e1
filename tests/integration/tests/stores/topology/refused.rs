//! Servers that are not what the configuration says.

use std::path::Path;

use redlock::BuildError;
use redlock::config::Config;
use redlock::testing::servers::RedisFleet;

use super::*;

/// Locks by a configuration file, or why there are none.
pub(super) fn configured(text: &str) -> Result<Locks, BuildError> {
    let builder = Config::from_toml_str(text, Path::new("etc.toml")).unwrap().into_builder().unwrap();
    block_on(with_timeouts(builder).ttl(LIMIT).build())
}

#[test]
fn independent_masters_are_refused_with_advice() {
    let fleet = RedisFleet::start(2).unwrap();
    let addrs: Vec<_> = fleet.iter().map(RedisServer::address).collect();
    let text = format!("[lock.redis]\naddrs = {addrs:?}\nprefix = 'a'\nrestartGuard = false");
    let error = configured(&text).unwrap_err();
    assert!(matches!(error, BuildError::Misconfigured { .. }), "{error}");
    let text = error.to_string();
    assert!(text.contains("[lock.redlock]") && text.contains("cluster_enabled:0"), "{text}");
    assert!(text.contains(&addrs[0]), "{text}");
}

#[test]
fn cluster_votes_only_as_a_whole() {
    let cluster = steady_cluster(RedisCluster::start(3).unwrap());

    one_cluster_has_one_vote_whichever_of_its_members_are_named(&cluster);
    single_cluster_member_is_refused_with_advice(&cluster);
    a_cluster_that_is_down_grants_nothing_until_it_is_up(&cluster);
}

fn single_cluster_member_is_refused_with_advice(cluster: &RedisCluster) {
    let node = connected(RedisConfig::from_url(&cluster.master(0).url()).unwrap());
    let names = names(cluster);
    assert!(is_granted(&acquire(&node, &names[0], 1)));
    release(&node, &names[0], 1).unwrap();
    let error = acquire(&node, &names[1], 1).unwrap_err();
    assert_eq!((error.kind, error.effect), (NodeErrorKind::Moved, Effect::None), "{error}");
    assert!(error.to_string().contains("MOVED"), "{error}");
    assert!(error.to_string().contains("several of its addresses"), "{error}");
}

#[test]
fn error_lists_each_unreachable_member() {
    let seeds = [nobody(), nobody()];
    let error = probe(RedisConfig::cluster(&seeds).unwrap()).unwrap_err();
    assert_eq!((error.kind, error.effect), (NodeErrorKind::Unreachable, Effect::None), "{error}");
    for seed in seeds {
        assert!(error.to_string().contains(&format!("{seed}: connection refused")), "{error}");
    }
}

#[test]
fn cluster_without_slots_is_not_ready() {
    let server = RedisServer::options().arg("--cluster-enabled", "yes").start().unwrap();
    let error = probe(RedisConfig::cluster([server.address()]).unwrap()).unwrap_err();
    assert!(error.to_string().contains("it knows no slots"), "{error}");
    assert!(error.kind.is_transient(), "{error}");
}

fn a_cluster_that_is_down_grants_nothing_until_it_is_up(cluster: &RedisCluster) {
    let node = connected(of_cluster(cluster));
    let lock = &names(cluster)[0];
    let slot = cluster.slot(&format!("redlock:{lock}")).unwrap().to_string();
    cluster.masters().for_each(|master| drop(master.command(&["CLUSTER", "DELSLOTS", &slot]).unwrap()));
    eventually("it is said without an effect", || {
        let error = acquire(&node, lock, 1).unwrap_err();
        error.effect == Effect::None && error.to_string().contains("no master of the Cluster serves slot")
    });
    cluster.master(2).command(&["CLUSTER", "ADDSLOTS", &slot]).unwrap();
    acquire_eventually(&node, lock, 1);
    assert_eq!(cluster.master(2).lock_keys().unwrap(), [format!("redlock:{lock}")]);
}

fn one_cluster_has_one_vote_whichever_of_its_members_are_named(cluster: &RedisCluster) {
    let one = RedisConfig::cluster([cluster.master(0).address()]).unwrap();
    for other in
        [RedisConfig::cluster([cluster.master(1).address()]).unwrap(), redis_config(&cluster.master(1).url())]
    {
        let builder = patient().restart_guard(false).redis(one.clone()).redis(other);
        let error = block_on(builder.build()).unwrap_err();
        assert!(matches!(error, BuildError::SameServer { .. }), "{error}");
    }
}
