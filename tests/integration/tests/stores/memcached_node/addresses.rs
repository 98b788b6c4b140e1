//! One address that leads to several servers.

use redlock::node::NodeErrorKind;
use redlock_testkit::resolver::Resolver;
use redlock_testkit::support::{balancer, patient};

use super::*;

fn two_servers() -> [MemcachedServer; 2] {
    [(); 2].map(|()| MemcachedServer::start().unwrap())
}

/// A configuration whose connections reach the servers with these indexes in turn.
fn balanced(servers: &[MemcachedServer], turns: &[usize]) -> MemcachedConfig {
    let addresses = turns.iter().map(|&index| servers[index].address()).collect();
    config(&servers[0]).port(balancer(addresses).port())
}

/// The report that `doctor` shows.
fn report(node: Arc<dyn Node>) -> String {
    let report = block_on(patient().restart_guard(false).preflight(&[node])).unwrap();
    format!("{report:?}")
}

#[test]
fn balancer_is_refused_after_few_connections() {
    let servers = two_servers();

    let error = probe(balanced(&servers, &[0, 1])).unwrap_err();
    assert_eq!(error.kind, NodeErrorKind::Foreign, "{error}");
    assert!(error.detail.contains("different memcached servers"), "{error}");
    assert!(error.detail.contains("use each server's own address"), "{error}");
    assert!(stat(&servers[0], "total_connections") < 30);

    let direct = probe(config(&servers[0])).unwrap();
    assert!(is_granted(&acquire(&direct, "a", 1, 60_000)));
}

#[test]
fn new_process_between_two_connections_costs_no_start() {
    let servers = two_servers();

    let node = probe(balanced(&servers, &[0, 1, 1, 1, 1, 1, 1, 1])).unwrap();
    assert!(is_granted(&acquire(&node, "a", 1, 60_000)));
}

#[test]
fn node_votes_again_only_when_one_server_is_left() {
    let servers = two_servers();
    // The second attempt reaches the first server three times by chance.
    let mut turns = vec![0, 1, 0, 0, 0, 0];
    turns.resize(100, 1);

    let node = start(balanced(&servers, &turns));
    eventually("it votes", || is_granted(&acquire(&node, "a", 1, 60_000)));
    assert_eq!(left(&servers[0], "redlock:a"), None);
}

#[test]
fn preflight_finds_a_second_server_that_joins_a_name_later() {
    let servers = two_servers();
    let resolver = Resolver::new(&[&servers[0].address()]);
    let config = MemcachedConfig::new("cache.invalid").restart_guard(false).connect_timeout(CONNECT_TIMEOUT);
    let node =
        probed(MemcachedNode::start(config, resolver.clone(), Protections::default()).unwrap()).unwrap();
    resolver.set(&[&servers[0].address(), &servers[1].address()]);

    let report = report(node);
    assert!(report.contains("cache.invalid:11211 lead to different memcached servers"), "{report}");
}

#[test]
fn preflight_checks_each_address_of_a_node_alone() {
    let servers = two_servers();
    // A client's start does not reach the second server behind this balancer.
    let mut turns = vec![servers[0].address(); 7];
    turns.push(servers[1].address());
    let shared = balancer(turns).to_string();
    let config = MemcachedConfig::sharded([servers[0].address(), servers[1].address(), shared.clone()]);

    let report = report(probe(config.unwrap().connect_timeout(CONNECT_TIMEOUT)).unwrap());
    assert!(report.contains(&format!("{shared} lead to different memcached servers")), "{report}");
    for server in &servers {
        assert!(!report.contains(&format!("{} lead to different", server.address())), "{report}");
    }
}
