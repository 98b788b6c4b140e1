//! Lost replies, and links that are redirected.

use redlock::testing::servers::RedisServer;
use redlock_testkit::support::eventually;

use super::{Raw, encoded, exists, server_and_way};

#[test]
fn command_runs_although_its_reply_is_lost() {
    let (server, network) = server_and_way();
    let proxy = network.proxy(0, 0);
    let mut client = Raw::connect(proxy);
    assert_eq!(client.ask(&["PING"]), "+PONG");
    proxy.lose_next_reply();
    // The second command runs too, and its reply is lost with the first.
    client.write(&[encoded(&["SET", "a", "1"]), encoded(&["SET", "b", "1"])].concat());
    eventually("it is lost", || !proxy.is_losing_a_reply());
    eventually("both are run", || exists(&server, "a") && exists(&server, "b"));
    client.assert_ends_without_a_word();
    assert_eq!(Raw::connect(proxy).ask(&["PING"]), "+PONG", "one reply is lost and no other");
}

#[test]
fn push_message_is_not_a_reply() {
    let (server, network) = server_and_way();
    let proxy = network.proxy(0, 0);
    let mut client = Raw::connect(proxy);
    client.send(&["HELLO", "3"]);
    assert!(client.line().starts_with('%'));
    client.send(&["CLIENT", "TRACKING", "ON", "BCAST"]);
    while client.line() != "+OK" {}

    proxy.lose_reply_to("PING");
    server.command(&["SET", "a", "1"]).unwrap();
    let push: Vec<_> = (0..6).map(|_| client.line()).collect();
    assert_eq!(push, [">2", "$10", "invalidate", "*1", "$1", "a"]);

    // Replies still match their commands after the push.
    assert_eq!(client.ask(&["ECHO", "b"]), "$1");
    assert_eq!(client.line(), "b");

    // The reply to a subscription comes as a push too.
    client.send(&["SUBSCRIBE", "channel"]);
    assert_eq!(client.line(), ">3");
    (0..5).for_each(|_| drop(client.line()));
    assert_eq!(client.ask(&["ECHO", "c"]), "$1");
    assert_eq!(client.line(), "c");

    client.send(&["PING"]);
    client.assert_ends_without_a_word();
}

#[test]
fn redirect_applies_from_the_next_request() {
    let (server, network) = server_and_way();
    let other = RedisServer::start().unwrap();
    let proxy = network.proxy(0, 0);
    let mut client = Raw::connect(proxy);
    assert_eq!(client.ask(&["SET", "a", "1"]), "+OK");

    // The old server replies to the request that was sent before the redirect.
    client.send(&["BRPOPLPUSH", "from", "to", "0"]);
    eventually("it has arrived, and waits for an element", || {
        let clients = server.command(&["INFO", "clients"]).unwrap();
        clients.text().unwrap().lines().any(|line| line == "blocked_clients:1")
    });

    proxy.lead_to(&other.address());
    client.send(&["INCR", "a"]);
    eventually("it waits for the reply to the one before", || proxy.waiting() == 1);

    server.command(&["RPUSH", "from", "x"]).unwrap();
    assert_eq!([client.line(), client.line(), client.line()], ["$1", "x", ":1"]);
    assert_eq!(client.ask(&["INCR", "a"]), ":2");
    assert_eq!(server.command(&["GET", "a"]).unwrap().text(), Some("1"));
}
