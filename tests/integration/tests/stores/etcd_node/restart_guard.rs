//! The id that every grant compares.

use super::relay::Relay;
use super::*;

/// Leaves the store as one on which no client has had the restart guard.
pub(crate) fn delete_id(ensemble: &EtcdEnsemble) {
    // This is `#redlock:id` in base64.
    ensemble.ask("kv/deleterange", r#"{"key":"I3JlZGxvY2s6aWQ="}"#).unwrap();
}

#[test]
fn grant_and_query_notice_a_loss_that_the_revision_hides() {
    let ensemble = start_unsynced(1);
    let [acquiring, inspecting] = [(); 2].map(|()| start(config(&ensemble)));
    lock_once(&acquiring, "a", 1);
    lock_once(&inspecting, "a", 1);

    delete_id(&ensemble);
    refusal(acquire(&acquiring, "a", 2, 60_000), RefusalReason::Quarantined);
    block_on(inspecting.inspect(name("a"))).unwrap_err();
    assert_eq!(ensemble.lock_keys().unwrap(), [""; 0]);
}

#[test]
fn healthy_acquire_takes_one_lease_and_one_transaction() {
    let ensemble = start_unsynced(1);
    let relay = Relay::to(ensemble.member(0).address());
    let node = asking_at(&[&relay.address]);

    // The node's own probe reads the id once.
    eventually("the node has started", || relay.calls("Txn") > 0);
    assert!(is_granted(&acquire(&node, "first", 1, 60_000)));

    let calls = || ["LeaseGrant", "Txn", "LeaseTimeToLive"].map(|method| relay.calls(method));
    let [grants, transactions, lease_reads] = calls();
    assert!(is_granted(&acquire(&node, "second", 1, 60_000)));
    assert_eq!(calls(), [grants + 1, transactions + 1, lease_reads]);
}
