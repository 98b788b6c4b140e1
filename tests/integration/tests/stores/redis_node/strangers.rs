//! Servers that are not the expected Redis. `hostile` covers all kinds of false replies.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::atomic::{AtomicU32, Ordering::SeqCst};
use std::thread;

use redlock::node::{Effect, NodeErrorKind};
use redlock_testkit::hostile::{Deed, HostileServer, is};
use redlock_testkit::support::eventually;

use super::*;

#[test]
fn server_change_during_the_handshake_is_detected() {
    // The id is read again after the test for the scripts, and after their load.
    for (has_scripts, read) in [(true, 1), (false, 1), (false, 2)] {
        let server = RedisServer::start().unwrap();
        drop(has_scripts.then(|| connected(config(&server))));
        assert_takeover_is_noticed(&server, read);
    }
}

fn assert_takeover_is_noticed(server: &RedisServer, read: u32) {
    let (way, asked) = (HostileServer::before(server), AtomicU32::new(0));
    let another = format!("redis_version:7.2.4\r\nrun_id:{}\r\n", "0b".repeat(20));
    way.behave(move |request| match is(request, "INFO SERVER") && asked.fetch_add(1, SeqCst) == read {
        true => Deed::Replace(format!("${}\r\n{another}\r\n", another.len()).into_bytes()),
        false => Deed::Pass,
    });
    let node = start(redis_config(&way.url()));
    let error = block_on(Arc::clone(&node).probe()).unwrap_err();
    assert_eq!((error.kind, error.effect), (NodeErrorKind::NotReady, Effect::None), "{error}");
    eventually("it is connected to the second", || is_granted(&acquire(&node, "a", 1, 1_000)));
}

#[test]
fn malformed_reply_has_an_unknown_effect() {
    let server = RedisServer::start().unwrap();
    let way = HostileServer::before(&server);
    let node = connected(redis_config(&way.url()));
    for odd in [
        "+OK\r\n",
        "*2\r\n:0\r\n:0\r\n",
        "*2\r\n:9\r\n:1700000000000000\r\n",
        "*3\r\n:0\r\n:1700000000000000\r\n:0\r\n",
        "-ERR something else\r\n",
        "garbage\r\n",
    ] {
        way.on("EVALSHA", Deed::Replace(odd.into()));
        let error = acquire(&node, "a", 1, 1_000).unwrap_err();
        assert_eq!(error.effect, Effect::Unknown, "{odd:?}: {error}");
        let kinds = [NodeErrorKind::Protocol, NodeErrorKind::Disconnected];
        assert!(kinds.contains(&error.kind), "{odd:?}: {error}");
        way.be_honest();
        eventually("the connection is replaced", || acquire(&node, "a", 1, 1_000).is_ok());
    }
    // A reply that is valid for one operation can be invalid for another: a release is never stale.
    way.on("EVALSHA", Deed::Replace(b"*2\r\n:3\r\n:1700000000000000\r\n".to_vec()));
    assert_eq!(release(&node, "a", 1).unwrap_err().kind, NodeErrorKind::Protocol);
}

/// Listens on a free port, and does this with each connection.
fn listen(serve: fn(TcpStream)) -> RedisConfig {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            thread::spawn(move || serve(stream));
        }
    });
    RedisConfig::new("127.0.0.1").port(port)
}

/// Sends the same reply to every request.
fn repeat(mut stream: TcpStream, answer: &str) {
    while stream.read(&mut [0; 4_096]).is_ok_and(|read| read > 0) {
        if stream.write_all(answer.as_bytes()).is_err() {
            return;
        }
    }
}

#[test]
fn non_redis_server_is_reported() {
    let silent = listen(|stream| {
        thread::park();
        drop(stream);
    });
    for (config, what) in [
        (listen(drop), ""),
        (listen(|mut stream| drop(stream.read(&mut [0]))), ""),
        (listen(|mut stream| while stream.write_all(&[0xff; 4_096]).is_ok() {}), ""),
        (listen(|stream| repeat(stream, "HTTP/1.1 400 Bad Request\r\nContent-Length: 0\r\n\r\n")), ""),
        (listen(|stream| repeat(stream, "+PONG\r\n")), ""),
        (listen(|stream| repeat(stream, ":7\r\n")), ""),
        (listen(|stream| repeat(stream, "-ERR no\r\n")), ""),
        (silent.connect_timeout(millis(100)), "no reply within 100ms"),
    ] {
        let error = probe(config).unwrap_err();
        assert_eq!(error.effect, Effect::None);
        let kinds = [NodeErrorKind::Protocol, NodeErrorKind::Unreachable];
        assert!(kinds.contains(&error.kind) && error.to_string().contains(what), "{error}");
        assert!(error.to_string().len() > "127.0.0.1:65535: ".len() + 10, "{error}");
    }
}
