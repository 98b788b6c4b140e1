//! Findings about authentication, permissions, and unreadable settings.

use std::time::Duration;

use futures::executor::block_on;
use redlock::preflight::Severity;
use redlock::testing::servers::{RedisFleet, RedisServer, Reply};
use redlock_testkit::on_every_redis;
use redlock_testkit::redis_kind::RedisKind;
use redlock_testkit::support::{Certificates, redis_config};

use crate::preflight::{
    all, build, builder, good_fleet, look_at, look_at_url, none, only, refused, unreadable, user,
};

/// A local address that preflight treats as remote.
fn as_if_remote(url: &str) -> String {
    url.replace("127.0.0.1", "0.0.0.0")
}

fn urls(fleet: &RedisFleet, user: impl Fn(&RedisServer) -> String) -> Vec<String> {
    fleet.iter().map(user).collect()
}

on_every_redis!(
    unreadable_settings_are_unknown,
    preflight_and_locks_leave_nothing_in_the_acl_log,
    unneeded_password_warns_without_being_printed,
);

fn unreadable_settings_are_unknown(redis: RedisKind) {
    let fleet = RedisFleet::start_with(3, &redis.options().persistent()).unwrap();
    let urls = urls(&fleet, |server| user(server, "locker", "pw", &[]));
    // This also holds in strict mode, because an unknown setting is not a warning.
    let locks = block_on(builder(urls).strict(true).build()).unwrap();
    let report = block_on(locks.preflight());
    assert_eq!(report.worst(), Severity::Unknown, "{report}");
    none(&report, "durable");
    for node in locks.nodes() {
        let of_node =
            report.of(Severity::Unknown).filter(|found| found.node.as_deref() == Some(node.address()));
        let text: String = of_node.map(ToString::to_string).collect();
        assert!(text.contains("appendfsync, timeout"), "{report}");
        let cannot_tell = redis == RedisKind::Redis6_2;
        assert_eq!(text.contains("the permissions of user locker"), cannot_tell, "{report}");
        assert_eq!(text.contains("+config|get"), !cannot_tell, "{report}");
    }
    // The facts from INFO are still known.
    assert_eq!(all(&report, "never-evicts").len(), 3);
    assert!(block_on(locks.lock("a").try_acquire()).unwrap().is_some());
}

/// Security alerts watch the ACL log.
fn preflight_and_locks_leave_nothing_in_the_acl_log(redis: RedisKind) {
    let server = redis.options().start().unwrap();
    // With a remote address, preflight inspects the default user if it has the permission.
    let locks = block_on(builder([as_if_remote(&server.url())]).restart_guard(true).init()).unwrap();
    let guard = block_on(locks.lock("a").acquire()).unwrap();

    // A later client makes all its checks in one round trip.
    let other = block_on(builder([as_if_remote(&server.url())]).restart_guard(true).build()).unwrap();
    let waiting = other.lock("a").wait_at_most(Duration::from_millis(300));
    assert!(block_on(waiting.acquire()).is_err());
    block_on(guard.release()).unwrap();
    block_on(locks.preflight());
    let log = server.command(&["ACL", "LOG"]).unwrap();
    assert!(matches!(&log, Reply::Array(entries) if entries.is_empty()), "{log:?}");
}

fn unneeded_password_warns_without_being_printed(redis: RedisKind) {
    let server = redis.options().start().unwrap();
    let with_password = server.admin_url().replace("redis://", "redis://:s3cret@");
    let report = look_at_url(with_password.clone());
    only(&report, Severity::Warning, "unused-password");
    assert!(!report.to_string().contains("s3cret") && !format!("{report:?}").contains("s3cret"), "{report}");
    server.command(&["CONFIG", "SET", "requirepass", "s3cret"]).unwrap();
    none(&look_at_url(with_password), "unused-password");
}

#[test]
fn missing_command_makes_a_setting_unknown() {
    // Managed services disable these commands.
    let options = RedisServer::options().persistent();
    let options = ["CONFIG", "ACL"]
        .into_iter()
        .fold(options, |options, command| options.args(["--rename-command", command, ""]));
    let report = look_at(&options.start().unwrap());
    let unread = unreadable(&report);
    let [config] = unread.as_slice() else { panic!("{report}") };
    assert_eq!(config.0, "appendfsync, timeout", "{report}");
    assert!(config.1.contains("unknown command"), "{report}");
    // A script can still check its own permissions.
    only(&report, Severity::Good, "permitted");
}

#[test]
fn read_permissions_leave_nothing_unknown() {
    let fleet = good_fleet(3);
    let urls = urls(&fleet, |server| user(server, "locker", "pw", &["+config|get"]));
    let report = block_on(build(urls).preflight());
    assert_eq!(unreadable(&report), [], "{report}");
    assert_eq!(all(&report, "durable").len(), 3);
    assert_eq!(all(&report, "permitted").len(), 3);
}

#[test]
fn each_missing_permission_is_named_and_fails_the_build() {
    let server = RedisServer::start().unwrap();
    for (change, expected) in [
        ("-set", "SET"),
        ("-get", "GET"),
        ("-del", "DEL"),
        ("-pttl", "PTTL"),
        ("-pexpire", "PEXPIRE"),
        ("-evalsha", "EVALSHA"),
        ("resetkeys ~redlock:*", "SET on keys #redlock:aux:*, GET on keys #redlock:aux:*"),
    ] {
        let url = user(&server, "locker", "pw", &Vec::from_iter(change.split(' ')));
        let (findings, text) = refused(builder([url]));
        let [finding] = findings.as_slice() else { panic!("{text}") };
        assert_eq!(finding.text(), format!("does not allow user locker: {expected}"));
        assert!(text.contains("ACL SETUSER"), "{text}");
    }

    // With another prefix, the lock keys are the denied ones.
    let (_, text) = refused(builder([user(&server, "locker", "pw", &[])]).prefix("billing"));
    assert!(text.contains("SET on keys billing:*") && !text.contains("#redlock"), "{text}");
}

#[test]
fn disabled_command_is_told_from_a_denied_one() {
    let options = ["DEL", "PEXPIRE"]
        .into_iter()
        .fold(RedisServer::options(), |options, command| options.args(["--rename-command", command, ""]));
    let server = options.start().unwrap();

    let (findings, text) = refused(builder([server.admin_url()]));
    let [finding] = findings.as_slice() else { panic!("{text}") };
    assert!(finding.text().ends_with("disabled commands that locks need: DEL, PEXPIRE"), "{text}");
    assert!(text.contains("rename-command") && !text.contains("ACL SETUSER"), "{text}");

    server.command(&["ACL", "SETUSER", "default", "-pttl"]).unwrap();
    let (findings, text) = refused(builder([server.admin_url()]));
    let [_, denied] = findings.as_slice() else { panic!("{text}") };
    assert_eq!(denied.advice(), Some("ACL SETUSER default +pttl"));
}

#[test]
fn missing_tls_or_password_warns_except_on_loopback() {
    let server = RedisServer::start().unwrap();
    let local = look_at(&server);
    none(&local, "plain-text");
    none(&local, "no-login");
    let report = look_at_url(as_if_remote(&server.admin_url()));
    only(&report, Severity::Warning, "plain-text");
    only(&report, Severity::Warning, "no-login");

    let guarded = RedisServer::options().arg("--requirepass", "pw").start().unwrap();
    let report = look_at_url(format!("redis://:pw@0.0.0.0:{}", guarded.port()));
    none(&report, "no-login");
}

#[test]
fn tls_gets_no_plain_text_warning() {
    let files = Certificates::for_server("0.0.0.0");
    let server = RedisServer::options().tls(files.server(false)).rights("~* +@all").start().unwrap();
    let config = redis_config(&as_if_remote(&server.tls_url().unwrap()));
    let locks = block_on(builder([]).redis(config.tls(files.trusting())).build()).unwrap();
    let report = block_on(locks.preflight());
    only(&report, Severity::Good, "encrypted");
    none(&report, "plain-text");
    // The server still needs no password.
    only(&report, Severity::Warning, "no-login");
}

#[test]
fn open_default_user_is_detected_only_with_permission() {
    let server = RedisServer::start().unwrap();
    let may_ask = user(&server, "asker", "pw", &["+acl|getuser"]);
    let may_not = user(&server, "locker", "pw", &[]);
    only(&look_at_url(as_if_remote(&may_ask)), Severity::Warning, "no-login");
    let report = look_at_url(as_if_remote(&may_not));
    none(&report, "no-login");
    assert!(unreadable(&report).iter().any(|(what, _)| what.contains("default user")), "{report}");
    server.command(&["ACL", "SETUSER", "default", ">pw"]).unwrap();
    none(&look_at_url(as_if_remote(&may_ask)), "no-login");
}

#[test]
fn denied_tracking_gets_a_note_about_waiter_order() {
    let server = RedisServer::start().unwrap();
    let locks =
        block_on(builder(vec![user(&server, "locker", "pw", &["-client|tracking"])]).build()).unwrap();
    let report = block_on(locks.preflight());
    assert!(report.to_string().contains("waiters poll and are not served in order"), "{report}");
    none(&report, "permitted");
    none(&report, "not-permitted");
}
