//! The names in the certificates of servers that sentinels or a Cluster announce.

use redlock_testkit::support::Certificates;

use super::*;

/// The addresses with a name instead of the IP address.
fn by_name(addresses: Vec<String>) -> Vec<String> {
    addresses.iter().map(|address| address.replace("127.0.0.1", "localhost")).collect()
}

/// Sentinels report IP addresses, which no certificate here contains.
#[test]
fn master_certificate_may_name_a_configured_host() {
    let files = Certificates::for_server("localhost");
    let sentinels = steady_sentinels(RedisSentinels::start_with_tls(files.server(false)).unwrap());
    let addresses = sentinels.sentinel_tls_addresses();
    let of = |addresses| RedisConfig::sentinel("mymaster", addresses).unwrap().tls(files.trusting());
    let locks = locks(of(by_name(addresses.clone())));
    block_on(block_on(locks.lock("a").acquire()).unwrap().release()).unwrap();
    let error = probe(of(addresses)).unwrap_err();
    assert_eq!(error.kind, NodeErrorKind::Tls, "nobody has named that host: {error}");
}

/// Only the first member's name is in the configuration.
#[test]
fn member_certificate_may_name_its_announced_host() {
    let files = Certificates::for_server("localhost");
    let cluster = steady_cluster(
        RedisCluster::start_with(3, &RedisServer::options().tls(files.server(false))).unwrap(),
    );
    // This certificate is for the name `locker`.
    let (cert, key) = (files.text("client.crt"), files.text("client.key"));
    let change = ["CONFIG", "SET", "tls-cert-file", &cert, "tls-key-file", &key];
    cluster.masters().skip(1).for_each(|master| drop(master.command(&change).unwrap()));
    let seed = by_name(cluster.tls_addresses()).swap_remove(0);
    let config = RedisConfig::cluster([seed]).unwrap().tls(files.trusting());
    let error = probe(config.clone()).unwrap_err();
    assert_eq!(error.kind, NodeErrorKind::Tls, "nobody has told that name: {error}");

    let announce = ["CONFIG", "SET", "cluster-announce-hostname", "locker"];
    cluster.masters().skip(1).for_each(|master| drop(master.command(&announce).unwrap()));
    eventually("the first member knows the others' names", || {
        let slots = format!("{:?}", cluster.master(0).command(&["CLUSTER", "SLOTS"]).unwrap());
        slots.matches("locker").count() == 2
    });
    let locks = locks(config);
    for name in names(&cluster) {
        block_on(block_on(locks.lock(&name).acquire()).unwrap().release()).unwrap();
    }
}
