//! Behind sentinels, the log and the operator's report name each cause that leaves a planned
//! failover unprotected.

use std::time::Duration;

use futures::executor::block_on;
use redlock::LocksBuilder;
use redlock::backend::redis::RedisConfig;
use redlock::testing::servers::{RedisSentinels, RedisServer};
use redlock_testkit::moved_env::MovedEnv;
use redlock_testkit::support::{LONG, eventually, patient, steady_sentinels};

use super::Stage;
use super::conflicts::advice_for;
use crate::observability::journal::Line;

const UNPROTECTED: &str = "a planned failover can give a lock a second holder";

fn by_sentinels(group: &RedisSentinels) -> RedisConfig {
    RedisConfig::sentinel(RedisSentinels::MASTER_NAME, group.sentinel_addresses()).unwrap()
}

fn builder(config: &RedisConfig) -> LocksBuilder {
    patient().restart_guard(false).ttl(LONG).redis(config.clone())
}

/// The findings on failovers that `redlock doctor` prints.
fn diagnose(config: &RedisConfig) -> String {
    let builder = builder(config);
    let nodes = block_on(builder.look()).unwrap();
    let report = block_on(builder.preflight(&nodes)).unwrap();

    let findings = report.findings().iter().map(ToString::to_string);
    findings.filter(|finding| finding.contains(UNPROTECTED)).collect()
}

/// Renews a lock several times, which must succeed.
fn renew(stage: &Stage, config: &RedisConfig) {
    let locks = stage.build(builder(config));
    let guard = block_on(locks.lock(stage.name("renewed")).acquire()).unwrap();
    for _ in 0..3 {
        block_on(guard.extend()).unwrap();
    }
    block_on(guard.release()).unwrap();
}

fn warnings(stage: &Stage, config: &RedisConfig, reason: &str) -> Vec<Line> {
    let mut events = stage.events(UNPROTECTED, "node", &config.address());
    events.retain(|event| event.field("reason").contains(reason));
    events
}

fn set_user(server: &RedisServer, rules: &[&str]) {
    server.command(&[&["ACL", "SETUSER", "locker", "on", ">pw"], rules].concat()).unwrap();
}

fn advised_permission(warning: &Line) -> &str {
    warning.field("advice").split(' ').find(|word| word.starts_with('+')).unwrap()
}

pub(super) fn failover_lacks_permissions(stage: &Stage) {
    let group = steady_sentinels(RedisSentinels::start().unwrap());
    let sentinels = [0, 1, 2].map(|index| group.sentinel(index));
    set_user(group.server(0), &["~*", "+@all", "-wait"]);
    for sentinel in sentinels {
        set_user(sentinel, &["+sentinel|get-master-addr-by-name", "+client|id", "+info"]);
    }
    let config =
        by_sentinels(&group).login("locker", "pw").sentinel_username("locker").sentinel_password("pw");

    renew(stage, &config);
    let of_wait = warnings(stage, &config, "may not run WAIT");
    let of_list = warnings(stage, &config, "refuses SENTINEL REPLICAS");
    assert_eq!(of_wait.len(), 1, "{of_wait:?}");

    let findings = diagnose(&config);
    assert!(findings.contains("+wait") && findings.contains("+sentinel|replicas"), "{findings}");

    set_user(group.server(0), &[advised_permission(&of_wait[0])]);
    for sentinel in sentinels {
        set_user(sentinel, &[advised_permission(&of_list[0])]);
    }
    eventually("the advice has helped", || diagnose(&config).is_empty());
}

pub(super) fn replica_misses_renewals(stage: &Stage) {
    let group = steady_sentinels(RedisSentinels::start().unwrap());
    let config = by_sentinels(&group);
    eventually("the replicas are in sync", || diagnose(&config).is_empty());

    let hanging = group.server(1);
    hanging.pause().unwrap();
    let detached = group.server(2);
    detached.command(&["CONFIG", "SET", "masteruser", "nobody"]).unwrap();
    detached.command(&["CONFIG", "SET", "masterauth", "wrong"]).unwrap();
    detached.command(&["CLIENT", "KILL", "TYPE", "master"]).unwrap();

    let since_faults = Stage::new();
    renew(stage, &config);
    let reasons = [
        format!("{} does not acknowledge writes", hanging.address()),
        format!("{} does not receive the master's writes", detached.address()),
    ];
    for reason in &reasons {
        assert_eq!(warnings(&since_faults, &config, reason).len(), 1, "{reason}");
    }

    let findings = diagnose(&config);
    assert!(reasons.iter().all(|reason| findings.contains(reason)), "{findings}");

    hanging.kill();
    detached.kill();
    eventually("the advice has helped", || diagnose(&config).is_empty());
}

pub(super) fn protection_returns_with_the_last_replica(stage: &Stage) {
    const PROTECTED: &str = "a planned failover is protected again";

    let group = steady_sentinels(RedisSentinels::start().unwrap());
    let config = by_sentinels(&group);
    eventually("the replicas are in sync", || diagnose(&config).is_empty());

    let env = MovedEnv::new();
    let locks = stage.build(builder(&config).env(env.clone()));
    let guard = block_on(locks.lock(stage.name("protected")).acquire()).unwrap();
    let reports_after_a_minute = || {
        env.pass(Duration::from_secs(61));
        eventually("the lock is renewed", || block_on(guard.extend()).is_ok());
        stage.said(PROTECTED, "node", &config.address())
    };
    assert_eq!(reports_after_a_minute(), 0, "there was no warning");

    let hanging = group.server(1);
    hanging.pause().unwrap();
    let detached = group.server(2);
    detached.command(&["CONFIG", "SET", "masteruser", "locker"]).unwrap();
    detached.command(&["CONFIG", "SET", "masterauth", "pw"]).unwrap();
    detached.command(&["CLIENT", "KILL", "TYPE", "master"]).unwrap();
    block_on(guard.extend()).unwrap();

    hanging.resume().unwrap();
    eventually("the first replica is back", || !diagnose(&config).contains(&hanging.address()));
    assert_eq!(reports_after_a_minute(), 0, "renewals do not show the detached replica");

    set_user(group.server(0), &["+@all"]);
    eventually("both replicas are back", || diagnose(&config).is_empty());
    eventually("the protection is reported", || reports_after_a_minute() == 1);
    assert_eq!(reports_after_a_minute(), 1);
}

pub(super) fn long_takeover_delay_is_named_once(stage: &Stage) {
    let group = steady_sentinels(RedisSentinels::start().unwrap());
    let locks = stage.build(builder(&by_sentinels(&group)));

    // The advised values come first, because only the first conflict is logged.
    for (ttl, delay) in [(4_000, 9_000), (3_000, 1_500), (3_000, 9_000), (3_000, 9_000)] {
        let election = stage.election(&locks, "chief-delayed").ttl(Duration::from_millis(ttl));
        drop(block_on(election.takeover_delay(Duration::from_millis(delay)).campaign()).unwrap());
    }

    assert_eq!(
        advice_for(stage, "a takeover delay of 9s with a ttl of 3s"),
        ["use a ttl of 4s, or a takeover delay of at most 1.5s"]
    );
}
