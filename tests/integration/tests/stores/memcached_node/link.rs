//! The connection: authentication, failures and cleanup.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::thread;
use std::time::Duration;

use redlock::node::{Effect, NodeErrorKind};
use redlock_testkit::resolver::Resolver;
use redlock_testkit::support::fake_server;

use super::*;

#[test]
fn killed_server_fails_fast_and_dropped_nodes_leak_nothing() {
    let (server, node) = server();
    server.kill();
    eventually("it is noticed", || {
        acquire(&node, "a", 1, 60_000).is_err_and(|error| error.kind == NodeErrorKind::Unreachable)
    });
    server.restart().unwrap();
    eventually("it is connected again", || is_granted(&acquire(&node, "a", 2, 60_000)));

    let connections = || stat(&server, "curr_connections");
    let before = connections();
    let nodes: Vec<_> = (0..5).map(|_| probe(config(&server)).unwrap()).collect();
    assert!(connections() > before);
    drop(nodes);
    eventually("all connections are closed", || connections() == before);
}

#[test]
fn server_authenticates_its_users() {
    let server = MemcachedServer::options().user("locker", "pw:#/").start().unwrap();
    let node = probe(config(&server)).unwrap();
    assert!(is_granted(&acquire(&node, "a", 1, 60_000)));
    let plain = || MemcachedConfig::new("127.0.0.1").port(server.port()).connect_timeout(CONNECT_TIMEOUT);
    for config in [plain(), plain().login("locker", "hunter2")] {
        let error = probe(config).unwrap_err();
        assert_eq!(error.kind, NodeErrorKind::Denied, "{error}");
        assert!(!error.to_string().contains("hunter2"));
    }
}

#[test]
fn a_server_that_cannot_be_a_node_is_refused() {
    let server = MemcachedServer::options().arg("-C").start().unwrap();
    let error = probe(config(&server)).unwrap_err();
    assert_eq!(error.kind, NodeErrorKind::Unsupported);
    assert!(error.to_string().contains("-C"), "{error}");
}

/// Listens on a free port, and does this with each connection.
fn listen(serve: impl Fn(TcpStream) + Copy + Send + 'static) -> MemcachedConfig {
    MemcachedConfig::new("127.0.0.1").port(fake_server(serve).port()).connect_timeout(CONNECT_TIMEOUT)
}

#[test]
fn non_memcached_server_is_reported() {
    const OLD: &[u8] =
        b"STAT pid 1\r\nSTAT uptime 1\r\nSTAT time 1700000000\r\nSTAT version 1.4.39\r\nEND\r\nERROR\r\n";

    for (answer, closes, kind) in [
        (&b"HTTP/1.1 400 Bad Request\r\n\r\n"[..], true, NodeErrorKind::Protocol),
        (b"\xff\xfe\x00\r\n", false, NodeErrorKind::Protocol),
        (b"STORED\r\nSTORED\r\nSTORED\r\n", false, NodeErrorKind::Protocol),
        (&[b'x'; 5_000], false, NodeErrorKind::Protocol),
        (b"-ERR unknown command\r\n", false, NodeErrorKind::Protocol),
        (b"ERROR\r\n", false, NodeErrorKind::Unsupported),
        (OLD, false, NodeErrorKind::Unsupported),
        (b"END\r\nEND\r\n", false, NodeErrorKind::Protocol),
        (b"", true, NodeErrorKind::Unreachable),
        (b"", false, NodeErrorKind::Unreachable),
    ] {
        let config = listen(move |mut stream| {
            while stream.read(&mut [0; 1_024]).is_ok_and(|read| read > 0) {
                if stream.write_all(answer).is_err() || closes {
                    return;
                }
            }
        });
        // A silent server costs the whole timeout.
        let is_silent = answer.is_empty() && !closes;
        let error = probe(if is_silent { config.connect_timeout(millis(100)) } else { config }).unwrap_err();
        assert_eq!(error.kind, kind, "{:?}: {error}", String::from_utf8_lossy(answer));
    }

    let config = MemcachedConfig::new("no-such-host.invalid");
    let node = MemcachedNode::start(config, Resolver::new(&[]), Protections::default()).unwrap();
    let error = block_on(node.probe()).unwrap_err();
    assert_eq!(error.kind, NodeErrorKind::Unreachable);
    assert!(error.to_string().contains("no-such-host.invalid"), "{error}");
}

/// Imitates memcached until a lock is requested, and then sends `answer`.
fn betray(stream: TcpStream, answer: &[u8]) {
    let (mut writer, mut has_betrayed) = (stream.try_clone().unwrap(), false);
    for line in BufReader::new(stream).lines().map_while(Result::ok) {
        let echo = format!("NF {}\r\n", line.rsplit(' ').next().unwrap());
        let reply: &[u8] = match line.split(' ').next() {
            Some("stats") if line == "stats" => {
                b"STAT pid 1\r\nSTAT uptime 9\r\nSTAT time 1700000000\r\nSTAT version 1.6.18\r\nEND\r\n"
            }
            Some("stats") => b"STAT evictions off\r\nEND\r\n",
            Some("md") if !has_betrayed => echo.as_bytes(),
            Some("add") => {
                has_betrayed = true;
                answer
            }
            _ => continue,
        };
        if writer.write_all(reply).is_err() {
            return;
        }
    }
}

#[test]
fn malformed_or_missing_reply_has_an_unknown_effect() {
    let answers: [&[u8]; 8] = [
        b"STORED\r\nSTORED\r\n",
        b"STORED\r\nVA 40 c1 t9\r\nxx\r\n\r\n",
        b"HD\r\nEN\r\n",
        b"\0\0\0\0\r\n",
        b"ERROR\r\n",
        b"EN\r\nEN\r\nEN\r\nEN\r\nEN\r\n",
        b"STORED\r\nVA 40 c1 t9\r\n",
        b"",
    ];

    // The cases run concurrently, because some wait for the node's timeout.
    thread::scope(|scope| {
        for answer in answers {
            scope.spawn(move || {
                let node = probe(listen(move |stream| betray(stream, answer)).restart_guard(false)).unwrap();
                let error = acquire(&node, "a", 1, 60_000).unwrap_err();
                assert_eq!(error.effect, Effect::Unknown, "{:?}: {error}", String::from_utf8_lossy(answer));
            });
        }
    });
}

#[test]
fn clock_reading_has_correct_bounds() {
    let (_server, node) = server();
    let reading = node.clock().unwrap();
    assert!(reading.most - reading.least >= 1_000_000);
    let wall = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap().as_micros() as i64;
    let ours = (redlock::Instant::now().as_nanos() / 1_000) as i64;
    // The server follows the wall clock in whole seconds, with an error of one second at either
    // end.
    let off = wall - ours;
    assert!(reading.least - 2_000_000 <= off && off <= reading.most + 2_000_000, "{reading:?} {off}");
}

#[test]
fn clock_that_fell_behind_is_read_again() {
    let (server, env) = (MemcachedServer::start().unwrap(), MovedEnv::new());
    let node = MemcachedNode::start(config(&server), env.clone(), Protections::default()).unwrap();
    eventually("it is connected", || block_on(Arc::clone(&node).probe()).is_ok());
    let before = node.clock().unwrap().least;
    env.skip(Duration::from_secs(1_000));
    eventually("the estimate follows", || {
        (995..1_005).contains(&((before - node.clock().unwrap().least) / 1_000_000))
    });
}
