//! Links that are cut and mended.

use std::io::{ErrorKind, Write as _};
use std::time::Duration;

use redlock_testkit::network::Direction;
use redlock_testkit::support::eventually;

use super::{Raw, exists, server_and_way};

#[test]
fn cut_requests_are_buffered_and_arrive_late() {
    let (server, network) = server_and_way();
    let proxy = network.proxy(0, 0);
    let mut client = Raw::connect(proxy);
    assert_eq!(client.ask(&["PING"]), "+PONG");
    eventually("nothing waits", || proxy.waiting() == 0);
    proxy.cut(Direction::Requests);
    client.send(&["SET", "a", "1"]);
    client.send(&["SET", "b", "1"]);
    eventually("both are held", || proxy.waiting() == 2);
    assert!(!exists(&server, "a"));
    proxy.mend();
    assert_eq!([client.line(), client.line()], ["+OK", "+OK"]);
    assert!(exists(&server, "a") && exists(&server, "b"));
}

#[test]
fn buffered_request_outlives_its_client() {
    let (server, network) = server_and_way();
    let proxy = network.proxy(0, 0);
    let mut client = Raw::connect(proxy);
    assert_eq!(client.ask(&["PING"]), "+PONG");
    proxy.cut(Direction::Both);
    client.send(&["SET", "late", "1"]);
    eventually("it is held", || proxy.waiting() == 1);
    drop(client);
    assert!(!exists(&server, "late"));
    proxy.mend();
    eventually("it arrives", || exists(&server, "late"));
}

#[test]
fn cut_replies_are_buffered_while_commands_run() {
    let (server, network) = server_and_way();
    let proxy = network.proxy(0, 0);
    let mut client = Raw::connect(proxy);
    assert_eq!(client.ask(&["PING"]), "+PONG");
    proxy.cut(Direction::Replies);
    client.send(&["SET", "a", "1"]);
    eventually("it is run", || exists(&server, "a"));
    eventually("its reply is held", || proxy.waiting() == 1);
    assert!(client.has_nothing());
    proxy.mend();
    assert_eq!(client.line(), "+OK");
}

#[test]
fn new_connection_hangs_until_the_cut_is_mended() {
    let (server, network) = server_and_way();
    let proxy = network.proxy(0, 0);
    proxy.cut(Direction::Replies);
    let mut given_up = Raw::connect(proxy);
    given_up.send(&["SET", "never", "1"]);
    drop(given_up);
    let mut patient = Raw::connect(proxy);
    patient.send(&["SET", "a", "1"]);
    eventually("the proxy has accepted both during the cut", || proxy.traffic() == 2);
    patient.stream.set_read_timeout(Some(Duration::from_millis(50))).unwrap();
    let silence = patient.stream.peek(&mut [0]).unwrap_err();
    assert!(matches!(silence.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut));
    assert!(!exists(&server, "a"));
    patient.stream.set_read_timeout(None).unwrap();
    proxy.mend();
    assert_eq!(patient.line(), "+OK");
    // The abandoned connection was opened first, so its command would have run by now.
    assert!(!exists(&server, "never"));
}

#[test]
fn buffer_is_bounded() {
    const ENOUGH: usize = 64 * 1024 * 1024;
    let (_server, network) = server_and_way();
    let proxy = network.proxy(0, 0);
    let mut client = Raw::connect(proxy);
    assert_eq!(client.ask(&["PING"]), "+PONG");

    proxy.cut(Direction::Requests);
    client.stream.set_write_timeout(Some(Duration::from_millis(500))).unwrap();
    // An endless value.
    client.write(b"*2\r\n$4\r\nECHO\r\n$9223372036854775807\r\n");

    let (chunk, mut written) = (vec![b'x'; 64 * 1024], 0);
    let stopped = loop {
        match client.stream.write(&chunk) {
            Ok(count) => written += count,
            Err(error) => break error,
        }
        assert!(written < ENOUGH, "all of it is taken");
    };
    assert!(matches!(stopped.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut), "{stopped}");
}

#[test]
fn a_reset_ends_connections_at_both_ends_and_new_ones_work() {
    let (server, network) = server_and_way();
    let proxy = network.proxy(0, 0);
    let mut client = Raw::connect(proxy);
    assert_eq!(client.ask(&["PING"]), "+PONG");
    proxy.cut(Direction::Requests);
    client.send(&["SET", "lost", "1"]);
    eventually("it is held", || proxy.waiting() == 1);
    proxy.reset();
    let error = client.stream.peek(&mut [0]).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::ConnectionReset);
    eventually("nothing is held", || proxy.waiting() == 0);
    proxy.mend();
    assert_eq!(Raw::connect(proxy).ask(&["PING"]), "+PONG");
    assert!(!exists(&server, "lost"));
}

#[test]
fn crash_leaves_old_connections_silent() {
    let (server, network) = server_and_way();
    let proxy = network.proxy(0, 0);
    let mut old = Raw::connect(proxy);
    assert_eq!(old.ask(&["CLIENT", "SETNAME", "old"]), "+OK");

    proxy.crash();
    proxy.recover();
    old.send(&["SET", "lost", "1"]);

    assert_eq!(Raw::connect(proxy).ask(&["PING"]), "+PONG");
    assert!(old.has_nothing());
    assert!(!exists(&server, "lost"));
    assert!(server.command(&["CLIENT", "LIST"]).unwrap().text().unwrap().contains("name=old"));
}
