//! `trustAof`: a running client signs a rewritten log at once, so a restart after the rewrite needs no quarantine.

use std::fs;
use std::path::Path;

use redlock::testing::servers::RedisServer;
use redlock_testkit::on_every_redis;
use redlock_testkit::redis_kind::RedisKind;
use redlock_testkit::support::eventually;

use super::aof::durable;
use super::{incarnation, judged, locks_on};

on_every_redis!(every_rewritten_log_is_signed);

fn has_signature(path: &Path) -> bool {
    const KEY: &[u8] = b"#redlock:aux:signature";
    if path.is_dir() {
        return fs::read_dir(path).unwrap().any(|entry| has_signature(&entry.unwrap().path()));
    }
    let is_log = path.extension().is_some_and(|extension| extension == "aof");
    is_log && fs::read(path).unwrap_or_default().windows(KEY.len()).any(|window| window == KEY)
}

fn is_rewriting(server: &RedisServer) -> bool {
    !server.command(&["INFO", "persistence"]).unwrap().text().unwrap().contains("aof_rewrite_in_progress:0")
}

/// The regular signature comes every 10 s, which is too seldom for so many rewrites.
fn sign_many_rewrites(server: &RedisServer) {
    let mut rewrites = 0;
    eventually("ten rewritten logs are signed", || {
        if !is_rewriting(server) && has_signature(server.directory()) {
            if rewrites == 10 {
                return true;
            }
            server.command(&["BGREWRITEAOF"]).unwrap();
            rewrites += 1;
        }
        false
    });
}

fn every_rewritten_log_is_signed(kind: RedisKind) {
    let server = durable(kind).start().unwrap();
    let locks = locks_on(&server, true, true);
    let earlier = incarnation(&locks);
    sign_many_rewrites(&server);
    server.restart().unwrap();
    assert_eq!(judged(&locks_on(&server, true, false)), earlier);
}

#[test]
fn one_client_watches_and_another_takes_over() {
    let server = durable(RedisKind::Installed).start().unwrap();
    let watcher = || server.command(&["GET", "#redlock:aux:watcher"]).unwrap().text().map(str::to_owned);
    let first = locks_on(&server, true, true);
    eventually("a client watches", || watcher().is_some());
    let earlier = watcher();
    let _others = [(); 3].map(|()| locks_on(&server, true, false));
    eventually("only one client polls", || {
        server.command(&["CLIENT", "LIST"]).unwrap().text().unwrap().matches("cmd=info").count() == 1
    });
    drop(first);
    eventually("another client watches", || watcher().is_some_and(|now| Some(now) != earlier));
    sign_many_rewrites(&server);
}
