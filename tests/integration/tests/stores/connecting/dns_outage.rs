//! A running client reconnects to its servers while lookups hang or fail.

use redlock::backend::redis::RedisConfig;
use redlock::testing::servers::{EtcdEnsemble, RedisCluster, RedisSentinels};
use redlock_testkit::asking::acquire;
use redlock_testkit::resolver::{Outage, Resolver};
use redlock_testkit::servers::Servers;
use redlock_testkit::support::{Certificates, LIMIT, steady_sentinels};

use super::*;

on_stores! {
    client_reconnects: [redis, memcached, etcd, zookeeper],
    client_reconnects_with_tls: [redis, memcached],
    restarted_server_needs_dns: [redis, unguarded_redis, memcached, unguarded_memcached],
    stranger_needs_dns: [sentinel, etcd, zookeeper],
    first_server_needs_dns: [redis, memcached, etcd],
    timeout_names_the_lookup: [etcd, zookeeper],
}

fn assert_reconnects(builder: LocksBuilder, address: &str) {
    let network = gateways(&[address]);
    let proxy = network.proxy(0, 0);

    let reconnect_during = |outage| {
        let resolver = Resolver::new(&[&proxy.reached_at()]);
        let node = node(&builder.clone().env(resolver.clone()));
        eventually("the node connects", || probe(&node).is_ok());

        resolver.begin_outage(outage);
        proxy.reset();
        eventually("the node reconnects", || probe(&node).is_ok());
        node
    };
    reconnect_during(Outage::Hangs);
    let node = reconnect_during(Outage::Fails);

    drop(network);
    eventually("the error names DNS", || probe(&node).is_err_and(|error| error.detail.contains("DNS")));
}

/// Only the fake resolver knows the name, so this also shows that no client library repeats the
/// lookup.
fn client_reconnects(store: Store) {
    let server = store.start();
    assert_reconnects(client_at(store, "node.test"), &server.address);
}

fn client_reconnects_with_tls(store: Store) {
    let files = Certificates::for_server("node.test");
    let server = store.start_with_tls(&files, true);
    assert_reconnects(server.add_node(without_nodes(), "node.test").tls(files.mutual()), &server.address);
}

/// Makes the C library translate its message for `EAI_AGAIN`, with a locale and a catalogue in
/// `folder`. Returns the translation.
#[cfg(target_env = "gnu")]
#[allow(unsafe_code, reason = "locales have no safe interface")]
fn translate_lookup_errors(folder: &std::path::Path) -> &'static str {
    use std::ffi::{CStr, CString, c_char};

    unsafe extern "C" {
        fn bindtextdomain(domain: *const c_char, folder: *const c_char) -> *mut c_char;
    }
    const ORIGINAL: &str = "Temporary failure in name resolution";
    const TRANSLATED: &str = "Namensaufloesung gestoert";

    // A catalogue with one message: the header, the length and offset of each text, and the texts.
    let [original, translated] = [ORIGINAL, TRANSLATED].map(|text| u32::try_from(text.len()).unwrap());
    let numbers = [0x9504_12de, 0, 1, 28, 36, 0, 44, original, 44, translated, 45 + original];
    let mut catalogue = numbers.map(u32::to_ne_bytes).concat();
    catalogue.extend(format!("{ORIGINAL}\0{TRANSLATED}\0").bytes());

    let messages = folder.join("xx/LC_MESSAGES");
    std::fs::create_dir_all(&messages).unwrap();
    std::fs::write(messages.join("libc.mo"), catalogue).unwrap();
    std::fs::copy("/usr/lib/locale/C.utf8/LC_MESSAGES/SYS_LC_MESSAGES", messages.join("SYS_LC_MESSAGES"))
        .unwrap();

    let path = CString::new(folder.to_str().unwrap()).unwrap();
    // SAFETY: The test has its own process, in which no other thread uses the environment or the
    // locale yet. All arguments are C strings.
    let text = unsafe {
        std::env::set_var("LOCPATH", folder);
        std::env::remove_var("LANGUAGE");
        bindtextdomain(c"libc".as_ptr(), path.as_ptr());
        libc::setlocale(libc::LC_MESSAGES, c"xx".as_ptr());
        CStr::from_ptr(libc::gai_strerror(libc::EAI_AGAIN))
    };
    assert_eq!(text.to_str(), Ok(TRANSLATED));
    TRANSLATED
}

#[cfg(target_env = "gnu")]
#[test]
fn translated_lookup_error_keeps_the_address() {
    redlock_testkit::isolated(|| {
        let folder = tempfile::tempdir().unwrap();
        let translated = translate_lookup_errors(folder.path());

        let server = RedisServer::start().unwrap();
        let resolver = Resolver::new(&[&server.address()]);
        let guard = hold(client("redis://node.test").env(resolver.clone()));

        resolver.begin_outage(Outage::Reports(translated));
        server.command(&["CLIENT", "KILL", "TYPE", "normal"]).unwrap();
        assert_renews(&guard);
    });
}

#[test]
fn sentinel_is_still_asked_for_its_master() {
    let group = steady_sentinels(RedisSentinels::start().unwrap());
    let resolver = Resolver::new(&[&group.sentinel_addresses()[0]]);
    let config = RedisConfig::sentinel(RedisSentinels::MASTER_NAME, ["sentinel.test"]).unwrap();
    let guard = hold(without_nodes().redis(config).env(resolver.clone()));

    for outage in [Outage::Fails, Outage::Hangs] {
        resolver.begin_outage(outage);
        group.server(0).command(&["CLIENT", "KILL", "TYPE", "normal"]).unwrap();
        assert_renews(&guard);
    }
}

fn is_without_fallback(error: &NodeError) -> bool {
    error.detail.contains("no answer from DNS") && !error.detail.contains("last known address")
}

fn await_end_of_fallback(node: &Arc<dyn Node>) {
    eventually("the fallback is off", || {
        let error = probe(node).unwrap_err();
        assert!(error.kind.is_transient(), "{error}");
        is_without_fallback(&error)
    });
}

/// `replace` puts another server at the address. The client must neither use it nor give up until
/// DNS answers.
fn assert_waits_for_dns(builder: LocksBuilder, address: &str, replace: impl FnOnce()) -> Arc<dyn Node> {
    let resolver = Resolver::new(&[address]);
    let node = node(&builder.env(resolver.clone()));
    eventually("the node connects", || probe(&node).is_ok());

    resolver.begin_outage(Outage::Fails);
    replace();
    await_end_of_fallback(&node);

    resolver.end_outage();
    node
}

fn restarted_server_needs_dns(store: Store) {
    let server = store.start();
    let builder = client_at(store, "node.test").restart_guard(store.is_guarded);

    let node = assert_waits_for_dns(builder, &server.address, || server.servers.restart().unwrap());
    eventually("the node reconnects", || probe(&node).is_ok());
}

fn stranger_needs_dns(store: Store) {
    let [own, stranger] = [(); 2].map(|()| store.start());
    let network = gateways(&[&own.address]);
    let proxy = network.proxy(0, 0);
    let resolver = Resolver::new(&[&proxy.reached_at()]);
    let locks = block_on(client_at(store, "node.test").env(resolver.clone()).build()).unwrap();
    let node = &locks.nodes()[0];

    resolver.begin_outage(Outage::Fails);
    proxy.lead_to(&stranger.address);
    proxy.reset();
    if let Servers::Sentinel(group) = &own.servers {
        // These connections do not pass the named address.
        (1..3).for_each(|index| group.sentinel(index).kill());
        group.server(0).kill();
    }
    eventually("the node waits for DNS", || probe(node).is_err_and(|error| is_without_fallback(&error)));

    resolver.end_outage();
    eventually("the node reconnects", || probe(node).is_ok());
}

/// Only the store's own id tells two etcds with the same flags apart.
#[test]
fn etcd_with_another_id_needs_dns() {
    let etcd = EtcdEnsemble::start(1).unwrap();
    let network = gateways(&etcd.addresses());
    let proxy = network.proxy(0, 0);
    let resolver = Resolver::new(&[&proxy.reached_at()]);
    let node = node(&client("etcd://node.test").restart_guard(true).env(resolver.clone()));
    eventually("the node connects", || probe(&node).is_ok());

    resolver.begin_outage(Outage::Fails);
    proxy.reset();
    eventually("the node reconnects", || probe(&node).is_ok());

    etcd.put("#redlock:id", "0123456789abcdef").unwrap();
    eventually("the node waits for DNS", || probe(&node).is_err_and(|error| is_without_fallback(&error)));
}

#[test]
fn another_cluster_is_ignored_unless_dns_confirms_it() {
    // A lone master would not know its own IP address.
    let [own, stranger] = [(); 2].map(|()| RedisCluster::start(2).unwrap());
    let network = gateways(&own.addresses());
    let proxy = network.proxy(0, 0);
    let resolver = Resolver::new(&[&proxy.reached_at()]);
    let node =
        node(&without_nodes().redis(RedisConfig::cluster(["seed.test"]).unwrap()).env(resolver.clone()));
    eventually("the node connects", || probe(&node).is_ok());

    resolver.begin_outage(Outage::Fails);
    proxy.lead_to(&stranger.addresses()[0]);
    stranger.master(0).command(&["CONFIG", "RESETSTAT"]).unwrap();
    own.masters().for_each(RedisServer::kill);
    eventually("the client asks the stranger again", || {
        let reply = stranger.master(0).command(&["INFO", "commandstats"]).unwrap();
        let mut lines = reply.text().unwrap().lines();
        lines.any(|line| line.starts_with("cmdstat_cluster") && !line.contains(":calls=1,"))
    });
    assert!(probe(&node).is_err());

    resolver.end_outage();
    eventually("the node reconnects", || probe(&node).is_ok());
}

/// The client has never reached the server at the address that it remembers.
fn first_server_needs_dns(store: Store) {
    let server = store.start();
    server.servers.kill_all();
    let resolver = Resolver::new(&[&server.address]);
    let node = node(&client_at(store, "node.test").env(resolver.clone()));
    probe(&node).unwrap_err();

    resolver.begin_outage(Outage::Fails);
    eventually("the outage has begun", || probe(&node).unwrap_err().detail.contains("DNS"));
    server.servers.restart().unwrap();
    if store.layout.is_ensemble() {
        // Only its first reply shows the client that it does not know this ensemble.
        eventually("the node waits for DNS", || probe(&node).is_err_and(|error| is_without_fallback(&error)));
    } else {
        await_end_of_fallback(&node);
    }

    resolver.end_outage();
    eventually("the node connects", || probe(&node).is_ok());
}

#[test]
#[ignore = "second tier: needs much CPU time"]
fn first_zookeeper_needs_dns() {
    first_server_needs_dns(stores::zookeeper());
}

#[test]
fn refused_login_is_permanent_only_after_dns_has_answered() {
    let server = RedisServer::start().unwrap();
    set_password(&server, "secret");
    let builder = client("redis://node.test").login("locker", "secret");

    let node = assert_waits_for_dns(builder, &server.address(), || server.restart().unwrap());
    eventually("the refusal counts", || probe(&node).is_err_and(|error| !error.kind.is_transient()));
}

#[test]
fn new_client_names_the_lookup_that_it_waits_for() {
    let resolver = Resolver::new(&[]);
    resolver.begin_outage(Outage::Hangs);
    let builder = without_nodes().nodes(["redis://a.test", "memcached://b.test"]).connect_timeout(LIMIT);
    let builder = builder.redis(RedisConfig::cluster(["c.test"]).unwrap());
    let locks = block_on(builder.env(resolver).start_without_quorum().build()).unwrap();

    for node in locks.nodes() {
        eventually("the error names DNS", || {
            acquire(node, "job", 1, 30_000).unwrap_err().detail.contains("DNS lookup")
        });
    }
}

fn timeout_names_the_lookup(store: Store) {
    let resolver = Resolver::new(&[]);
    resolver.begin_outage(Outage::Hangs);
    let builder =
        client_at(store, "node.test").connect_timeout(LIMIT).node_timeout(Duration::from_millis(50));
    let locks = block_on(builder.env(resolver).start_without_quorum().build()).unwrap();

    for limit in [0, 10, 200] {
        let lock = locks.lock("job").wait_at_most(Duration::from_millis(limit));
        let error = block_on(lock.acquire()).unwrap_err().to_string();
        assert_eq!(error.matches("DNS lookup of node.test").count(), 1, "{error}");
    }
}
