//! Users, and the errors for denied access.

use redlock::node::{NodeError, NodeErrorKind};
use redlock_testkit::asking::raise;

use super::*;

fn denied(config: EtcdConfig) -> NodeError {
    block_on(start(config.connect_timeout(CONNECT_TIMEOUT)).probe()).unwrap_err()
}

#[test]
fn documented_permissions_suffice_and_missing_ones_are_named() {
    let ensemble = EtcdEnsemble::options().auth().start(1).unwrap();
    let config = config(&ensemble);
    let node = start(config.clone());
    assert!(block_on(Arc::clone(&node).probe()).unwrap().version.unwrap().starts_with("3."));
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
fn fixture_finds_the_leader_despite_authentication() {
    let ensemble = EtcdEnsemble::options().args(["--unsafe-no-fsync"]).auth().start(3).unwrap();
    let first = ensemble.leader().unwrap();

    ensemble.member(first).kill();

    assert_ne!(ensemble.leader().unwrap(), first);
}
