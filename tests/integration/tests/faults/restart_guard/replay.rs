//! `trustAof` skips a quarantine only if the server has replayed its whole log.

use std::fs;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use futures::executor::block_on;
use redlock::Locks;
use redlock::testing::servers::RedisServer;
use redlock_testkit::on_every_redis;
use redlock_testkit::redis_kind::RedisKind;
use redlock_testkit::rivals::builder_of;
use redlock_testkit::support::eventually;
use tempfile::TempDir;

use super::aof::durable;
use super::{incarnation, judged, locks_on};

/// The rule of the manual and the manifests.
const ADVISED: &str = "off ~* +@all";

/// A server whose settings can be changed for its next start.
struct Server {
    redis: RedisServer,
    settings: PathBuf,
    _directory: TempDir,
}

impl Server {
    fn start(kind: RedisKind) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let settings = directory.path().join("next.conf");
        fs::write(&settings, "").unwrap();
        let redis = durable(kind).args(["--include", settings.to_str().unwrap()]).start().unwrap();
        Self { redis, settings, _directory: directory }
    }

    fn restart_with(&self, settings: &str) {
        self.redis.kill();
        fs::write(&self.settings, format!("{settings}\n")).unwrap();
        self.redis.restart().unwrap();
    }

    /// The fixture logs in as the default user, so that one stays on. A replay does not look at that flag.
    fn restart_with_default_user(&self, rule: &str) {
        let permissions = rule.strip_prefix("off").unwrap();
        self.restart_with(&format!("user default on nopass +ping +info +config +exists +acl{permissions}"));
    }

    fn has(&self, key: &str) -> bool {
        self.redis.command(&["ACL", "SETUSER", "default", "~*", "+@all"]).unwrap();
        self.redis.command(&["EXISTS", key]).unwrap().integer() == Some(1)
    }
}

on_every_redis!(
    lost_lock_means_quarantine,
    start_without_log_means_quarantine,
    running_client_keeps_signature_recent,
    both_signatures_are_replayed,
);

fn warns_of_replay(locks: &Locks) -> bool {
    let report = block_on(locks.preflight());
    report.findings().iter().any(|finding| finding.to_string().contains("unexpected_error_replies"))
}

fn lost_lock_means_quarantine(kind: RedisKind) {
    let cases = [
        (ADVISED, false),
        ("off", false),
        ("off", true),
        ("off ~* +@read", true),
        ("off ~#redlock:* +@all", false),
        ("off ~* +@all -set", false),
    ];
    for (rule, resets_statistics) in cases {
        let server = Server::start(kind);
        let holder = locks_on(&server.redis, true, true);
        let earlier = incarnation(&holder);
        std::mem::forget(block_on(holder.lock("job").acquire()).unwrap());
        block_on(holder.shutdown(Duration::ZERO));
        drop(holder);
        server.restart_with_default_user(rule);
        if resets_statistics {
            server.redis.command(&["CONFIG", "RESETSTAT"]).unwrap();
        }
        let is_kept = server.has("redlock:job");
        let second = locks_on(&server.redis, true, false);
        assert_eq!(judged(&second) == earlier, is_kept, "user default {rule}");
        assert!(!matches!(block_on(second.lock("job").try_acquire()), Ok(Some(_))), "user default {rule}");
        assert_eq!(warns_of_replay(&second), !is_kept && !resets_statistics, "user default {rule}");
        assert!(is_kept || rule != ADVISED);
    }
}

const MAX_TTL: Duration = Duration::from_secs(5);

fn client(server: &Server) -> redlock::LocksBuilder {
    builder_of(vec![server.redis.url()], MAX_TTL).trust_aof(true)
}

fn start_without_log_means_quarantine(kind: RedisKind) {
    let server = Server::start(kind);
    let earlier = incarnation(&block_on(client(&server).init()).unwrap());
    server.restart_with("appendonly no");
    let holder = block_on(client(&server).build()).unwrap();
    let guard = block_on(holder.lock("job").acquire()).unwrap();
    drop((guard, holder));
    server.restart_with("");
    assert_ne!(judged(&block_on(client(&server).build()).unwrap()), earlier);
}

fn running_client_keeps_signature_recent(kind: RedisKind) {
    let server = Server::start(kind);
    let locks = block_on(client(&server).init()).unwrap();
    let (earlier, started) = (incarnation(&locks), Instant::now());
    eventually("the first signature is too old", || started.elapsed() > MAX_TTL);
    server.restart_with("");
    assert_eq!(judged(&block_on(client(&server).build()).unwrap()), earlier);
}

/// Clients up to version 0.2.0 look for the `run_id` alone.
fn both_signatures_are_replayed(kind: RedisKind) {
    let server = Server::start(kind);
    let locks = locks_on(&server.redis, true, true);
    let process = block_on(locks.nodes()[0].clone().probe()).unwrap().instance.unwrap();
    block_on(locks.shutdown(Duration::from_secs(1)));
    drop(locks);
    server.restart_with("");
    let get = |key| server.redis.command(&["GET", key]).unwrap().text().unwrap().to_owned();
    assert_eq!(get("#redlock:aux:log"), process);
    assert!(get("#redlock:aux:signature").starts_with(&format!("{process} ")));
}

#[test]
fn deleted_marker_means_quarantine() {
    let server = Server::start(RedisKind::Installed);
    let earlier = incarnation(&locks_on(&server.redis, true, true));
    server.restart_with("");
    server.redis.command(&["DEL", super::MARKER]).unwrap();
    assert_ne!(judged(&locks_on(&server.redis, true, false)), earlier);
}

#[test]
fn preflight_notes_aof_load_truncated() {
    let server = Server::start(RedisKind::Installed);
    let is_noted = || {
        let report = block_on(locks_on(&server.redis, true, true).preflight());
        report.findings().iter().any(|finding| finding.to_string().contains("aof-load-truncated"))
    };
    assert!(is_noted());
    server.restart_with("aof-load-truncated no");
    assert!(!is_noted());
}
