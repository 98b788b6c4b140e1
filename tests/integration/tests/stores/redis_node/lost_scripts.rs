//! Servers that lose their scripts, as after `SCRIPT FLUSH`.

use redlock::node::{Effect, NodeErrorKind};
use redlock::testing::servers::RedisFleet;
use redlock_testkit::on_every_redis;
use redlock_testkit::redis_kind::RedisKind;
use redlock_testkit::support::{LONG, eventually, patient};

use super::*;
use crate::busy::Busy;

on_every_redis!(
    flushed_scripts_are_reloaded,
    a_new_connection_loads_scripts_only_if_they_are_missing,
    busy_connection_outlasts_flushes,
    no_call_notices_a_flush,
);

fn flush(server: &RedisServer) {
    server.command(&["SCRIPT", "FLUSH"]).unwrap();
}

fn flushed_scripts_are_reloaded(redis: RedisKind) {
    let server = redis.options().start().unwrap();
    let (node, before) = (connected(config(&server)), connections(&server));
    flush(&server);
    let error = acquire(&node, "a", 1, 60_000).unwrap_err();
    assert_eq!((error.kind, error.effect), (NodeErrorKind::NotReady, Effect::None), "{error}");
    assert!(error.to_string().contains("No matching script; the server has lost the scripts"), "{error}");
    assert!(server.keys().unwrap().is_empty());
    eventually("the scripts are loaded", || acquire(&node, "a", 1, 60_000).is_ok());
    assert_eq!(connections(&server), before, "on the same connection");
}

fn a_new_connection_loads_scripts_only_if_they_are_missing(redis: RedisKind) {
    let server = redis.options().start().unwrap();
    let node = connected(config(&server));
    say(&server, &["CONFIG", "RESETSTAT"]);
    let _busy = Busy::start(&server, node.clone());
    say(&server, &["CLIENT", "KILL", "TYPE", "normal"]);
    eventually("it is connected again", || acquire(&node, "a", 1, 60_000).is_ok());
    assert!(!say(&server, &["INFO", "commandstats"]).contains("cmdstat_script"));
    flush(&server);
    say(&server, &["CLIENT", "KILL", "TYPE", "normal"]);
    eventually("the scripts are loaded", || acquire(&node, "b", 1, 60_000).is_ok());
}

fn busy_connection_outlasts_flushes(redis: RedisKind) {
    let server = redis.options().start().unwrap();
    let (node, before) = (connected(config(&server)), connections(&server));
    assert!(is_granted(&acquire(&node, "a", 1, 60_000)));
    let _busy = Busy::start(&server, node.clone());
    for _ in 0..5 {
        flush(&server);
        assert!(is_granted(&extend(&node, "a", 1, 60_000)));
    }
    assert_eq!(connections(&server), before);
}

/// Without the restart guard, a probe calls no script, so it does not notice the flush by itself.
#[test]
fn single_attempt_without_the_restart_guard_waits_for_the_reload() {
    let server = RedisServer::start().unwrap();
    let locks = block_on(patient().nodes([server.url()]).restart_guard(false).build()).unwrap();

    for _ in 0..30 {
        flush(&server);
        let guard = block_on(locks.lock("a").try_acquire()).unwrap().unwrap();
        block_on(guard.release()).unwrap();
    }
    assert!(say(&server, &["INFO", "errorstats"]).contains("NOSCRIPT"));
}

fn no_call_notices_a_flush(redis: RedisKind) {
    let fleet = RedisFleet::start_with(3, &redis.options()).unwrap();
    let builder = patient().nodes(fleet.urls()).max_ttl(LONG).ttl(millis(30_000));
    let locks = block_on(builder.init()).unwrap();
    macro_rules! after_flush {
        ($call:expr) => {{
            fleet.iter().for_each(flush);
            block_on($call).expect(stringify!($call))
        }};
    }
    let guard = after_flush!(locks.lock("a").try_acquire()).unwrap();
    after_flush!(guard.extend());
    after_flush!(guard.describe("x"));
    assert_eq!(after_flush!(locks.list()).len(), 1);
    after_flush!(guard.release());
    let reader = after_flush!(locks.lock("b").shared().try_acquire()).unwrap();
    after_flush!(reader.extend());
    after_flush!(reader.release());
    let mut leadership = after_flush!(locks.election("e").campaign());
    let term = leadership.term();
    after_flush!(term.extend());
    after_flush!(term.proclaim("x"));
    after_flush!(leadership.resign());
    let permit = after_flush!(locks.semaphore("s", 2).try_acquire()).unwrap();
    after_flush!(permit.release());
    let job = locks.lock("p").once_per(LONG);
    let guard = after_flush!(job.try_acquire()).unwrap();
    assert_eq!(after_flush!(locks.periods()).len(), 1);
    assert!(after_flush!(locks.look("p")).holder().is_some());
    after_flush!(guard.give_back_period());
    after_flush!(guard.release());
    after_flush!(job.reset_period());
    assert_eq!(after_flush!(locks.election("e").leader()), None);
    let reader = after_flush!(locks.lock("r").ttl(millis(2_000)).shared().acquire());
    after_flush!(locks.revoke("r"));
    assert!(block_on(reader.extend()).is_err());
}
