//! Replies that are too deep or too long. These tests have their own process, because it could
//! crash.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use redlock::node::Node;
use redlock::testing::servers::RedisServer;
use redlock_testkit::hostile::{HostileServer, Treatment, is};
use redlock_testkit::isolated;
use redlock_testkit::support::eventually;

use crate::hostile::catalogue::nested;
use crate::hostile::{acquire, assert_heals, assert_no_panic, connected, ends, environment, name, start};

/// A nesting depth that the client must refuse like any malformed reply. Our own replies are one
/// level deep.
const SURVIVED: usize = 1_000;

/// Far more than the longest reply that a client reads, and all buffers on the way.
const MAX_FLOOD_BYTES: usize = 64 << 20;

#[test]
fn deeply_nested_reply_is_refused() {
    isolated(|| refuses_nesting(SURVIVED));
}

fn refuses_nesting(levels: usize) {
    let (real, env) = (RedisServer::start().unwrap(), environment());
    let server = HostileServer::before(&real);
    let node = start(&server, &env);
    ends(&env, "connecting", Arc::clone(&node).probe()).unwrap();
    for answer in [nested(levels), format!("{}:0\r\n", "*2\r\n:0\r\n".repeat(levels)).into_bytes()] {
        eventually("the node is connected", || ends(&env, "probing", Arc::clone(&node).probe()).is_ok());
        server.on("EVALSHA", Treatment::Replace(answer));
        assert!(ends(&env, "acquiring", acquire(Arc::clone(&node), "a")).is_err());
        server.be_honest();
        assert_heals(&env, &node);
    }
    assert_no_panic();
}

#[test]
fn a_flood_ends_with_the_connection_while_a_request_waits() {
    isolated(|| ends_floods(false));
}

#[test]
fn a_flood_ends_with_an_idle_connection() {
    isolated(|| ends_floods(true));
}

fn ends_floods(idle: bool) {
    let (real, env) = (RedisServer::start().unwrap(), environment());
    let server = HostileServer::before(&real);
    let node = connected(&server, &env);

    let logins = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&logins);
    server.proxy().spy(move |request| {
        counter.fetch_add(usize::from(is(request, "AUTH")), Ordering::SeqCst);
    });

    let heads = [("$1000000000000\r\n", "x"), ("*1000000000\r\n", ":0\r\n"), ("+", "x"), ("", ":0\r\n")];
    for (head, again) in heads {
        assert_heals(&env, &node);
        let earlier_logins = logins.load(Ordering::SeqCst);
        let earlier_bytes = server.sent();

        // The unsolicited data follows a valid reply.
        let truth = if idle { "*4\r\n:2\r\n:1700000000000000\r\n:-2\r\n:0\r\n" } else { "" };
        let head = format!("{truth}{head}");
        let chunk = again.repeat(100_000 / again.len());
        let flood = Treatment::Endless(head.clone().into(), chunk.into(), Duration::from_millis(10));
        server.behave(move |request| {
            if request.contains(&"redlock:a".to_owned()) { flood.clone() } else { Treatment::Pass }
        });

        let inspection = ends(&env, "inspecting", Arc::clone(&node).inspect(name("a")));
        assert_eq!(inspection.is_ok(), idle, "{head:?}: {inspection:?}");

        eventually("the connection is replaced", || {
            logins.load(Ordering::SeqCst) > earlier_logins && server.connections() == 1
        });
        let bytes = server.sent() - earlier_bytes;
        assert!(bytes < MAX_FLOOD_BYTES, "{head:?}: the connection has taken {bytes} bytes");
    }
    assert_heals(&env, &node);
    assert_no_panic();
}
