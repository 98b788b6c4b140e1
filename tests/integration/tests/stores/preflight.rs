//! Preflight on real servers that are set up wrongly, one thing at a time.

mod access;
mod eviction;
mod fleet;
mod settings;
mod writes;

use std::time::Duration;

use futures::executor::block_on;
use redlock::backend::redis::RedisConfig;
use redlock::preflight::{Finding, Report, Severity};
use redlock::testing::servers::{RedisFleet, RedisServer};
use redlock::{BuildError, Locks, LocksBuilder};
use redlock_testkit::support::patient;

/// A builder for these servers, with timeouts that suit a busy machine.
fn builder(urls: impl IntoIterator<Item = String>) -> LocksBuilder {
    patient()
        .restart_guard(false)
        .nodes(urls)
        .ttl(Duration::from_secs(60))
        .node_timeout(Duration::from_secs(20))
}

/// Servers on which preflight finds nothing wrong.
fn good_fleet(nodes: usize) -> RedisFleet {
    RedisFleet::start_with(nodes, &RedisServer::options().persistent()).unwrap()
}

/// Without the restart guard, `init` differs from `build` only in that it waits for every node.
#[track_caller]
fn build(urls: impl IntoIterator<Item = String>) -> Locks {
    block_on(builder(urls).init()).unwrap()
}

/// Why a build is refused.
#[track_caller]
fn refused(builder: LocksBuilder) -> (Vec<Finding>, String) {
    let error = block_on(builder.init()).unwrap_err();
    let text = error.to_string();
    let BuildError::Preflight { findings } = error else { panic!("{error:?}") };
    (findings, text)
}

/// The preflight report of a client that has only this server.
#[track_caller]
fn look_at(server: &RedisServer) -> Report {
    look_at_url(server.admin_url())
}

#[track_caller]
fn look_at_url(url: String) -> Report {
    block_on(build([url]).preflight())
}

/// The findings with this code.
fn all<'a>(report: &'a Report, code: &str) -> Vec<&'a Finding> {
    assert!(Finding::CODES.contains(&code), "there is no code {code}");
    report.findings().iter().filter(|finding| finding.code() == code).collect()
}

/// The only finding with this code. It must have this severity.
#[track_caller]
fn only(report: &Report, severity: Severity, code: &str) -> Finding {
    let found = all(report, code);
    let [finding] = found.as_slice() else { panic!("{} such findings in\n{report}", found.len()) };
    assert_eq!(finding.severity(), severity, "{finding}");
    (*finding).clone()
}

#[track_caller]
fn none(report: &Report, code: &str) {
    assert!(all(report, code).is_empty(), "{code} in\n{report}");
}

/// The lists of unreadable settings, each with the node's reason.
fn unreadable(report: &Report) -> Vec<(&str, &str)> {
    let unread = all(report, "unreadable-setting").into_iter();
    unread.map(|finding| finding.text().split_once(" could not be read: ").unwrap()).collect()
}

fn set(server: &RedisServer, name: &str, value: &str) {
    server.command(&["CONFIG", "SET", name, value]).unwrap();
}

/// Creates an ACL user with the documented permissions and `more`.
fn user(server: &RedisServer, name: &str, password: &str, more: &[&str]) -> String {
    let password_rule = format!(">{password}");
    let mut rule = vec!["ACL", "SETUSER", name, "reset", "on", &password_rule];
    let rights = RedisConfig::new("127.0.0.1").acl_rule();
    rule.extend(rights.split(' '));
    rule.extend(more);
    server.command(&rule).unwrap();
    format!("redis://{name}:{password}@{}", server.address())
}
