//! Digest authentication, TLS, and the errors for denied access.

use redlock::StoreConfigError;
use redlock::node::NodeErrorKind;
use redlock::testing::servers::{RedisServer, free_port};
use redlock_testkit::support::{Certificates, patient};

use super::*;

fn probe(config: ZooKeeperConfig) -> Result<(), NodeError> {
    block_on(start(config).probe()).map(drop)
}

#[test]
fn acl_and_mutual_tls_work_and_explain_failures() {
    let (files, other) = (Certificates::new(), Certificates::new());
    let port = free_port("127.0.0.1").unwrap();
    let ensemble = ZooKeeperEnsemble::options()
        .setting("serverCnxnFactory", "org.apache.zookeeper.server.NettyServerCnxnFactory")
        .setting("secureClientPort", &port.to_string())
        .setting("secureClientPortAddress", "127.0.0.1")
        .setting("ssl.keyStore.location", &files.text("server.pem"))
        .setting("ssl.trustStore.location", &files.text("ca.pem"))
        .setting("ssl.clientAuth", "need")
        .start(1)
        .unwrap();

    let plain = config(&ensemble, "user");
    let node = connected(plain.clone().login("locker", "hunter2"));
    counter(acquire(&node, "a", 1, 40_000));
    for stranger in [plain.clone(), plain.login("locker", "hunter3")] {
        assert!(!format!("{stranger:?}").contains("hunter"));
        // Netty breaks a connection now and then while it is being set up.
        let node = start(stranger);
        let ask = || block_on(Arc::clone(&node).probe()).unwrap_err();
        let mut error = ask();
        eventually("the server has replied", || {
            error = ask();
            error.kind != NodeErrorKind::NotReady
        });
        assert_eq!(error.kind, NodeErrorKind::Denied, "{error}");
        assert!(error.detail.contains("another user") && !error.detail.contains("hunter"), "{error}");
    }
    assert!(ensemble.data("/user/a").is_err(), "nobody else may read it");
    release(&node, "a", 1);

    let url = format!("zookeepers://127.0.0.1:{port}/some/where");
    let secure = |files: &Certificates| {
        let config = ZooKeeperConfig::from_url(&url).unwrap().ca_file(files.path("ca.crt"));
        config.touch_delay(TOUCH_DELAY).session_timeout(SESSION).connect_timeout(CONNECT_TIMEOUT)
    };
    let mutual = |files: &Certificates| {
        secure(files).client_certificate(files.path("client.crt"), files.path("client.key"))
    };
    let node = connected(mutual(&files));
    counter(acquire(&node, "a", 1, 40_000));
    assert!(ensemble.data("/some/where/redlock/a/lock").unwrap().is_some());
    let found = block_on(Arc::clone(&node).examine()).unwrap().findings;
    assert!(found.iter().any(|finding| finding.code() == "encrypted"), "{found:?}");

    let stopped = format!("127.0.0.1:{}", free_port("127.0.0.1").unwrap());
    let builder = patient().nodes([format!("zookeepers://127.0.0.1:{port},{stopped}")]).tls(files.mutual());
    let nodes = block_on(builder.look()).unwrap();
    eventually("only the stopped member is absent", || {
        let report = block_on(builder.preflight(&nodes)).unwrap();
        matches!(report.absent_members(), [absent] if absent.detail.contains(&stopped))
    });

    let error = probe(mutual(&other)).unwrap_err();
    assert_eq!(error.kind, NodeErrorKind::Tls, "{error}");
    assert!(
        error.detail.contains("TLS failed: the server's certificate was issued by an authority"),
        "{error}"
    );
    assert!(probe(secure(&files)).is_err(), "without a certificate of its own");
    // TLS at the port of plain text, and plain text at that of TLS.
    let member = ensemble.member(0).address();
    let wrong = ZooKeeperConfig::new([&member]).unwrap().ca_file(files.path("ca.crt"));
    assert_eq!(probe(wrong.connect_timeout(CONNECT_TIMEOUT)).unwrap_err().kind, NodeErrorKind::Tls);
    let wrong = ZooKeeperConfig::new([format!("127.0.0.1:{port}")]).unwrap().connect_timeout(CONNECT_TIMEOUT);
    let builder = patient().zookeeper(wrong);
    let report = block_on(builder.preflight(&block_on(builder.look()).unwrap())).unwrap();
    let finding = report.findings().iter().find(|found| found.code() == "unreachable").unwrap();
    assert_eq!(finding.error().unwrap().kind, NodeErrorKind::NotReady);
    assert!(finding.advice().unwrap().contains("zookeepers://"), "{finding}");

    let nobody = free_port("127.0.0.1").unwrap();
    let error = probe(ZooKeeperConfig::new([format!("127.0.0.1:{nobody}")]).unwrap()).unwrap_err();
    assert_eq!(error.kind, NodeErrorKind::Unreachable, "{error}");
    assert!(error.detail.contains("refused"), "{error}");
}

#[test]
fn tls_files_are_checked_before_anything_connects() {
    let files = Certificates::new();
    let started = |config: ZooKeeperConfig| {
        ZooKeeperNode::start(config, real_env().unwrap(), Protections::default()).unwrap_err()
    };
    let config = || ZooKeeperConfig::from_url("zookeepers://127.0.0.1").unwrap();
    assert!(matches!(started(config()), StoreConfigError::Setting { key: "caFile", .. }));
    let odd = ZooKeeperConfig::new(["a..b"]).unwrap().ca_file(files.path("ca.crt"));
    assert!(matches!(started(odd), StoreConfigError::Address { number: 1, .. }));
    assert!(matches!(started(config().ca_file("/nowhere")), StoreConfigError::TlsFile { .. }));
    assert!(matches!(started(config().ca_file(files.path("client.key"))), StoreConfigError::TlsFile { .. }));
    let no_key = config().ca_file(files.path("ca.crt"));
    let error = started(no_key.client_certificate(files.path("client.crt"), files.path("ca.crt")));
    assert!(error.to_string().contains("no valid private key"), "{error}");
}

#[test]
fn redis_is_not_mistaken_for_a_frozen_member() {
    let redis = RedisServer::start().unwrap();
    let node = start(ZooKeeperConfig::new([redis.address()]).unwrap());

    eventually("the error names the protocol", || {
        block_on(Arc::clone(&node).probe()).unwrap_err().detail.contains("another protocol")
    });
}
