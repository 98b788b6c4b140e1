//! `trustAof`: a rewrite of the AOF drops its signature, until a client signs again.

use std::fs;
use std::path::Path;

use redlock::testing::servers::RedisServer;
use redlock_testkit::on_every_redis;
use redlock_testkit::redis_kind::RedisKind;
use redlock_testkit::support::eventually;

use super::aof::{durable, findings, init_and_leave};
use super::{judged, locks_on};

on_every_redis!(unsigned_log_means_quarantine, new_client_signs_again);

fn has_signature(path: &Path) -> bool {
    const KEY: &[u8] = b"#redlock:aux:signature";
    if path.is_dir() {
        return fs::read_dir(path).unwrap().any(|entry| has_signature(&entry.unwrap().path()));
    }
    let is_log = path.extension().is_some_and(|extension| extension == "aof");
    is_log && fs::read(path).unwrap_or_default().windows(KEY.len()).any(|window| window == KEY)
}

fn rewrite(server: &RedisServer) {
    server.command(&["BGREWRITEAOF"]).unwrap();
    eventually("the log is rewritten", || {
        let info = server.command(&["INFO", "persistence"]).unwrap();
        ["aof_rewrite_in_progress:0", "aof_rewrite_scheduled:0"]
            .iter()
            .all(|line| info.text().unwrap().contains(line))
    });
}

fn unsigned_log_means_quarantine(kind: RedisKind) {
    let server = durable(kind).start().unwrap();
    let earlier = init_and_leave(&server);
    rewrite(&server);
    server.restart().unwrap();
    let found = findings(server.url());
    assert!(found.contains("has no signature"), "{found}");
    assert_ne!(judged(&locks_on(&server, true, false)), earlier);
}

fn new_client_signs_again(kind: RedisKind) {
    let server = durable(kind).start().unwrap();
    let earlier = init_and_leave(&server);
    rewrite(&server);
    for _ in 0..3 {
        assert_eq!(judged(&locks_on(&server, true, false)), earlier);
        server.restart().unwrap();
    }
}

#[test]
fn running_client_signs_again() {
    let server = durable(RedisKind::Installed).start().unwrap();
    let locks = locks_on(&server, true, true);
    let earlier = judged(&locks);
    rewrite(&server);
    eventually("the new log is signed", || has_signature(server.directory()));
    server.restart().unwrap();
    assert_eq!(judged(&locks_on(&server, true, false)), earlier);
}
