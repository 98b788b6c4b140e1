//! An isolated master stops granting locks, and `doctor` checks that they would end before its
//! successor grants any.

use redlock::LocksBuilder;
use redlock::preflight::{Finding, Severity};
use redlock_testkit::redis_kind::RedisKind;
use redlock_testkit::{markdown, on_every_redis};

use super::*;

const LAG: &str = "min-replicas-max-lag";
/// Long enough that the matching `down-after-milliseconds` outlasts a stall of the machine.
const TTL: Duration = Duration::from_secs(100);

fn client(config: RedisConfig) -> LocksBuilder {
    patient().restart_guard(false).ttl(TTL).max_ttl(TTL).redis(config)
}

fn lag_finding(client: &LocksBuilder) -> Option<Finding> {
    diagnose(client).findings().iter().find(|finding| finding.to_string().contains(LAG)).cloned()
}

/// The settings and commands that the warning advises.
fn advised_steps(client: &LocksBuilder) -> Vec<String> {
    let finding = lag_finding(client).unwrap();
    assert_eq!(finding.severity(), Severity::Warning, "{finding}");
    markdown::code(finding.advice().unwrap()).map(str::to_owned).collect()
}

fn apply(group: &RedisSentinels, step: &str) {
    let words: Vec<_> = step.split(' ').collect();
    for index in 0..3 {
        match words[..] {
            [name, value] => group.server(index).command(&["CONFIG", "SET", name, value]).unwrap(),
            _ => group.sentinel(index).command(&words).unwrap(),
        };
    }
}

fn configure(group: &RedisSentinels, lag: u32, down_after_millis: u32) {
    apply(group, "min-replicas-to-write 1");
    apply(group, &format!("{LAG} {lag}"));
    apply(group, &format!("SENTINEL SET mymaster down-after-milliseconds {down_after_millis}"));
}

on_every_redis!(master_without_replicas_grants_nothing);

fn master_without_replicas_grants_nothing(redis: RedisKind) {
    let group = steady_sentinels(RedisSentinels::start_with(&redis.options()).unwrap());
    let master = group.server(0);
    await_replicas(master, 2);
    apply(&group, "min-replicas-to-write 1");
    let locks = locks(by_sentinels(&group));
    let guard = block_on(locks.lock("held").acquire()).unwrap();

    group.server(1).kill();
    group.server(2).kill();
    await_replicas(master, 0);

    let error = block_on(locks.lock("job").try_acquire()).unwrap_err();
    assert!(format!("{error:#}").contains("min-replicas-to-write"), "{error:#}");
    assert!(block_on(guard.extend()).is_err());
    let readiness = block_on(locks.preflight()).readiness().to_string();
    assert!(readiness.contains("NOREPLICAS"), "{readiness}");

    if redis == RedisKind::Redis6_2 {
        // This version also stores rejected grants, so a key does not prove that there is a holder.
        let newcomer = super::locks(by_sentinels(&group));
        let error = block_on(newcomer.lock("held").try_acquire()).unwrap_err();
        assert!(matches!(error, AcquireError::Unavailable { .. }), "{error}");
    }

    let replica = redis.options().start().unwrap();
    master.command(&["CONFIG", "SET", "repl-diskless-sync-delay", "0"]).unwrap();
    replica.command(&["REPLICAOF", "127.0.0.1", &master.port().to_string()]).unwrap();
    drop(block_on(locks.lock("job").wait_at_most(LIMIT).acquire()).unwrap());
    block_on(guard.extend()).unwrap();
}

#[test]
fn doctor_judges_the_lag() {
    let group = slow_sentinels();

    advice_for_a_master_without_a_write_limit_keeps_the_rule(&group);
    lag_is_unknown_until_a_sentinel_lists_a_replica(&group);
    unreadable_lag_is_a_warning_only_if_the_default_is_too_long(&group);
    doctor_warns_of_a_long_lag_until_either_remedy_is_applied(&group);
}

fn doctor_warns_of_a_long_lag_until_either_remedy_is_applied(group: &RedisSentinels) {
    // This sentinel does not reveal how many others there are.
    group
        .sentinel(0)
        .command(&["ACL", "SETUSER", "blind", "on", ">pw", "+@all", "-info", "-sentinel|master"])
        .unwrap();

    for (has_guard, limit) in [(false, 133_000), (true, 33_000)] {
        let first = RedisConfig::sentinel("mymaster", &group.sentinel_addresses()[..1]).unwrap();
        let client =
            client(first.sentinel_username("blind").sentinel_password("pw")).restart_guard(has_guard);
        configure(group, 30, limit - 1);
        let remedies = advised_steps(&client);
        assert_eq!(
            remedies,
            [format!("{LAG} 29"), format!("SENTINEL SET mymaster down-after-milliseconds {limit}")]
        );

        for remedy in remedies {
            configure(group, 30, limit - 1);
            apply(group, &remedy);
            assert!(lag_finding(&client).is_none(), "{remedy}");
        }
    }

    // The sentinel with the lowest value decides. No lag fits this one.
    configure(group, 30, 133_000);
    group.sentinel(2).command(&["SENTINEL", "SET", "mymaster", "down-after-milliseconds", "60000"]).unwrap();
    let client = client(by_sentinels(group));
    assert_eq!(advised_steps(&client), ["SENTINEL SET mymaster down-after-milliseconds 133000"]);

    // With the restart guard and several sentinels, a client does not depend on the lag.
    assert!(lag_finding(&client.clone().restart_guard(true)).is_none());

    // A client's own checks decide whether it starts, and must not include this one.
    let report = block_on(block_on(client.build()).unwrap().preflight()).to_string();
    assert!(!report.contains(LAG), "{report}");
}

fn advice_for_a_master_without_a_write_limit_keeps_the_rule(group: &RedisSentinels) {
    let client = client(by_sentinels(group));

    for down_after_millis in [108_000, 60_000] {
        // A lag of 0 turns the limit off.
        configure(group, 0, down_after_millis);
        for step in advised_steps(&client) {
            apply(group, &step);
        }
        assert!(lag_finding(&client).is_none(), "{down_after_millis}");
    }
}

fn unreadable_lag_is_a_warning_only_if_the_default_is_too_long(group: &RedisSentinels) {
    group.servers().for_each(add_locker);
    let master = group.server(0);
    master.command(&["ACL", "SETUSER", "locker", "-config"]).unwrap();
    let client = client(by_sentinels(group).login("locker", "pw"));

    for (down_after_millis, severity) in [(113_000, Severity::Unknown), (112_999, Severity::Warning)] {
        configure(group, 9, down_after_millis);
        assert_eq!(lag_finding(&client).unwrap().severity(), severity);
    }
    assert!(!info(master, "errorstats").contains("NOPERM"));

    master.command(&["ACL", "SETUSER", "locker", "+config|get"]).unwrap();
    assert!(lag_finding(&client).is_none());
}

fn lag_is_unknown_until_a_sentinel_lists_a_replica(group: &RedisSentinels) {
    let client = client(by_sentinels(group));
    configure(group, 9, 113_000);

    apply(group, "ACL SETUSER default -sentinel|replicas");
    let finding = lag_finding(&client).unwrap();
    assert_eq!(finding.severity(), Severity::Unknown, "{finding}");

    apply(group, "ACL SETUSER default +sentinel|replicas");
    assert!(lag_finding(&client).is_none());
}
