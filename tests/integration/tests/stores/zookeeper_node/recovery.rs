//! A running client returns as fast as a new one, and keeps its locks.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::sleep;

use redlock::node::RefusalReason;
use redlock::{Credentials, Locks};
use redlock_testkit::asking::refusal;
use redlock_testkit::network::{Direction, Proxy};
use redlock_testkit::support::LIMIT;

use super::*;

fn sessions(server: &ZooKeeperEnsemble) -> Vec<String> {
    server.children("/redlock/#redlock:sessions").unwrap()
}

/// A client with the default settings.
fn client(network: &Network) -> Locks {
    let url = format!("zookeeper://{}", network.reached_at(0).join(","));
    block_on(Locks::builder().nodes([url]).build()).unwrap()
}

#[track_caller]
fn assert_grants_within(locks: &Locks, limit: Duration) {
    let started = std::time::Instant::now();
    let guard = block_on(locks.lock("free").wait_at_most(LIMIT).acquire()).unwrap();
    assert!(started.elapsed() < limit, "the grant took {:?}", started.elapsed());
    block_on(guard.release()).unwrap();
}

#[test]
fn holder_outlasts_its_connection() {
    let server = ZooKeeperEnsemble::start(1).unwrap();

    replaced_session_stays_open_while_a_holder_relies_on_it(&server);
    holder_reconnects_while_its_credentials_provider_fails(&server);
}

fn replaced_session_stays_open_while_a_holder_relies_on_it(server: &ZooKeeperEnsemble) {
    let network = gateways(&[server]);
    let holder = connected(config_at(&network.reached_at(0), "redlock"));
    counter(acquire(&holder, "a", 1, 50_000));
    let of_holder = sessions(server);
    let idle = connected(config_at(&network.reached_at(0), "redlock"));
    let old = sessions(server);

    network.proxy(0, 0).reset();
    eventually("both have new sessions, and only the holder keeps its old one", || {
        let (kept, new): (Vec<_>, Vec<_>) = sessions(server).into_iter().partition(|id| old.contains(id));
        kept == of_holder && new.len() == 2
    });

    eventually("both are connected", || {
        [&holder, &idle].iter().all(|node| acquire(node, "b", 3, 1_000).is_ok())
    });
    refusal(acquire(&idle, "a", 2, 1_000), RefusalReason::Held);
    assert!(is_granted(&extend(&holder, "a", 1, 50_000)));
}

#[test]
fn old_session_serves_if_it_has_the_last_connection() {
    // Chance decides whether the old session or a new one gets the connection. Each round starts
    // anew, because a replaced session stays open and would need a second connection.
    for _ in 0..4 {
        let server = ZooKeeperEnsemble::options().setting("maxClientCnxns", "1").start(1).unwrap();
        let network = gateways(&[&server]);
        let node = connected(config_at(&network.reached_at(0), "redlock"));
        counter(acquire(&node, "a", 1, 50_000));

        network.proxy(0, 0).reset();
        eventually("the lock is extended", || is_granted(&extend(&node, "a", 1, 50_000)));
    }
}

fn holder_reconnects_while_its_credentials_provider_fails(server: &ZooKeeperEnsemble) {
    static IS_DOWN: AtomicBool = AtomicBool::new(false);
    let provider = |_| async {
        if IS_DOWN.load(Ordering::SeqCst) {
            return Err("the vault is down");
        }
        Ok(Credentials::new("hunter2").username("locker"))
    };

    let network = gateways(&[server]);
    let url = format!("zookeeper://{}", network.proxy(0, 0).reached_at());
    let builder = Locks::builder().nodes([url]).connect_timeout(LIMIT).credentials_provider(provider);
    let locks = block_on(builder.node_timeout(millis(5_000)).build()).unwrap();
    let guard = block_on(locks.lock("with-login").ttl(millis(30_000)).acquire()).unwrap();

    IS_DOWN.store(true, Ordering::SeqCst);
    network.proxy(0, 0).reset();

    // The first request may still use the old connection.
    for _ in 0..2 {
        eventually("the lock is extended", || block_on(guard.extend()).is_ok());
    }
}

#[test]
#[ignore = "second tier: needs real time"]
fn grants_resume_after_a_long_outage_and_go_on() {
    let server = ZooKeeperEnsemble::options().longest_session(millis(40_000)).start(1).unwrap();
    let network = gateways(&[&server; 3]);
    let locks = client(&network);

    shut(&network, 0..3);
    sleep(millis(22_000));
    network.proxies().for_each(Proxy::recover);
    assert_grants_within(&locks, millis(2_000));

    // A gap between heartbeats would show within the touch delay.
    for _ in 0..26 {
        sleep(millis(500));
        assert_grants_within(&locks, millis(1_000));
    }
}

#[test]
#[ignore = "second tier: needs real time"]
fn grants_go_on_after_a_stall_that_keeps_the_connection() {
    let server = ZooKeeperEnsemble::start(1).unwrap();
    let network = gateways(&[&server]);
    let config = config_at(&network.reached_at(0), "redlock").connect_timeout(LIMIT);
    let node = connected(config.touch_delay(millis(6_000)).longest_ttl(millis(51_000)));

    network.proxy(0, 0).cut(Direction::Both);
    sleep(millis(7_000));
    network.proxy(0, 0).mend();
    eventually("grants resume", || is_granted(&acquire(&node, "a", 1, 51_000)));

    for _ in 0..12 {
        sleep(millis(500));
        let started = std::time::Instant::now();
        assert!(is_granted(&extend(&node, "a", 1, 51_000)));
        assert!(started.elapsed() < millis(1_000));
    }
}

#[test]
#[ignore = "second tier: needs real time"]
fn frozen_member_is_left_and_not_awaited_again() {
    let server = ZooKeeperEnsemble::start(1).unwrap();
    let network = gateways(&[&server; 3]);
    shut(&network, [1, 2]);
    let locks = client(&network);

    network.proxies().for_each(Proxy::recover);
    network.proxy(0, 0).cut(Direction::Both);
    assert_grants_within(&locks, millis(2_500));
}
