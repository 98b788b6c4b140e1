//! Links with a delay.

use std::time::{Duration, Instant};

use redlock_testkit::support::LIMIT;

use super::{Raw, server_and_way};

#[test]
fn delay_keeps_the_message_order() {
    let (_server, network) = server_and_way();
    let proxy = network.proxy(0, 0);
    let mut client = Raw::connect(proxy);
    assert_eq!(client.ask(&["PING"]), "+PONG");
    proxy.delay(Some(Duration::from_millis(20)..Duration::from_millis(60)), 7);
    let started = Instant::now();
    for index in 0..50 {
        client.send(&["ECHO", &index.to_string()]);
    }
    for index in 0..50 {
        client.line();
        assert_eq!(client.line(), index.to_string());
    }
    assert!(started.elapsed() >= Duration::from_millis(40), "requests and replies are late");
}

#[test]
fn ending_a_delay_releases_pending_messages() {
    let (_server, network) = server_and_way();
    let proxy = network.proxy(0, 0);
    let mut client = Raw::connect(proxy);
    assert_eq!(client.ask(&["PING"]), "+PONG");
    proxy.delay(Some(LIMIT * 10..LIMIT * 20), 7);
    client.send(&["PING"]);
    redlock_testkit::support::eventually("it is late", || proxy.waiting() == 1);
    assert!(client.has_nothing());
    proxy.delay(None, 0);
    assert_eq!(client.line(), "+PONG");
}

#[test]
fn connections_share_the_bandwidth() {
    let (_server, network) = server_and_way();
    let proxy = network.proxy(0, 0);
    proxy.limit_bandwidth(100_000);
    let (started, text) = (Instant::now(), "x".repeat(10_000));
    let mut clients = [Raw::connect(proxy), Raw::connect(proxy)];
    clients.iter_mut().for_each(|client| client.send(&["ECHO", &text]));
    for client in &mut clients {
        client.line();
        assert_eq!(client.line(), text);
    }
    assert!(started.elapsed() >= Duration::from_millis(300), "two requests pass, and then the last reply");
}
