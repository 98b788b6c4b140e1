//! A silent connection is replaced, and one to a member that is only slow stays.

use std::thread::sleep;
use std::time::Instant;

use futures::FutureExt as _;
use redlock::Locks;
use redlock_testkit::network::{Direction, Proxy};
use redlock_testkit::support::LIMIT;

use super::relay::Relay;
use super::*;

/// A client with the default timeouts.
fn default_client(addresses: &[String]) -> Locks {
    block_on(Locks::builder().nodes([url(addresses)]).start_without_quorum().build()).unwrap()
}

#[test]
fn silent_connection_is_replaced_and_ends_its_watch() {
    let ensemble = start_unsynced(1);
    assert!(is_granted(&acquire(&start(config(&ensemble)), "held", 1, 600_000)));
    let network = gateways(&ensemble.addresses());
    let locks = default_client(&network.reached_at(0));
    let node = &locks.nodes()[0];

    let mut watch = None;
    eventually("a watch stands", || {
        watch = block_on(Arc::clone(node).watch(name("held"))).ok();
        watch.is_some()
    });
    network.proxy(0, 0).crash();
    network.proxy(0, 0).recover();

    // An extension waits for half of its time, so its own timeout does not end it.
    let error = extend(node, "held", 1, 600_000).unwrap_err();
    assert!(error.detail.contains("no reply to any request"), "{error}");
    assert_eq!(error.effect, redlock::node::Effect::None, "only the read before the extension was sent");

    block_on(watch.unwrap()).unwrap_err();
    eventually("a new connection serves", || is_granted(&extend(node, "held", 1, 600_000)));
}

#[test]
#[ignore = "second tier: needs real time"]
fn restart_of_gateways_stops_no_leader() {
    for members in [1, 3] {
        let ensemble = start_unsynced(members);
        let network = gateways(&ensemble.addresses());
        let locks = default_client(&network.reached_at(0));

        // The renewals are spread over their whole interval.
        let mut leaders = Vec::new();
        for number in 0..12 {
            leaders.push(block_on(locks.election(format!("e{number}")).campaign()).unwrap());
            sleep(millis(280));
        }

        network.proxies().for_each(Proxy::crash);
        sleep(millis(1_800));
        network.proxies().for_each(Proxy::recover);

        let returned = Instant::now();
        while returned.elapsed() < millis(7_000) {
            for leader in &leaders {
                assert_eq!(leader.stop_requested().now_or_never(), None, "with {members} members");
            }
            sleep(millis(20));
        }
    }
}

#[test]
#[ignore = "second tier: needs real time"]
fn running_client_returns_soon_after_a_long_outage() {
    let ensemble = start_unsynced(3);

    // New connections are either reset, or hang.
    std::thread::scope(|scope| {
        for (lock, do_attempts_hang) in [("reset", false), ("hanging", true)] {
            let network = gateways(&ensemble.addresses());
            scope.spawn(move || {
                let locks = default_client(&network.reached_at(0));
                network.proxies().for_each(Proxy::crash);
                if do_attempts_hang {
                    network.proxies().for_each(|gateway| gateway.cut(Direction::Both));
                    network.proxies().for_each(Proxy::recover);
                }
                block_on(locks.lock(lock).wait_at_most(millis(20_000)).acquire()).unwrap_err();

                network.proxies().for_each(Proxy::crash);
                network.proxies().for_each(Proxy::mend);
                network.proxies().for_each(Proxy::recover);
                let returned = Instant::now();
                let _guard = block_on(locks.lock(lock).wait_at_most(LIMIT).acquire()).unwrap();
                assert!(returned.elapsed() < millis(3_000), "{lock}: {:?}", returned.elapsed());
            });
        }
    });
}

#[test]
#[ignore = "second tier: needs real time"]
fn slow_request_keeps_its_connection_although_pings_are_denied() {
    let ensemble = start_unsynced(1);
    let relay = Relay::to(ensemble.member(0).address());
    relay.refuses("Health/Check", "etcdserver: permission denied");
    let locks = default_client(std::slice::from_ref(&relay.address));
    let node = &locks.nodes()[0];
    assert!(is_granted(&acquire(node, "a", 1, 15_000)));

    // Writes wait, as during an election or a defragmentation.
    let slow = gateways(&ensemble.addresses());
    slow.proxy(0, 0).delay(Some(millis(1_500)..millis(1_501)), 0);
    relay.divert("LeaseGrant", slow.proxy(0, 0).reached_at());

    let vote = extend(node, "a", 1, 15_000);
    assert!(is_granted(&vote), "{vote:?}");
}

#[test]
#[ignore = "second tier: needs real time"]
fn idle_node_sends_one_request_in_five_seconds() {
    let ensemble = start_unsynced(3);
    let relays: Vec<_> = ensemble.addresses().into_iter().map(Relay::to).collect();
    let addresses: Vec<_> = relays.iter().map(|relay| relay.address.as_str()).collect();
    let node = asking_at(&addresses);
    block_on(Arc::clone(&node).examine()).unwrap();

    relays.iter().for_each(|relay| relay.refuses("", "etcdserver: permission denied"));
    sleep(millis(11_000));

    for relay in &relays {
        assert!((1..=3).contains(&relay.given()), "{} requests", relay.given());
    }
}

#[test]
fn extension_of_a_long_key_leaves_time_for_a_retry() {
    let ensemble = start_unsynced(1);
    let node = start(config(&ensemble));
    assert!(is_granted(&acquire(&node, "held", 1, 600_000)));

    ensemble.member(0).pause().unwrap();
    let mut request = redlock_testkit::asking::extension("held", 1, 600_000);
    request.deadline = redlock_testkit::asking::from_now(12_000);
    let started = Instant::now();
    block_on(Arc::clone(&node).extend(request)).unwrap_err();

    assert!(started.elapsed() < millis(9_000), "{:?}", started.elapsed());
}

#[test]
fn slow_extension_may_take_more_than_half_of_its_time() {
    let ensemble = start_unsynced(1);
    let network = gateways(&ensemble.addresses());
    let locks = default_client(&network.reached_at(0));
    let node = &locks.nodes()[0];
    assert!(is_granted(&acquire(node, "held", 1, 600_000)));

    // Each of its three steps takes more than a sixth of the time.
    network.proxy(0, 0).delay(Some(millis(700)..millis(701)), 0);
    let mut request = redlock_testkit::asking::extension("held", 1, 600_000);
    request.deadline = redlock_testkit::asking::from_now(7_000);
    let started = Instant::now();
    let vote = block_on(Arc::clone(node).extend(request));

    assert!(is_granted(&vote), "{vote:?}");
    assert!(started.elapsed() > millis(3_500), "{:?}", started.elapsed());
}
