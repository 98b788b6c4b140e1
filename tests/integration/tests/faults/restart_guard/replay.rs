//! `trustAof` skips a quarantine only if the server has replayed its whole AOF.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use futures::executor::block_on;
use redlock::Locks;
use redlock::preflight::RestartEffect;
use redlock::testing::servers::{ClockStep, RedisOptions, RedisServer};
use redlock_testkit::on_every_redis;
use redlock_testkit::redis_kind::RedisKind;
use redlock_testkit::rivals::builder_of;
use redlock_testkit::support::LONG;
use tempfile::TempDir;

use super::aof::{await_no_client, durable, findings, init_and_leave};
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
        Self::start_with(durable(kind))
    }

    fn with_clock() -> Self {
        Self::start_with(durable(RedisKind::Installed).clock_shim(redlock_testkit::clock_shim()))
    }

    fn start_with(options: RedisOptions) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let settings = directory.path().join("next.conf");
        fs::write(&settings, "").unwrap();
        let redis = options.args(["--include", settings.to_str().unwrap()]).start().unwrap();
        Self { redis, settings, _directory: directory }
    }

    fn restart_with(&self, settings: &str) {
        self.redis.kill();
        fs::write(&self.settings, format!("{settings}\n")).unwrap();
        self.redis.restart().unwrap();
    }

    /// The fixture logs in as the default user, so that one stays on. A replay does not look at
    /// that flag.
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
    default_user_is_predicted,
    signature_is_replayed_with_its_companion,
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

fn default_user_is_predicted(kind: RedisKind) {
    let server = Server::start(kind);
    let url = format!("redis://ops:secret@{}", server.redis.address());
    let client = || builder_of(vec![url.clone()], LONG).trust_aof(true);
    server.restart_with("user default off\nuser ops on >secret ~* +@all");
    let locks = block_on(client().init()).unwrap();
    let earlier = judged(&locks);
    let effect = block_on(locks.preflight()).restart_costs()[0].effect;
    server.redis.restart().unwrap();
    let is_trusted = judged(&block_on(client().build()).unwrap()) == earlier;
    assert_eq!(effect == RestartEffect::Nothing, is_trusted, "{effect:?}");
}

#[test]
fn aof_must_be_synced_before_and_after_the_restart() {
    for (before, after) in
        [("always", "always"), ("everysec", "always"), ("always", "everysec"), ("everysec", "everysec")]
    {
        let server = Server::start(RedisKind::Installed);
        let restart_with_policy = |policy: &str| {
            server.restart_with(&format!("appendfsync {policy}"));
            assert_eq!(server.redis.command(&["CONFIG", "GET", "appendfsync"]).unwrap().texts()[1], policy);
        };

        restart_with_policy(before);
        let locks = locks_on(&server.redis, true, true);
        let earlier = incarnation(&locks);
        restart_with_policy(after);

        let is_kept = judged(&locks_on(&server.redis, true, false)) == earlier;
        assert_eq!(is_kept, (before, after) == ("always", "always"), "{before}, {after}");
    }
}

#[test]
fn start_with_eviction_means_quarantine() {
    let server = Server::start(RedisKind::Installed);
    let earlier = init_and_leave(&server.redis);
    server.restart_with("maxmemory 1gb\nmaxmemory-policy volatile-lru");
    let client = builder_of(vec![server.redis.url()], LONG).trust_aof(true).allow_eviction(true);
    assert_ne!(judged(&block_on(client.build()).unwrap()), earlier);
}

#[test]
fn start_without_aof_means_quarantine() {
    let server = Server::with_clock();
    let earlier = init_and_leave(&server.redis);
    server.restart_with("appendonly no");
    judged(&locks_on(&server.redis, true, false));
    await_no_client(&server.redis);
    server.redis.step_clock(ClockStep::Forward(LONG)).unwrap();
    server.restart_with("");
    assert_ne!(judged(&locks_on(&server.redis, true, false)), earlier);
}

/// A clone that waits for an address looks the same.
#[test]
fn idle_time_after_the_start_means_quarantine() {
    let server = Server::with_clock();
    let earlier = init_and_leave(&server.redis);
    server.restart_with("");
    assert!(!findings(server.redis.url()).contains("despite trustAof"));
    server.redis.step_clock(ClockStep::Forward(LONG)).unwrap();
    let found = findings(server.redis.url());
    assert!(found.contains("despite trustAof: no client has signed"), "{found}");
    assert_ne!(judged(&locks_on(&server.redis, true, false)), earlier);
}

mod repaired_log_means_quarantine {
    use super::*;

    #[test]
    #[ignore = "second tier: needs Redis 8.8"]
    fn on_redis_8_8() {
        let server = Server::start(RedisKind::Redis8_8);
        let earlier = init_and_leave(&server.redis);
        let path = server.redis.directory().join("appendonlydir/appendonly.aof.1.incr.aof");
        let before_lock = fs::read(&path).unwrap().len();
        server.redis.command(&["SET", "redlock:job", "holder", "PX", "300000"]).unwrap();
        server.redis.kill();
        let mut log = fs::read(&path).unwrap();
        log[before_lock] = b'?';
        fs::write(&path, log).unwrap();

        server.restart_with("aof-load-truncated no\naof-load-corrupt-tail-max-size 4096");
        assert!(!server.has("redlock:job") && server.has("#redlock:aux:signature"));
        let second = locks_on(&server.redis, true, false);
        assert_ne!(judged(&second), earlier);
        assert!(!matches!(block_on(second.lock("job").try_acquire()), Ok(Some(_))));
        assert!(findings(server.redis.url()).contains("aof-load-corrupt-tail-max-size"));

        let cost = block_on(second.preflight()).restart_costs()[0].clone();
        assert!(matches!(cost.effect, RestartEffect::Quarantine { .. }), "{cost:?}");
        drop(second);
        server.restart_with(cost.advice.unwrap().split('`').nth(1).unwrap());
        let earlier = init_and_leave(&server.redis);
        server.redis.restart().unwrap();
        assert_eq!(judged(&locks_on(&server.redis, true, false)), earlier);
    }
}

/// Only a second write makes the signature a transaction, which a replay drops with the locks.
fn signature_is_replayed_with_its_companion(kind: RedisKind) {
    let server = Server::start(kind);
    let locks = locks_on(&server.redis, true, true);
    let process = block_on(locks.nodes()[0].clone().probe()).unwrap().instance.unwrap();
    block_on(locks.shutdown(Duration::from_secs(1)));
    drop(locks);
    await_no_client(&server.redis);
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
