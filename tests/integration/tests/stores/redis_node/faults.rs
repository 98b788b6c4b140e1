//! Servers that lose their scripts, stop, hang and return.

use futures::FutureExt;
use redlock::node::{Effect, NodeErrorKind};
use redlock::testing::servers::free_port;
use redlock_testkit::asking::acquisition;
use redlock_testkit::hostile::{HostileServer, Treatment};
use redlock_testkit::support::eventually;

use super::*;

#[test]
fn node_reconnects_to_a_restarted_server() {
    let (server, node) = server();
    let before = block_on(Arc::clone(&node).probe()).unwrap();
    server.kill();
    let late = start(config(&server));
    assert_eq!(block_on(Arc::clone(&late).probe()).unwrap_err().kind, NodeErrorKind::Unreachable);
    eventually("a new attempt was refused", || {
        let error = acquire(&node, "a", 1, 60_000).unwrap_err();
        (error.kind, error.effect) == (NodeErrorKind::Unreachable, Effect::None)
            && error.to_string().contains("connection refused")
    });
    assert_eq!(release(&node, "a", 1).unwrap_err().kind, NodeErrorKind::Unreachable);
    server.restart().unwrap();
    eventually("it is connected again", || acquire(&node, "a", 1, 60_000).is_ok());
    assert_ne!(block_on(Arc::clone(&node).probe()).unwrap().instance, before.instance);
    eventually("who came before the server is connected", || acquire(&late, "b", 1, 60_000).is_ok());
}

#[test]
fn dead_connection_is_replaced_despite_a_long_ttl() {
    let server = RedisServer::start().unwrap();
    let way = HostileServer::before(&server);
    let node = connected(redis_config(&way.url()).connect_timeout(millis(2_000)));
    way.behave(|request| {
        if request.contains(&"redlock:a".to_owned()) { Treatment::SilentAfter(0) } else { Treatment::Pass }
    });
    let error = acquire(&node, "a", 1, 600_000).unwrap_err();
    // The TTL alone would allow for 10 s.
    assert!(error.detail.contains("no reply to any request") && !error.detail.contains("10s"), "{error}");
}

#[test]
fn missing_script_is_loaded_despite_the_receipt() {
    let server = RedisServer::start().unwrap();
    let way = HostileServer::before(&server);
    way.behave(|request| {
        if request[0] == "EVALSHA" && request.len() == 3 {
            Treatment::Replace(b"$-1\r\n".to_vec())
        } else {
            Treatment::Pass
        }
    });
    let node = connected(redis_config(&way.url()));
    assert_eq!(acquire(&node, "a", 1, 60_000).unwrap_err().kind, NodeErrorKind::NotReady);
    eventually("the scripts are loaded", || acquire(&node, "a", 1, 60_000).is_ok());
}

#[test]
fn a_server_that_loads_scripts_slowly_gets_more_time() {
    let server = RedisServer::start().unwrap();
    let way = HostileServer::before(&server);
    // All scripts together take longer than the timeout.
    way.on("SCRIPT LOAD", Treatment::Late(millis(50)));
    let node = start(redis_config(&way.url()).connect_timeout(millis(500)));
    let first = block_on(Arc::clone(&node).probe()).unwrap_err();
    assert!(first.to_string().contains("connectTimeout"), "{first}");
    eventually("it is connected", || acquire(&node, "a", 1, 60_000).is_ok());
}

#[test]
fn unread_reply_keeps_the_connection_open() {
    let (server, node) = server();
    let before = connections(&server);
    let mut reply = Arc::clone(&node).acquire(acquisition("a", 1, 60_000));
    let early = (&mut reply).now_or_never();
    // Longer than a silent connection is kept.
    std::thread::sleep(CONNECT_TIMEOUT + millis(1_000));
    assert!(is_granted(&acquire(&node, "b", 1, 60_000)));
    assert!(is_granted(&early.unwrap_or_else(|| block_on(reply))));
    assert_eq!(connections(&server), before);
}

#[test]
fn dropped_node_closes_its_connection_and_ends_its_tasks() {
    let env = real_env().unwrap();
    let server = RedisServer::start().unwrap();
    let start = |config| RedisNode::start(config, Arc::clone(&env), Protections::default()).unwrap();
    let [idle, hung] = [(); 2].map(|()| start(config(&server)));
    for node in [&idle, &hung] {
        block_on(Arc::clone(node).probe()).unwrap();
    }
    drop(idle);
    eventually("its connection is closed", || connections(&server).len() == 1);
    server.pause().unwrap();
    let mut reply = Arc::clone(&hung).acquire(acquisition("a", 1, 60_000));
    assert!((&mut reply).now_or_never().is_none());
    drop((reply, hung));
    drop(start(RedisConfig::new("127.0.0.1").port(free_port("127.0.0.1").unwrap())));
    eventually("nothing uses the environment", || Arc::strong_count(&env) == 1);
    server.resume().unwrap();
    eventually("the server has no client", || connections(&server).is_empty());
}
