//! Servers that are not the expected Redis. `hostile` covers all kinds of false replies.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::sync::atomic::{AtomicU32, Ordering::SeqCst};
use std::thread;

use redlock::node::{Effect, NodeErrorKind};
use redlock_testkit::hostile::{HostileServer, Treatment, is};
use redlock_testkit::support::{eventually, fake_server};

use super::*;

#[test]
fn server_change_during_the_handshake_is_detected() {
    // The id is read again after the first readings, and after the test or the load of the scripts.
    for (has_scripts, read) in [(true, 1), (true, 2), (false, 1), (false, 2)] {
        let server = RedisServer::start().unwrap();
        drop(has_scripts.then(|| connected(config(&server))));
        assert_takeover_is_noticed(&server, read);
    }
}

fn assert_takeover_is_noticed(server: &RedisServer, read: u32) {
    let (way, asked) = (HostileServer::before(server), AtomicU32::new(0));
    let another = format!("redis_version:7.2.4\r\nrun_id:{}\r\n", "0b".repeat(20));
    way.behave(move |request| match is(request, "INFO SERVER") && asked.fetch_add(1, SeqCst) == read {
        true => Treatment::Replace(format!("${}\r\n{another}\r\n", another.len()).into_bytes()),
        false => Treatment::Pass,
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
    // These replies have no call id, which would end each request before its decoder.
    let without = Protections::without("reply_id").unwrap();
    let node = RedisNode::start(redis_config(&way.url()), real_env().unwrap(), without).unwrap();
    block_on(Arc::clone(&node).probe()).unwrap();

    for odd in [
        "+OK\r\n",
        "*2\r\n:0\r\n:0\r\n",
        "*2\r\n:9\r\n:1700000000000000\r\n",
        "*3\r\n:0\r\n:1700000000000000\r\n:0\r\n",
        "-ERR something else\r\n",
        "garbage\r\n",
    ] {
        way.on("EVALSHA", Treatment::Replace(odd.into()));
        let error = acquire(&node, "a", 1, 1_000).unwrap_err();
        assert_eq!(error.effect, Effect::Unknown, "{odd:?}: {error}");
        let kinds = [NodeErrorKind::Protocol, NodeErrorKind::Disconnected];
        assert!(kinds.contains(&error.kind), "{odd:?}: {error}");

        way.be_honest();
        eventually("the connection is replaced", || acquire(&node, "a", 1, 1_000).is_ok());
    }

    // A reply that is valid for one operation can be invalid for another: a release is never stale.
    way.on("EVALSHA", Treatment::Replace(b"*2\r\n:3\r\n:1700000000000000\r\n".to_vec()));
    assert_eq!(release(&node, "a", 1).unwrap_err().kind, NodeErrorKind::Protocol);
}

/// Listens on a free port, and does this with each connection.
fn listen(serve: fn(TcpStream)) -> RedisConfig {
    RedisConfig::new("127.0.0.1").port(fake_server(serve).port()).connect_timeout(CONNECT_TIMEOUT)
}

/// Sends the same reply to every request. One read can contain several requests of a pipeline.
fn repeat(stream: TcpStream, answer: &str) {
    for line in BufReader::new(&stream).split(b'\n').map_while(Result::ok) {
        if line.starts_with(b"*") && (&stream).write_all(answer.as_bytes()).is_err() {
            return;
        }
    }
}

#[test]
fn non_redis_server_is_reported() {
    use NodeErrorKind::{NotReady, Protocol, Unreachable};
    let silent = listen(|stream| {
        thread::park();
        drop(stream);
    });
    let flooding = listen(|mut stream| while stream.write_all(&[0xff; 4_096]).is_ok() {});
    let http = listen(|stream| repeat(stream, "HTTP/1.1 400 Bad Request\r\nContent-Length: 0\r\n\r\n"));

    for (config, kind, what) in [
        (listen(drop), Unreachable, "closed the connection"),
        (listen(|mut stream| drop(stream.read(&mut [0]))), Unreachable, "closed the connection"),
        (flooding, Protocol, "exceeds the size limit"),
        (http, Protocol, "an unknown reply type"),
        (listen(|stream| repeat(stream, "+PONG\r\n")), Protocol, "its replies do not match the requests"),
        (listen(|stream| repeat(stream, ":7\r\n")), Protocol, "its replies do not match the requests"),
        // A proxy without its server replies like this, and may recover.
        (listen(|stream| repeat(stream, "-ERR no\r\n")), NotReady, "refused INFO: ERR no"),
        (silent.connect_timeout(millis(100)), Unreachable, "no reply within 100ms"),
    ] {
        let error = probe(config).unwrap_err();
        assert_eq!((error.kind, error.effect), (kind, Effect::None), "{error}");
        assert!(error.to_string().contains(what), "expected {what:?}: {error}");
    }
}
