//! Users, certificates, and the errors for denied access.

use redlock::node::{NodeError, NodeErrorKind};
use redlock::{StoreConfigError, TlsFiles};
use redlock_testkit::asking::raise;
use redlock_testkit::support::Certificates;

use super::*;

fn denied(config: EtcdConfig) -> NodeError {
    block_on(start(config.connect_timeout(CONNECT_TIMEOUT)).probe()).unwrap_err()
}

#[test]
fn documented_permissions_suffice_and_missing_ones_are_named() {
    let ensemble = EtcdEnsemble::options().auth().start(1).unwrap();
    let config = config(&ensemble);
    let node = start(config.clone());
    block_on(Arc::clone(&node).probe()).unwrap();
    let first = counter(fenced(&node, "a", 1, 0, 1));
    counter(raise(&node, "a", 1, first + 1));
    assert!(release(&node, "a", 1).unwrap().was_held);
    let findings = block_on(Arc::clone(&node).examine()).unwrap().findings;
    let said: Vec<_> = findings.iter().map(ToString::to_string).collect();
    assert!(said.contains(&"this user can read all required keys".to_owned()), "{said:?}");

    let wrong = denied(config.clone().password("hunter2"));
    assert_eq!(wrong.kind, NodeErrorKind::Denied, "{wrong}");
    assert!(!wrong.to_string().contains("hunter2"), "{wrong}");
    let nobody = denied(EtcdConfig::new(ensemble.addresses()).unwrap());
    assert_eq!(nobody.kind, NodeErrorKind::Denied, "{nobody}");
    let elsewhere = start(config.prefix("billing"));
    let error = fenced(&elsewhere, "a", 1, 0, 1).unwrap_err();
    assert_eq!(error.kind, NodeErrorKind::Denied, "{error}");
    let findings = block_on(elsewhere.examine()).unwrap().findings;
    assert!(findings.iter().any(|finding| finding.to_string().contains("billing:")), "{findings:?}");

    // A restart invalidates the auth tokens, so the user logs in again.
    ensemble.member(0).kill();
    ensemble.member(0).restart().unwrap();
    eventually("it has logged in again", || fenced(&node, "b", 1, 0, 1).is_ok());
    assert!(!format!("{node:?}").contains(ensemble.password()));
}

#[test]
fn with_tls_both_sides_must_trust_each_other() {
    let files = Certificates::new();
    let ensemble = EtcdEnsemble::options().tls(files.server(true)).start(1).unwrap();
    let config = config(&ensemble);
    let trusting = TlsFiles::platform().ca(files.path("ca.crt"));
    let mutual = trusting.clone().cert(files.path("client.crt")).key(files.path("client.key"));

    let node = start(config.clone().tls(mutual.clone()));
    let identity = block_on(Arc::clone(&node).probe()).unwrap();
    assert!(identity.version.unwrap().starts_with("3."));
    lock_once(&node, "a", 1);
    let findings = block_on(Arc::clone(&node).examine()).unwrap().findings;
    assert!(findings.iter().any(|finding| finding.to_string() == "encrypted"), "{findings:?}");

    let unknown = denied(config.clone().tls(trusting.clone()));
    assert!(!matches!(unknown.kind, NodeErrorKind::Protocol), "{unknown}");
    let distrusted = denied(config.clone().tls(TlsFiles::platform()));
    assert_eq!(distrusted.kind, NodeErrorKind::Tls, "{distrusted}");
    let plain = denied(EtcdConfig::new(ensemble.addresses()).unwrap());
    assert!(plain.detail.contains("TLS"), "{plain}");

    // Invalid files are reported before any connection.
    let refused = |tls: TlsFiles| {
        EtcdNode::start(config.clone().tls(tls), real_env().unwrap(), Protections::default()).unwrap_err()
    };
    let missing = refused(TlsFiles::platform().ca(files.path("none.crt")));
    assert!(matches!(missing, StoreConfigError::TlsFile { .. }), "{missing}");
    let swapped = refused(trusting.clone().cert(files.path("client.key")).key(files.path("client.crt")));
    assert!(matches!(swapped, StoreConfigError::TlsFile { .. }), "{swapped}");
    let mut half = mutual;
    half.key = None;
    let half = refused(half);
    assert!(matches!(half, StoreConfigError::TlsIncomplete { .. }), "{half}");
}

#[test]
fn fixture_finds_the_leader_despite_authentication() {
    let ensemble = EtcdEnsemble::options().args(["--unsafe-no-fsync"]).auth().start(3).unwrap();
    let first = ensemble.leader().unwrap();

    ensemble.member(first).kill();

    assert_ne!(ensemble.leader().unwrap(), first);
}
