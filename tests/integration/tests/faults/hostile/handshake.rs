//! Servers that send false replies during the handshake or preflight.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use redlock::node::Node;
use redlock::testing::servers::RedisServer;
use redlock_testkit::hostile::{HostileServer, Treatment};
use redlock_testkit::support::eventually;

use crate::hostile::catalogue::{LATE, lies, silences};
use crate::hostile::{assert_heals, assert_no_panic, ends, environment, start, start_within};

/// The commands of a handshake. Listing one that the node does not send is harmless.
const COMMANDS: [&str; 10] = [
    "AUTH",
    "CLIENT",
    "PING",
    "HELLO",
    "INFO SERVER",
    "INFO REPLICATION",
    "TIME",
    "SCRIPT LOAD",
    "EVALSHA",
    "GET",
];

/// For attempts that may end in any way.
const TIMEOUT: Duration = Duration::from_secs(2);

#[test]
fn client_recovers_from_a_bad_identity() {
    assert_recovers_from_bad_replies(&["INFO SERVER"]);
}

#[test]
#[ignore = "second tier: needs much CPU time"]
fn bad_handshake_is_reported_and_the_client_recovers() {
    assert_recovers_from_bad_replies(&COMMANDS);
}

fn assert_recovers_from_bad_replies(commands: &[&'static str]) {
    let (real, env) = (RedisServer::start().unwrap(), environment());
    let url = real.url();
    let password = url.split([':', '@']).nth(2).unwrap();
    for &command in commands {
        // The cases run concurrently, because an unrecognised reply costs a whole timeout.
        let starting = |lie| {
            let server = HostileServer::before(&real);
            server.on(command, Treatment::Replace(lie));
            (start_within(TIMEOUT, &server, &env), server)
        };
        for (node, _server) in lies().into_iter().map(starting).collect::<Vec<_>>() {
            // The probe may succeed if the false reply equals the true one, or is never read.
            if let Err(error) = ends(&env, command, Arc::clone(&node).probe()) {
                assert!(!format!("{error} {error:?}").contains(password), "{command}");
            }
        }
        let server = HostileServer::before(&real);
        server.on(command, Treatment::Replace(b"+x\r\n".to_vec()));
        let node = start(&server, &env);
        let _ = ends(&env, command, Arc::clone(&node).probe());
        server.be_honest();
        assert_heals(&env, &node);
        drop(node);
        eventually("no connection is left", || server.connections() == 0);
        assert_no_panic();
    }
}

#[test]
fn closed_or_silent_login_is_abandoned() {
    assert_abandoned_at(&["AUTH"]);
}

#[test]
#[ignore = "second tier: needs much CPU time"]
fn closed_or_silent_handshake_is_abandoned() {
    assert_abandoned_at(&COMMANDS);
}

fn assert_abandoned_at(commands: &[&'static str]) {
    let (real, env) = (RedisServer::start().unwrap(), environment());
    let mut treatments = silences();
    treatments.extend((0..60).step_by(3).map(Treatment::CutAfter).chain([LATE]));
    let (nodes, servers): (Vec<_>, Vec<_>) = commands
        .iter()
        .flat_map(|&command| treatments.iter().map(move |treatment| (command, treatment.clone())))
        .map(|(command, treatment)| {
            let server = HostileServer::before(&real);
            server.on(command, treatment);
            (start_within(TIMEOUT, &server, &env), server)
        })
        .collect();
    ends(&env, "connecting", join_all(nodes.into_iter().map(Node::probe)));
    for server in servers {
        eventually("no connection is left", || server.connections() == 0);
    }
    assert_no_panic();
}

#[test]
#[ignore = "second tier: needs much CPU time"]
fn malformed_preflight_replies_become_findings() {
    let (real, env) = (RedisServer::start().unwrap(), environment());
    let server = HostileServer::before(&real);
    for (index, command) in ["CONFIG GET", "INFO", "ACL", "TIME"].into_iter().enumerate() {
        // Each false reply is tried on half of the commands, in rotation.
        for lie in lies().into_iter().skip(index % 2).step_by(2) {
            server.be_honest();
            let node = start(&server, &env);
            ends(&env, "connecting", Arc::clone(&node).probe()).unwrap();
            ends(&env, "discarding the handshake's readings", Arc::clone(&node).probe()).unwrap();
            server.on(command, Treatment::Replace(lie));
            let _ = ends(&env, command, Arc::clone(&node).examine());
        }
        assert_no_panic();
    }
}
