//! A master keeps its data when a replica attaches and leaves, but loses it when it becomes a
//! replica itself. Both change `master_replid`.

use futures::executor::block_on;
use redlock::backend::redis::RedisConfig;
use redlock::node::Incarnation;
use redlock::testing::servers::{RedisOptions, RedisServer};
use redlock_testkit::child::{finish, redis_cli};
use redlock_testkit::on_every_redis;
use redlock_testkit::redis_kind::RedisKind;
use redlock_testkit::support::eventually;

use super::{MARKER, incarnation, judged, locks_on};

on_every_redis!(
    backup_and_temporary_replica_are_no_data_loss,
    time_as_a_replica_means_data_loss,
    forgotten_time_as_a_replica_means_data_loss,
);

/// A server with readable settings. On Redis 6.2, only they show how long it remembers having been
/// a replica.
fn options(redis: RedisKind) -> RedisOptions {
    let rights = RedisConfig::new("localhost").restart_guard(true).acl_rule();
    redis.options().rights(format!("{rights} +config|get")).arg("--repl-diskless-sync-delay", "0")
}

fn replication(server: &RedisServer, name: &str) -> String {
    let info = server.command(&["INFO", "replication"]).unwrap();
    let value = info.text().unwrap().lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
    value.unwrap().trim().to_owned()
}

fn back_up(server: &RedisServer) {
    let file = server.directory().join("backup.rdb");
    let arguments = ["-p", &server.port().to_string(), "--rdb", file.to_str().unwrap()];
    finish(redis_cli().args(arguments)).exits(0);
}

/// Both running and new clients keep working.
fn backup_and_temporary_replica_are_no_data_loss(redis: RedisKind) {
    let comes_and_goes = |server: &RedisServer| drop(server.start_replica().unwrap());
    for happens in [&back_up as &dyn Fn(&RedisServer), &comes_and_goes] {
        let server = options(redis).start().unwrap();
        let locks = locks_on(&server, false, true);
        let (earlier, id) = (incarnation(&locks), replication(&server, "master_replid"));
        let held = block_on(locks.lock("held").acquire()).unwrap();
        happens(&server);
        assert_ne!(replication(&server, "master_replid"), id);

        let new = locks_on(&server, false, false);
        assert!(block_on(new.lock("new").try_acquire()).unwrap().is_some(), "at once");
        assert!(block_on(new.lock("held").try_acquire()).unwrap().is_none());
        assert_eq!(incarnation(&new), earlier);
        // The marker follows the replication id, by which clients identify the server's data.
        let marker = server.command(&["GET", MARKER]).unwrap();
        assert!(marker.text().unwrap().ends_with(&replication(&server, "master_replid")), "{marker:?}");

        block_on(block_on(locks.lock("other").acquire()).unwrap().release()).unwrap();
        assert_eq!(incarnation(&locks), earlier);
        block_on(held.release()).unwrap();
    }
}

/// Makes the server replicate another one that has its marker, while no client runs. Returns the
/// earlier incarnation.
fn follow_for_a_while(server: &RedisServer) -> Option<Incarnation> {
    let earlier = incarnation(&locks_on(server, false, true));
    assert!(earlier.is_some());
    let other = server.start_replica().unwrap();
    other.promote().unwrap();
    server.command(&["SET", "redlock:forgotten", "1"]).unwrap();
    server.command(&["REPLICAOF", "127.0.0.1", &other.port().to_string()]).unwrap();
    eventually("it has the other's data", || replication(server, "master_link_status") == "up");
    server.promote().unwrap();
    assert!(server.lock_keys().unwrap().is_empty());
    earlier
}

fn time_as_a_replica_means_data_loss(redis: RedisKind) {
    let server = options(redis).start().unwrap();
    let earlier = follow_for_a_while(&server);
    assert_ne!(judged(&locks_on(&server, false, false)), earlier);
}

fn forgotten_time_as_a_replica_means_data_loss(redis: RedisKind) {
    let server = options(redis).arg("--repl-backlog-ttl", "1").start().unwrap();
    let earlier = follow_for_a_while(&server);
    let former = || replication(&server, "master_replid2");
    eventually("it has forgotten whom it followed", || former().bytes().all(|byte| byte == b'0'));
    assert_ne!(judged(&locks_on(&server, false, false)), earlier);
}

/// On this version, only the settings can show that the server was never a replica.
mod backup_with_hidden_settings_costs_a_quarantine {
    use super::*;

    #[test]
    #[ignore = "second tier: needs Redis 6.2"]
    fn on_redis_6_2() {
        let server = RedisKind::Redis6_2.options().start().unwrap();
        let earlier = incarnation(&locks_on(&server, false, true));
        back_up(&server);
        assert_ne!(judged(&locks_on(&server, false, false)), earlier);
    }
}
