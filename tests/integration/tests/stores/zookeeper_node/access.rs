//! Digest authentication, TLS, and the errors for denied access.

use redlock::node::NodeErrorKind;
use redlock::testing::servers::{RedisServer, free_port};
use redlock_testkit::servers::Servers;
use redlock_testkit::support::{Certificates, patient};

use super::*;
use crate::every_store::stores;

fn probe(config: ZooKeeperConfig) -> Result<(), NodeError> {
    block_on(start(config).probe()).map(drop)
}

#[test]
fn acl_and_mutual_tls_work_and_explain_failures() {
    let files = Certificates::new();
    let secured = stores::zookeeper().start_with_tls(&files, true);
    let Servers::ZooKeeper(ensemble) = &secured.servers else { unreachable!("it is a ZooKeeper") };
    let address = &secured.address;

    let plain = config(ensemble, "user");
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

    let config = ZooKeeperConfig::from_url(&format!("zookeepers://{address}/some/where")).unwrap();
    let config = config.ca_file(files.path("ca.crt")).connect_timeout(CONNECT_TIMEOUT);
    let node = connected(config.client_certificate(files.path("client.crt"), files.path("client.key")));
    counter(acquire(&node, "a", 1, 20_000));
    assert!(ensemble.data("/some/where/redlock/a/lock").unwrap().is_some());

    let stopped = format!("127.0.0.1:{}", free_port("127.0.0.1").unwrap());
    let builder = patient().nodes([format!("zookeepers://{address},{stopped}")]).tls(files.mutual());
    let nodes = block_on(builder.look()).unwrap();
    eventually("only the stopped member is absent", || {
        let report = block_on(builder.preflight(&nodes)).unwrap();
        matches!(report.absent_members(), [absent] if absent.detail.contains(&stopped))
    });

    // TLS at the port of plain text, and plain text at that of TLS.
    let member = ensemble.member(0).address();
    let wrong = ZooKeeperConfig::new([&member]).unwrap().ca_file(files.path("ca.crt"));
    assert_eq!(probe(wrong.connect_timeout(CONNECT_TIMEOUT)).unwrap_err().kind, NodeErrorKind::Tls);
    let wrong = ZooKeeperConfig::new([address]).unwrap().connect_timeout(CONNECT_TIMEOUT);
    let builder = patient().zookeeper(wrong);
    let report = diagnose(&builder);
    let finding = report.findings().iter().find(|found| found.code() == "unreachable").unwrap();
    assert_eq!(finding.error().unwrap().kind, NodeErrorKind::NotReady);
    assert!(finding.advice().unwrap().contains("zookeepers://"), "{finding}");

    let nobody = free_port("127.0.0.1").unwrap();
    let error = probe(ZooKeeperConfig::new([format!("127.0.0.1:{nobody}")]).unwrap()).unwrap_err();
    assert_eq!(error.kind, NodeErrorKind::Unreachable, "{error}");
    assert!(error.detail.contains("refused"), "{error}");
}

#[test]
fn redis_is_not_mistaken_for_a_frozen_member() {
    let redis = RedisServer::start().unwrap();
    let node = start(ZooKeeperConfig::new([redis.address()]).unwrap());

    eventually("the error names the protocol", || {
        block_on(Arc::clone(&node).probe()).unwrap_err().detail.contains("another protocol")
    });
}
