//! `doctor` does not advise to start a server that runs.

use redlock::testing::servers::{RedisCluster, RedisSentinels, RedisServer};
use redlock_testkit::servers::Layout;
use redlock_testkit::support::Certificates;

use crate::support::{AS_CLUSTER, Finished, Sandbox, at, configured, eventually, finish, with_table};

const DOCTOR: &[&str] = &["doctor", "--fail-on", "error"];

#[track_caller]
fn assert_scheme_is_advised(ran: Finished, scheme: &str) {
    let is_advised =
        ran.stdout.lines().any(|line| line.contains("-> the port is open") && line.contains(scheme));
    assert!(is_advised && !ran.stdout.contains("start it") && !ran.stdout.contains("?."), "{ran}");
}

fn doctor_with_tls(url: &str, certificates: &Certificates) -> Finished {
    finish(at(&[url.to_owned()], DOCTOR).env("SSL_CERT_FILE", certificates.path("ca.crt")))
}

/// Tries the URL of a TLS port without the last `s` of its scheme, and then as advised.
fn assert_tls_is_advised(url: &str, certificates: &Certificates) {
    let (scheme, _) = url.split_once("//").unwrap();
    assert_scheme_is_advised(finish(at(&[url.replace("s://", "://")], DOCTOR)), scheme);

    doctor_with_tls(url, certificates).exits(0);
}

#[test]
fn tls_port_of_redis_needs_its_scheme() {
    let certificates = Certificates::new();
    let server = RedisServer::options().tls(certificates.server(false)).start().unwrap();
    assert_tls_is_advised(&server.tls_url().unwrap(), &certificates);
}

#[test]
#[cfg(feature = "memcached")]
fn tls_port_of_memcached_needs_its_scheme() {
    let certificates = Certificates::new();
    let options = redlock::testing::servers::MemcachedServer::options();
    let server = options.tls(certificates.server(false)).start().unwrap();
    assert_tls_is_advised(&server.url(), &certificates);
}

#[test]
#[cfg(feature = "etcd")]
#[ignore = "second tier: ensembles start slowly"]
fn tls_port_of_etcd_needs_its_scheme() {
    let certificates = Certificates::new();
    let options = redlock::testing::servers::EtcdEnsemble::options();
    let ensemble = options.tls(certificates.server(false)).start(1).unwrap();
    assert_tls_is_advised(&ensemble.url(), &certificates);
}

#[test]
fn plain_port_needs_the_plain_scheme() {
    let server = RedisServer::start().unwrap();
    let ran = doctor_with_tls(&server.url().replace("://", "s://"), &Certificates::new());
    assert_scheme_is_advised(ran, "without the last s");

    finish(at(&[server.url()], DOCTOR)).exits(0);
}

#[test]
fn server_at_its_client_limit_needs_no_start() {
    let server = RedisServer::start().unwrap();
    server.command(&["CONFIG", "SET", "maxclients", "1"]).unwrap();
    let occupants = [(); 3].map(|()| std::net::TcpStream::connect(server.address()).unwrap());

    let ran = finish(at(&[server.url()], DOCTOR)).exits(69);
    assert!(!ran.stdout.contains("start it"), "{ran}");

    drop(occupants);
    server.restart().unwrap();
    finish(configured(&[server.url()], "restartGuard = false", &["wait"])).exits(0);
}

#[test]
fn frozen_server_needs_no_start() {
    let server = RedisServer::start().unwrap();
    server.pause().unwrap();
    finish(at(&[server.url()], DOCTOR)).exits(69).prints("-> check whether the server is frozen");

    server.resume().unwrap();
    finish(at(&[server.url()], DOCTOR)).exits(0);
}

#[test]
fn cluster_member_without_slots_needs_no_start() {
    let cluster = RedisCluster::start(1).unwrap();
    let member = cluster.master(0);
    member.command(&["CLUSTER", "FLUSHSLOTS"]).unwrap();

    let ran = finish(configured(&[member.admin_url()], AS_CLUSTER, &["doctor"])).exits(69);
    ran.prints("it knows no slots").prints("-> if this persists, fix the cause");
}

/// A stopped server, whose port stands for an address that only other machines can reach.
fn unreachable_server() -> RedisServer {
    let server = RedisServer::start().unwrap();
    server.kill();
    server
}

#[test]
fn sentinels_must_announce_a_reachable_address() {
    let group = RedisSentinels::start().unwrap();
    let hidden = unreachable_server();
    let name = RedisSentinels::MASTER_NAME;
    let monitor = |server: &RedisServer| {
        for sentinel in (0..3).map(|index| group.sentinel(index)) {
            sentinel.command(&["SENTINEL", "REMOVE", name]).unwrap();
            sentinel
                .command(&["SENTINEL", "MONITOR", name, "127.0.0.1", &server.port().to_string(), "2"])
                .unwrap();
        }
    };
    let doctor = || finish(with_table(Layout::Sentinel, &group.sentinel_addresses(), "", DOCTOR));

    monitor(&hidden);
    doctor().exits(69).prints(&hidden.address()).prints("`sentinel monitor`");

    monitor(group.server(0));
    eventually("the advice works", || doctor().code == Some(0));
}

#[test]
fn cluster_must_announce_a_reachable_address() {
    let cluster = RedisCluster::start(1).unwrap();
    let hidden = unreachable_server();
    let member = cluster.master(0);
    let announce =
        |port: u16| member.command(&["CONFIG", "SET", "cluster-announce-port", &port.to_string()]).unwrap();
    let doctor = || finish(configured(&[member.admin_url()], AS_CLUSTER, DOCTOR));

    announce(hidden.port());
    eventually("the address is blamed", || doctor().stdout.contains("`cluster-announce-ip`"));

    // A server outside the Cluster replies there.
    hidden.restart().unwrap();
    assert_ne!(doctor().prints("outside any Cluster").code, Some(0));
    let job = finish(configured(&[member.admin_url()], AS_CLUSTER, &["run", "-n", "job", "true"]));
    job.exits(78).reports("cluster-announce-ip");

    announce(member.port());
    eventually("the advice works", || doctor().code == Some(0));
    assert!(!doctor().stdout.contains("it is unknown whether"));
}

#[test]
fn new_directory_needs_no_start() {
    let sandbox = Sandbox::new();

    let ran = finish(sandbox.redlock("doctor", &[])).exits(69).prints("`redlock doctor --try`");
    assert!(!ran.stdout.contains("start it"), "{ran}");

    let result = finish(sandbox.redlock("doctor", &["--try", "--json"])).exits(0).json();
    assert!(
        result["readiness"]["ready"] == true && result["try"]["failed"] == serde_json::json!([]),
        "{result}"
    );
}

#[test]
#[cfg(feature = "etcd")]
fn etcd_that_verifies_clients_needs_a_certificate() {
    let certificates = Certificates::new();
    let options = redlock::testing::servers::EtcdEnsemble::options();
    let ensemble = options.tls(certificates.server(true)).start(1).unwrap();
    let run = |keys: &str, arguments: &[&str]| {
        let keys = format!("caFile = {:?}\n{keys}", certificates.text("ca.crt"));
        finish(with_table(Layout::Etcd, &ensemble.addresses(), &keys, arguments))
    };
    let identity = |files: &Certificates| {
        format!("certFile = {:?}\nkeyFile = {:?}", files.text("client.crt"), files.text("client.key"))
    };

    // The server's alert arrives only sometimes, so one start would not show both messages.
    let foreign = Certificates::new();
    for keys in [String::new(), identity(&foreign)] {
        for _ in 0..5 {
            let ran = run(&keys, &["run", "a", "true"]).reports("certFile");
            assert!(!ran.stderr.contains("start_without_quorum"), "{ran}");
        }
        let ran = run(&keys, DOCTOR).prints("certFile");
        assert!(!ran.stdout.contains("start it"), "{ran}");
    }

    run(&identity(&certificates), &["run", "-w", "20", "a", "true"]).exits(0);
}
