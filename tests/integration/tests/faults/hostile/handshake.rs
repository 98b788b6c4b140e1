//! Servers that send false replies during the handshake or preflight.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::Duration;

use futures::executor::block_on;
use futures::future::join_all;
use redlock::backend::redis::RedisConfig;
use redlock::node::{Examination, Node};
use redlock::testing::servers::RedisServer;
use redlock_testkit::armed::ArmedFault;
use redlock_testkit::hostile::{HostileServer, Treatment, is};
use redlock_testkit::support::{eventually, patient, redis_config};

use crate::hostile::catalogue::{LATE, lies, silences};
use crate::hostile::{assert_heals, assert_no_panic, ends, environment, start_with};

/// The commands of a handshake with the restart guard.
const COMMANDS: [&str; 7] =
    ["AUTH", "INFO SERVER", "INFO REPLICATION", "TIME", "SCRIPT LOAD", "EVALSHA", "GET"];

/// Every lie about these must fail the handshake. For the others, some lies are valid replies, such
/// as `+OK` to a login.
const ESSENTIAL: [&str; 3] = ["INFO SERVER", "INFO REPLICATION", "TIME"];

/// For attempts that may end in any way.
const TIMEOUT: Duration = Duration::from_secs(2);

fn marked_server() -> RedisServer {
    let server = RedisServer::start().unwrap();
    drop(block_on(patient().nodes([server.url()]).restart_guard(true).init()).unwrap());
    server
}

fn guarded(server: &HostileServer) -> RedisConfig {
    redis_config(&server.url()).restart_guard(true)
}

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
    let real = marked_server();
    let env = environment();
    let url = real.url();
    let password = url.split([':', '@']).nth(2).unwrap();
    let truth = ends(&env, "probing", start_with(redis_config(&url), &env).probe()).unwrap().instance;

    for &command in commands {
        // The cases run concurrently, because an unrecognised reply costs a whole timeout.
        let starting = |lie| {
            let server = HostileServer::before(&real);
            let fault = server.on(command, Treatment::Replace(lie));
            (start_with(guarded(&server).connect_timeout(TIMEOUT), &env), server, fault)
        };
        for (node, _server, fault) in lies().into_iter().map(starting).collect::<Vec<_>>() {
            fault.wait();
            match ends(&env, command, Arc::clone(&node).probe()) {
                Ok(identity) => {
                    assert!(!ESSENTIAL.contains(&command), "the client has accepted {fault}");
                    assert_eq!(identity.instance, truth, "{fault}");
                }
                Err(error) => assert!(!format!("{error} {error:?}").contains(password), "{fault}"),
            }
        }

        let server = HostileServer::before(&real);
        let fault = server.on(command, Treatment::Replace(b"invalid\r\n".to_vec()));
        let node = start_with(guarded(&server), &env);
        ends(&env, command, Arc::clone(&node).probe()).expect_err(command);
        fault.wait();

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
    let real = marked_server();
    let env = environment();
    let mut treatments = silences();
    treatments.extend((0..60).step_by(3).map(Treatment::CutAfter).chain([LATE]));
    let (nodes, servers, faults): (Vec<_>, Vec<_>, Vec<_>) = commands
        .iter()
        .flat_map(|&command| treatments.iter().map(move |treatment| (command, treatment.clone())))
        .map(|(command, treatment)| {
            let server = HostileServer::before(&real);
            let fault = match treatment {
                Treatment::Late(_) => on_first(&server, command, treatment),
                _ => server.on(command, treatment),
            };
            (start_with(guarded(&server).connect_timeout(TIMEOUT), &env), server, fault)
        })
        .collect();

    faults.iter().for_each(|fault| fault.wait());
    ends(&env, "connecting", join_all(nodes.into_iter().map(Node::probe)));
    for server in servers {
        eventually("no connection is left", || server.connections() == 0);
    }
    assert_no_panic();
}

/// One late reply delays the whole pipeline. The delays of several would add up in the proxy, which
/// notices a closed connection only after the last of them.
fn on_first(server: &HostileServer, command: &'static str, treatment: Treatment) -> ArmedFault {
    let has_fired = AtomicBool::new(false);
    server.behave(move |request| match is(request, command) && !has_fired.swap(true, SeqCst) {
        true => treatment.clone(),
        false => Treatment::Pass,
    })
}

#[test]
#[ignore = "second tier: needs much CPU time"]
fn malformed_preflight_replies_become_findings_or_errors() {
    // The default user may run CONFIG GET and ACL GETUSER, and its password makes preflight ask for
    // the latter.
    let real = RedisServer::options().arg("--requirepass", "secret").start().unwrap();
    let env = environment();
    let server = HostileServer::before(&real);
    let connect = || {
        server.be_honest();
        let node =
            start_with(redis_config(&format!("redis://:secret@{}", server.proxy().reached_at())), &env);
        ends(&env, "connecting", Arc::clone(&node).probe()).unwrap();
        ends(&env, "discarding the handshake's readings", Arc::clone(&node).probe()).unwrap();
        node
    };
    assert!(!has_unreadable(&ends(&env, "examining", connect().examine()).unwrap()));

    for (index, command) in ["CONFIG GET", "INFO", "ACL", "TIME"].into_iter().enumerate() {
        let is_optional = matches!(command, "CONFIG GET" | "ACL");

        // Each false reply is tried on half of the commands, in rotation.
        for lie in lies().into_iter().skip(index % 2).step_by(2) {
            // Other lies may be invalid frames, which end the connection.
            let is_status = lie.starts_with(b"+");
            let node = connect();
            let fault = server.on(command, Treatment::Replace(lie));

            match ends(&env, command, node.examine()) {
                Ok(examination) => assert!(has_unreadable(&examination), "{fault}: {examination:?}"),
                Err(error) => assert!(!(is_optional && is_status), "{fault}: {error}"),
            }
        }
        assert_no_panic();
    }
}

fn has_unreadable(examination: &Examination) -> bool {
    examination.findings.iter().any(|found| found.code() == "unreadable-setting")
}
