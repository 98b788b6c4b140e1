//! A fault that never fires fails its test.

use std::panic::{AssertUnwindSafe, catch_unwind};

use redlock_testkit::armed::ArmedFault;
use redlock_testkit::network::{Barrier, Network, Proxy, Treatment};

use super::{Raw, server_and_way};

/// Each kind of fault, for the command `ECHO hit`.
const FAULTS: [fn(&Proxy) -> ArmedFault; 5] = [
    |proxy| proxy.falsify(|request| if request[0] == "ECHO" { Treatment::Lose } else { Treatment::Pass }),
    |proxy| proxy.lose_reply_to("ECHO"),
    |proxy| proxy.before_request(|request| request[0] == "ECHO", || {}),
    |proxy| proxy.rewrite_requests(|line| (line == "hit").then(|| "hot".to_owned())),
    |proxy| proxy.rewrite_replies(|line| (line == "hit").then(|| "hot".to_owned())),
];

#[track_caller]
fn assert_reports_one_miss<T>(fixture: T) {
    let panic = catch_unwind(AssertUnwindSafe(|| drop(fixture))).unwrap_err();
    let message = panic.downcast_ref::<String>().unwrap();
    assert_eq!(message.matches(file!()).count(), 1, "{message}");
}

#[test]
fn fault_that_never_fires_is_reported_with_its_location() {
    let (server, _) = server_and_way();
    for arm in FAULTS {
        let network = Network::start(&[server.address()], 1).unwrap();
        arm(network.proxy(0, 0));

        assert_eq!(Raw::connect(network.proxy(0, 0)).ask(&["PING"]), "+PONG");
        assert_reports_one_miss(network);
    }
    assert_reports_one_miss(Barrier::default());
}

#[test]
fn fault_that_fires_does_not_hide_the_one_it_replaced() {
    let (_server, network) = server_and_way();
    let proxy = network.proxy(0, 0);
    proxy.falsify(|_| Treatment::Lose);
    proxy.falsify(|_| Treatment::Replace(b"+x\r\n".into()));

    assert_eq!(Raw::connect(proxy).ask(&["PING"]), "+x");
    assert_reports_one_miss(network);
}

#[test]
fn repeated_reply_fires_only_with_its_copy() {
    let (_server, network) = server_and_way();
    let fault = network.proxy(0, 0).falsify(|_| Treatment::Repeat);
    let mut client = Raw::connect(network.proxy(0, 0));

    assert_eq!(client.ask(&["PING"]), "+PONG");
    assert!(!fault.has_fired());
    assert_eq!(client.ask(&["DBSIZE"]), "+PONG");
    assert!(fault.has_fired());
}

#[test]
fn fired_and_excused_faults_pass() {
    let (server, _) = server_and_way();
    for arm in FAULTS {
        let network = Network::start(&[server.address()], 2).unwrap();
        let fault = arm(network.proxy(0, 0));
        arm(network.proxy(1, 0)).may_miss("no client uses this proxy");

        let mut client = Raw::connect(network.proxy(0, 0));
        client.send(&["ECHO", "hit"]);
        fault.wait();
    }
}
