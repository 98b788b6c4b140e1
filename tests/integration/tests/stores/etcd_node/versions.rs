//! Restrictions of current etcd versions, shown on whichever version is installed.

use redlock::preflight::Severity;

use super::relay::Relay;
use super::*;

#[test]
fn a_denied_status_only_hides_version_and_size() {
    let ensemble = start_unsynced(1);
    let relay = Relay::to(ensemble.addresses().remove(0));
    relay.refuses("Status", "etcdserver: permission denied");
    let node = asking_at(&[&relay.address]);

    let identity = block_on(Arc::clone(&node).probe()).unwrap();
    assert!(identity.version.is_none() && identity.instance.is_some(), "{identity:?}");
    let mut findings = block_on(Arc::clone(&node).examine()).unwrap().findings;
    findings.retain(|finding| finding.severity() > Severity::Note);
    assert!(
        matches!(&findings[..], [found] if found.code() == "unreadable-setting" && found.text().starts_with("its version")),
        "{findings:?}"
    );
    lock_once(&node, "a", 1);
}

#[test]
#[ignore = "second tier: needs much CPU time"]
fn a_lease_keeps_a_bounded_number_of_counters() {
    let ensemble = start_unsynced(1);
    let node = start(config(&ensemble));
    for number in 0..=256 {
        eventually("the lock is granted", || fenced(&node, &number.to_string(), 1, 0, 1).is_ok());
    }
    let lease = |number: u32| lease_of(&ensemble, &format!("#redlock:aux:redlock:{number}"));
    assert_eq!(lease(0), lease(1));
    assert_ne!(lease(0), lease(256));
}
