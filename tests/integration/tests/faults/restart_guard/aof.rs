//! `trustAof`: a restart loses no data if the server syncs each write before its reply, both before
//! and after the restart.

use std::sync::Arc;

use futures::executor::block_on;
use redlock::BuildError;
use redlock::backend::redis::RedisNode;
use redlock::node::{Incarnation, Node as _, NodeErrorKind};
use redlock::testing::real_env;
use redlock::testing::servers::{RedisOptions, RedisServer};
use redlock_testkit::hostile::{HostileServer, Treatment, is};
use redlock_testkit::on_every_redis;
use redlock_testkit::redis_kind::RedisKind;
use redlock_testkit::rivals::builder_of;
use redlock_testkit::support::{LIMIT, LONG, eventually, redis_config};

use super::{MARKER, MAX_TTL, eventually_forgotten, incarnation, judged, locks_on};

/// A server that syncs every write, and lets clients read that setting.
pub(super) fn durable(redis: RedisKind) -> RedisOptions {
    redis.options().persistent()
}

/// Admits the server, and returns once the client that signed its AOF has disconnected.
pub(super) fn init_and_leave(server: &RedisServer) -> Option<Incarnation> {
    let earlier = judged(&locks_on(server, true, true));
    await_no_client(server);
    earlier
}

pub(super) fn await_no_client(server: &RedisServer) {
    eventually("the client has disconnected", || {
        !server.command(&["CLIENT", "LIST"]).unwrap().text().unwrap().contains("user=locker")
    });
}

/// The findings that `redlock doctor --trust-aof` prints.
pub(super) fn findings(url: String) -> String {
    let builder = builder_of(vec![url], LONG).trust_aof(true);
    let report = block_on(builder.preflight(&block_on(builder.look()).unwrap())).unwrap();
    report.findings().iter().map(ToString::to_string).collect::<Vec<_>>().join("\n")
}

fn is_noted(server: &RedisServer) -> bool {
    server.command(&["GET", MARKER]).unwrap().text().unwrap().contains(" a ")
}

#[test]
fn server_that_stops_syncing_loses_trust() {
    let server = durable(RedisKind::Installed).start().unwrap();
    let locks = locks_on(&server, true, true);
    let earlier = incarnation(&locks);
    assert!(is_noted(&server));
    server.command(&["CONFIG", "SET", "appendfsync", "everysec"]).unwrap();
    eventually("the marker says so", || {
        let _ = block_on(locks.lock("any").try_acquire());
        !is_noted(&server)
    });
    assert_eq!(incarnation(&locks), earlier, "nothing has been forgotten yet");
    // With `everysec`, Redis delays a write while an earlier sync runs. A kill would lose it.
    eventually("the marker is written", || {
        server.command(&["INFO", "persistence"]).unwrap().text().unwrap().contains("aof_buffer_length:0\r")
    });
    // The server restarts with the policy of its command line.
    server.restart().unwrap();
    eventually_forgotten(&locks, earlier);
}

on_every_redis!(server_without_sync_during_saves_is_untrusted, a_replica_that_was_promoted_is_not_trusted,);

fn server_without_sync_during_saves_is_untrusted(redis: RedisKind) {
    let server = durable(redis).arg("--no-appendfsync-on-rewrite", "yes").start().unwrap();
    let earlier = incarnation(&locks_on(&server, true, true));
    server.restart().unwrap();
    assert_ne!(judged(&locks_on(&server, true, false)), earlier);
}

/// The replica's AOF has the marker. After a restart, no id shows that it was a replica.
fn a_replica_that_was_promoted_is_not_trusted(redis: RedisKind) {
    let master = durable(redis).arg("--repl-diskless-sync-delay", "0").start().unwrap();
    let earlier = incarnation(&locks_on(&master, true, true));
    for restarts in [false, true] {
        let replica = master.start_replica().unwrap();
        replica.promote().unwrap();
        if restarts {
            replica.restart().unwrap();
        }
        assert!(is_noted(&replica));
        assert_ne!(judged(&locks_on(&replica, true, false)), earlier, "restarted: {restarts}");
    }
}

#[test]
fn unreadable_aof_settings_are_an_error() {
    let server = durable(RedisKind::Installed).start().unwrap();
    server
        .command(&["ACL", "SETUSER", "locker", "on", ">secret-of-the-test", "~*", "+@all", "-config"])
        .unwrap();
    let builder =
        || builder_of(vec![format!("redis://locker:secret-of-the-test@{}", server.address())], LONG);
    let refused = block_on(builder().trust_aof(true).build()).unwrap_err();
    let BuildError::Misconfigured { nodes } = &refused else { panic!("{refused}") };
    assert_eq!(nodes[0].kind, NodeErrorKind::Denied);
    let text = refused.to_string();
    for expected in ["CONFIG GET", "trustAof", "NOPERM", &server.address()] {
        assert!(text.contains(expected), "{text} lacks {expected}");
    }
    assert!(!text.contains("secret-of-the-test"));
    // Without `trustAof` the client does not need these settings.
    block_on(builder().build()).unwrap();
}

/// Redis 6.0 ignores a failed fsync. A proxy imitates its version.
#[test]
fn redis_6_0_is_not_trusted() {
    let server = Arc::new(durable(RedisKind::Installed).start().unwrap());
    let (proxy, weak) = (HostileServer::before(&server), Arc::downgrade(&server));
    proxy.behave(move |request| {
        let info =
            weak.upgrade().filter(|_| is(request, "INFO")).and_then(|server| server.command(&["INFO"]).ok());
        info.map_or(Treatment::Pass, |info| {
            let info = format!("redis_version:6.0.20\r\n{}", info.text().unwrap().replace("_version:", ":"));
            Treatment::Replace(format!("${}\r\n{info}\r\n", info.len()).into_bytes())
        })
    });

    let client = || builder_of(vec![proxy.url()], LONG).trust_aof(true);
    let survives_restart = |meanwhile: &dyn Fn()| {
        let earlier = judged(&block_on(client().init()).unwrap());
        await_no_client(&server);
        server.restart().unwrap();
        meanwhile();
        judged(&block_on(client().build()).unwrap()) == earlier
    };

    let found = findings(proxy.url());
    assert!(found.contains("Redis 6.0 confirms a write even if its fsync has failed"), "{found}");
    assert!(!survives_restart(&|| ()));
    assert!(is_noted(&server), "the flag only records the sync settings");
    assert!(!survives_restart(&|| proxy.be_honest()), "the upgrade reads the log of 6.0");
    assert!(survives_restart(&|| ()));
}

/// Behind a proxy, NOSCRIPT can come from another process, which must not sign for this one.
#[test]
fn lost_signing_script_is_loaded_only_after_reading_the_ids() {
    let server = durable(RedisKind::Installed).start().unwrap();
    drop(block_on(builder_of(vec![server.url()], MAX_TTL).trust_aof(true).init()).unwrap());
    await_no_client(&server);
    let (proxy, (sender, requests)) = (HostileServer::before(&server), std::sync::mpsc::channel());
    // A node without a `Locks` calls no other script.
    let config = redis_config(&proxy.url()).restart_guard(true).trust_aof(true);
    let node = RedisNode::start(config, real_env().unwrap(), Default::default()).unwrap();
    block_on(Arc::clone(&node).probe()).unwrap();
    proxy.proxy().spy(move |request| {
        if let Some(command) = ["INFO SERVER", "SCRIPT LOAD"].into_iter().find(|command| is(request, command))
        {
            let _ = sender.send(command);
        }
    });
    server.command(&["SCRIPT", "FLUSH"]).unwrap();
    assert_eq!([(); 2].map(|()| requests.recv_timeout(LIMIT).unwrap()), ["INFO SERVER", "SCRIPT LOAD"]);
}
