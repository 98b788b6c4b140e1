//! One node with falsified replies. Every operation ends, only a valid grant counts, and the node
//! recovers afterwards.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{BoxFuture, join_all};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::test_runner::TestRunner;
use redlock::backend::redis::RedisNode;
use redlock::env::Env;
use redlock::node::{
    Fence, Incarnation, Mark, MarkRequest, Node, NodeError, NodeSetConfig, ReleaseRequest, Reply,
};
use redlock::testing::servers::RedisServer;
use redlock_testkit::asking::{RETENTION, acquisition, extension, from_now, name, owner, raising};
use redlock_testkit::hostile::{HostileServer, Treatment};
use redlock_testkit::support::{eventually, redis_config};

use crate::hostile::catalogue::{lies, silences};
use crate::hostile::{assert_heals, assert_no_panic, cases, connected, connected_with, ends, environment};

/// The result of an operation, as far as it matters to a holder.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Came {
    Granted,
    Answered,
    Failed,
}

type Operation = fn(Arc<RedisNode>) -> BoxFuture<'static, Came>;

/// The operations of a node. The first six run a script.
const OPERATIONS: [(&str, Operation); 9] = [
    ("acquire", |node| node.acquire(acquisition("a", 1, 10_000)).map(vote).boxed()),
    ("acquire with a fence", |node| {
        let mut request = acquisition("a", 1, 10_000);
        request.fence = Some(Fence::new(1, 1, RETENTION));
        node.acquire(request).map(vote).boxed()
    }),
    ("extend", |node| node.extend(extension("a", 1, 10_000)).map(vote).boxed()),
    ("raise", |node| node.raise(raising("a", 1, 9)).map(vote).boxed()),
    ("release", |node| {
        node.release(ReleaseRequest::new(name("a"), owner(1), Some(from_now(0)))).map(answered).boxed()
    }),
    ("inspect", |node| node.inspect(name("a")).map(answered).boxed()),
    ("mark", |node| {
        let config = NodeSetConfig::new(1, 1, 1, 1, Duration::from_secs(30));
        let mark = Mark::Init { incarnation: Incarnation::new(7), floor: 1 };
        node.mark(MarkRequest::new(config, mark)).map(answered).boxed()
    }),
    ("probe", |node| node.probe().map(answered).boxed()),
    ("examine", |node| node.examine().map(answered).boxed()),
];

fn vote(reply: Result<Reply, NodeError>) -> Came {
    if let Ok(Reply::Granted(_)) = reply { Came::Granted } else { answered(reply) }
}

fn answered<T>(result: Result<T, NodeError>) -> Came {
    result.map_or(Came::Failed, |_| Came::Answered)
}

/// A new node, whose server falsifies a reply that this operation needs.
fn deceived_in(
    operation: &str,
    treatment: Treatment,
    real: &RedisServer,
    server: &HostileServer,
    env: &Arc<dyn Env>,
) -> Arc<RedisNode> {
    // A node writes a marker only if it has the restart guard, and the server lacks that marker.
    let is_guarded = operation == "mark";
    if is_guarded {
        real.command(&["FLUSHALL"]).unwrap();
    }

    server.be_honest();
    let node = connected_with(redis_config(&server.url()).restart_guard(is_guarded), env);
    if operation == "examine" {
        ends(env, "discarding the handshake's readings", Arc::clone(&node).probe()).unwrap();
    }

    // Without the restart guard, a probe does not run a script.
    server.on(if operation == "probe" { "TIME" } else { "EVALSHA" }, treatment);
    node
}

#[test]
#[ignore = "second tier: needs much CPU time"]
fn malformed_replies_never_grant_hang_or_leak() {
    let (real, env) = (RedisServer::start().unwrap(), environment());
    let server = HostileServer::before(&real);

    // Each false reply is tried on a third of the operations, in rotation.
    for (index, lie) in lies().into_iter().enumerate() {
        for (what, run) in OPERATIONS.into_iter().skip(index % 3).step_by(3) {
            let node = deceived_in(what, Treatment::Replace(lie.clone()), &real, &server, &env);
            let came = ends(&env, what, run(node));
            let start = String::from_utf8_lossy(&lie[..lie.len().min(60)]).into_owned();
            assert_ne!(came, Came::Granted, "{what}: {start:?}");
        }
        assert_no_panic();
    }

    eventually("no connection is left", || server.connections() == 0);
    let node = connected(&server, &env);
    server.on("EVALSHA", Treatment::Replace(b"*2\r\n:9\r\n:9\r\n".to_vec()));
    assert_eq!(ends(&env, "acquiring", OPERATIONS[0].1(Arc::clone(&node))), Came::Failed);
    server.be_honest();
    assert_heals(&env, &node);
}

#[test]
fn endless_reply_fails_and_the_client_reconnects() {
    let (real, env) = (RedisServer::start().unwrap(), environment());
    // The cases run concurrently, because each waits for the node's timeout.
    let nodes: Vec<_> = silences()
        .into_iter()
        .flat_map(|treatment| [0, 2, 4].map(|operation| (treatment.clone(), OPERATIONS[operation])))
        .map(|(treatment, operation)| {
            let server = HostileServer::before(&real);
            (connected(&server, &env), server, treatment, operation)
        })
        .collect();

    let running = nodes.iter().map(|(node, server, treatment, (_, run))| {
        // The handshake's scripts have no keys. Silence there would last for the long connect
        // timeout of the tests.
        let treatment = treatment.clone();
        server.behave(move |request| {
            if request[0] == "EVALSHA" && request[2] != "0" { treatment.clone() } else { Treatment::Pass }
        });
        run(Arc::clone(node))
    });
    let came = ends(&env, "operations without answers", join_all(running));

    for ((_, _, treatment, (what, _)), came) in nodes.iter().zip(came) {
        assert_eq!(came, Came::Failed, "{what} {treatment:?}");
    }

    for (node, server, ..) in nodes {
        server.be_honest();
        eventually("the server is found again", || {
            ends(&env, "inspecting", Arc::clone(&node).inspect(name("a"))).is_ok()
        });
        drop(node);
        eventually("no connection is left", || server.connections() == 0);
    }
    assert_no_panic();
}

#[test]
#[ignore = "second tier: needs much CPU time"]
fn truncated_reply_fails_the_request() {
    let (real, env) = (RedisServer::start().unwrap(), environment());
    let server = HostileServer::before(&real);
    for (what, run) in OPERATIONS.into_iter().take(6) {
        for count in 0.. {
            let node = connected(&server, &env);
            server.on("EVALSHA", Treatment::CutAfter(count));
            if ends(&env, what, run(node)) != Came::Failed {
                // The whole reply has arrived.
                assert!(count >= 16, "{what} took {count} bytes for an answer");
                break;
            }
            assert!(count < 100, "no reply is that long");
        }
    }
    assert_no_panic();
}

#[test]
#[ignore = "second tier: needs much CPU time"]
fn unsolicited_replies_never_grant() {
    let (real, env) = (RedisServer::start().unwrap(), environment());
    let server = HostileServer::before(&real);
    for lie in lies() {
        // An extra reply matches either no request or the next one.
        for treatment in [Treatment::Append(lie.clone()), Treatment::Precede(lie.clone())] {
            let node = connected(&server, &env);
            real.command(&["SET", "redlock:a", "theirs", "PX", "60000"]).unwrap();
            server.on("EVALSHA", treatment);
            for _ in 0..3 {
                assert_ne!(ends(&env, "acquiring", OPERATIONS[0].1(Arc::clone(&node))), Came::Granted);
            }
        }
        assert_no_panic();
    }
}

/// A well-formed frame of RESP2 or RESP3.
fn frame() -> impl Strategy<Value = Vec<u8>> {
    let number = prop_oneof![
        Just(0_i64),
        1..6_i64,
        Just(1_700_000_000_000_000),
        Just(-1),
        Just(i64::MIN),
        Just(i64::MAX),
        any::<i64>()
    ];
    let leaf = prop_oneof![
        6 => number.prop_map(|number| format!(":{number}\r\n").into_bytes()),
        1 => any::<f64>().prop_map(|number| format!(",{number}\r\n").into_bytes()),
        1 => any::<u128>().prop_map(|number| format!("({number}\r\n").into_bytes()),
        1 => vec(any::<u8>(), 0..40).prop_map(|bytes| [format!("${}\r\n", bytes.len()).into_bytes(), bytes, b"\r\n".to_vec()].concat()),
        1 => "[ -~]{0,30}".prop_map(|text| format!("+{text}\r\n").into_bytes()),
        1 => "[ -~]{0,30}".prop_map(|text| format!("-{text}\r\n").into_bytes()),
        1 => prop_oneof![Just("$-1\r\n"), Just("*-1\r\n"), Just("_\r\n"), Just("#t\r\n"), Just(",nan\r\n")].prop_map(|text| text.as_bytes().to_vec()),
    ];
    leaf.prop_recursive(4, 24, 5, |inner| {
        (
            prop_oneof![6 => Just('*'), 1 => Just('~'), 1 => Just('>'), 1 => Just('%'), 1 => Just('|')],
            vec(inner, 0..5),
        )
            .prop_map(|(kind, items)| {
                let count = if "%|".contains(kind) { items.len() / 2 } else { items.len() };
                [format!("{kind}{count}\r\n").into_bytes(), items.concat()].concat()
            })
    })
}

/// A frame of which bytes have been changed, taken away or added.
fn damaged() -> impl Strategy<Value = Vec<u8>> {
    let grant = Just(b"*3\r\n:0\r\n:1700000000000000\r\n:12345\r\n".to_vec());
    (
        prop_oneof![grant, frame()],
        vec((any::<prop::sample::Index>(), any::<u8>(), 0..3_u8), 0..4),
        any::<bool>(),
    )
        .prop_map(|(mut bytes, changes, ends)| {
            for (at, byte, how) in changes {
                let at = at.index(bytes.len() + 1);
                match how {
                    0 if at < bytes.len() => bytes[at] = byte,
                    1 if at < bytes.len() => drop(bytes.remove(at)),
                    _ => bytes.insert(at, byte),
                }
            }
            if ends {
                bytes.extend_from_slice(b"\r\n");
            }
            bytes
        })
}

/// Whether these bytes begin with a valid grant: a clock since 2001, or an array of two or three
/// integers, the first of them 0, a clock and perhaps a counter within their ranges.
fn is_grant(bytes: &[u8]) -> bool {
    let mut lines = bytes.split(|&byte| byte == b'\n').map(|line| line.strip_suffix(b"\r"));
    let mut number = |lead: u8| -> Option<i64> {
        let line = lines.next()??;
        let (first, rest) = line.split_first()?;
        if *first == lead { std::str::from_utf8(rest).ok()?.parse().ok() } else { None }
    };
    let mut read = || {
        let count = number(b'*')?;
        let (code, clock) = (number(b':')?, number(b':')?);
        let counter = if count == 3 { number(b':')? } else { 1 };
        let valid = |number: i64| (1..1 << 53).contains(&number);
        Some((2..=3).contains(&count) && code == 0 && valid(clock) && valid(counter))
    };
    let array = read().unwrap_or(false);
    let clock = bytes.strip_prefix(b":").and_then(|rest| {
        std::str::from_utf8(rest.split(|&byte| byte == b'\n').next()?).ok()?.trim_end().parse::<i64>().ok()
    });
    array || clock.is_some_and(|clock| (1_000_000_000_000_000..1 << 53).contains(&clock))
}

#[test]
fn random_reply_grants_only_if_it_is_a_valid_grant() {
    let (real, env) = (RedisServer::start().unwrap(), environment());
    let server = HostileServer::before(&real);
    let answer = prop_oneof![frame(), damaged(), vec(any::<u8>(), 1..80)];
    let operation = prop::sample::select(OPERATIONS.to_vec());
    let run = TestRunner::new(cases(150)).run(&(operation, answer), |((what, run), answer)| {
        // Closing the connection ends the wait for the rest of an incomplete frame.
        let node = deceived_in(what, Treatment::ReplaceAndClose(answer.clone()), &real, &server, &env);
        let came = ends(&env, what, run(node));
        prop_assert!(came != Came::Granted || is_grant(&answer), "{} was granted", what);
        assert_no_panic();
        Ok(())
    });
    run.unwrap();
}
