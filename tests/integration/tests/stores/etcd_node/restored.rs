//! A client with a login, whose ensemble is replaced by one that does not know its token.

use std::time::Duration;

use super::relay::Relay;
use super::*;

/// Returns an ensemble, and one with the same login that ignores the tokens of the first.
fn start_original_and_restored() -> [EtcdEnsemble; 2] {
    let options = EtcdEnsemble::options().auth().args(["--unsafe-no-fsync", "--bcrypt-cost=4"]);
    let [original, restored] = [(); 2].map(|()| options.start(1).unwrap());

    let login = format!(r#"{{"name":"{}","password":"{}"}}"#, EtcdEnsemble::USER, original.password());
    restored.ask("auth/user/changepw", &login).unwrap();
    for _ in 0..30 {
        original.put("filler", "x").unwrap();
    }
    [original, restored]
}

fn start_through(gateway: &str, ensemble: &EtcdEnsemble) -> Arc<EtcdNode> {
    let url = ensemble.url().replace(&ensemble.addresses()[0], gateway);
    let node = start(EtcdConfig::from_url(&url).unwrap().connect_timeout(CONNECT_TIMEOUT));
    eventually("the node connects", || block_on(Arc::clone(&node).probe()).is_ok());
    node
}

fn assert_first_vote_is_quarantined(node: &Arc<EtcdNode>) {
    eventually("the node votes again", || {
        let Ok(vote) = acquire(node, "a", 1, 60_000) else { return false };
        refusal(Ok(vote), RefusalReason::Quarantined);
        true
    });
}

#[test]
fn slow_login_after_a_refused_token_causes_no_second_login() {
    // With its higher Raft index, the second server refuses the token promptly, as after an
    // ordinary restart.
    let [second, first] = start_original_and_restored();
    let relay = Relay::to(first.addresses().remove(0));
    let node = start_through(&relay.address, &second);
    let earlier_logins = relay.calls("Authenticate");
    let logins = || relay.calls("Authenticate") - earlier_logins;

    let _held = relay.hold_next("Authenticate");
    relay.divert("", second.addresses().remove(0));
    block_on(Arc::clone(&node).probe()).unwrap_err();

    eventually("the node tests its token", || relay.calls("Watch") > 0 || logins() > 1);
    // A login that the refusal causes would follow within a round trip.
    std::thread::sleep(Duration::from_millis(200));
    assert_eq!(logins(), 1);
}

#[test]
#[ignore = "second tier: needs real time"]
fn ignored_token_is_replaced_after_a_reconnect() {
    let [original, restored] = start_original_and_restored();
    let network = gateways(&original.addresses());
    let gateway = network.proxy(0, 0);
    let node = start_through(&gateway.reached_at(), &original);

    gateway.lead_to(&restored.addresses()[0]);
    original.member(0).kill();
    assert_first_vote_is_quarantined(&node);
}

#[test]
#[ignore = "second tier: needs real time"]
fn ignored_token_is_replaced_behind_a_proxy_that_keeps_the_connection() {
    let [original, restored] = start_original_and_restored();
    let relay = Relay::to(original.addresses().remove(0));
    let node = start_through(&relay.address, &original);

    relay.divert("", restored.addresses().remove(0));
    assert_first_vote_is_quarantined(&node);
}
