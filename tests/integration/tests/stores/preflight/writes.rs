//! Servers that refuse every write, and so every lock.

use futures::executor::block_on;
use redlock::preflight::Severity;
use redlock::testing::servers::RedisFleet;
use redlock_testkit::on_every_redis;
use redlock_testkit::redis_kind::RedisKind;

use crate::preflight::{build, builder, none, only, refused, set, user};

on_every_redis!(
    missing_replicas_fail_with_the_name_of_the_setting,
    a_full_memory_is_an_error_and_refuses_no_build,
);

/// This works even without the permission to read the configuration.
fn missing_replicas_fail_with_the_name_of_the_setting(redis: RedisKind) {
    let fleet = RedisFleet::start_with(3, &redis.options().persistent()).unwrap();
    let urls = || fleet.iter().map(|server| user(server, "locker", "pw", &[]));
    set(fleet.server(0), "min-replicas-to-write", "1");
    // The others are a quorum.
    let report = block_on(build(urls()).preflight());
    if redis == RedisKind::Redis6_2 {
        let finding = only(&report, Severity::Warning, "missing-replicas");
        assert!(finding.to_string().contains("min-replicas-to-write"), "{finding}");
        return;
    }
    let finding = only(&report, Severity::Error, "refuses-writes");
    assert_eq!(finding.node.as_deref(), Some(&*fleet.server(0).address()));
    assert!(finding.to_string().contains("set min-replicas-to-write to 0"), "{finding}");
    refused(builder(urls()).strict(true));

    set(fleet.server(1), "min-replicas-to-write", "1");
    let (findings, text) = refused(builder(urls()));
    assert_eq!(findings.len(), 2, "{text}");
    assert!(text.contains("min-replicas-to-write"), "{text}");
}

fn a_full_memory_is_an_error_and_refuses_no_build(redis: RedisKind) {
    let server = redis.options().start().unwrap();
    none(&block_on(build([server.url()]).preflight()), "refuses-writes");
    set(&server, "maxmemory", "1");
    let report = block_on(build([server.url()]).preflight());
    let finding = only(&report, Severity::Error, "refuses-writes");
    assert!(finding.to_string().contains("OOM"), "{finding}");
    assert!(report.readiness().to_string().contains("memory is full"), "{}", report.readiness());
}
