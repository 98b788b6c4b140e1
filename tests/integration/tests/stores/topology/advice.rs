//! Findings and errors fit a master that a replica can replace.

use super::*;

fn doctor(config: &RedisConfig) -> String {
    diagnose(&patient().restart_guard(false).redis(config.clone())).to_string()
}

fn assert_is_unavailable_without_replicas(config: &RedisConfig, master: &RedisServer, needed: &str) {
    master.command(&["CONFIG", "SET", "min-replicas-to-write", needed]).unwrap();

    let locks = locks(config.clone());
    let error = block_on(locks.lock("job").try_acquire()).unwrap_err();
    assert!(matches!(error, AcquireError::Unavailable { .. }), "{error}");

    for text in [format!("{error:#}"), doctor(config)] {
        assert!(text.contains("back, and keep"), "{text}");
        assert!(!text.contains("to 0") && !text.contains("remove the replicas"), "{text}");
    }

    // Redis offers its data to any client that asks as a replica, also in a Cluster.
    let replica = RedisServer::start().unwrap();
    master.command(&["CONFIG", "SET", "repl-diskless-sync-delay", "0"]).unwrap();
    replica.command(&["REPLICAOF", "127.0.0.1", &master.port().to_string()]).unwrap();
    drop(block_on(locks.lock("job").wait_at_most(LIMIT).acquire()).unwrap());
}

#[test]
fn client_waits_for_the_replicas_of_a_sentinel_master() {
    let group = slow_sentinels();
    assert_is_unavailable_without_replicas(&by_sentinels(&group), group.server(0), "3");
}

#[test]
fn client_waits_for_the_replicas_of_a_cluster_master() {
    let cluster = steady_cluster(RedisCluster::start(1).unwrap());
    assert_is_unavailable_without_replicas(&of_cluster(&cluster), cluster.master(0), "1");

    let report = doctor(&of_cluster(&cluster));
    assert!(!report.contains("set restartGuard"), "{report}");
}

#[test]
fn doctor_warns_of_what_a_failover_would_lack() {
    let group = slow_sentinels();
    group.servers().for_each(add_locker);
    let config = by_sentinels(&group).login("locker", "pw");

    let report = doctor(&config);
    assert!(!report.contains("cannot query"), "{report}");
    let advice = report.lines().find(|line| line.contains("-> set `min-replicas-to-write")).unwrap();
    for setting in advice.split('`').skip(1).step_by(2) {
        let (name, value) = setting.split_once(' ').unwrap();
        group.server(0).command(&["CONFIG", "SET", name, value]).unwrap();
    }

    group.sentinel(2).kill();
    group.server(1).command(&["ACL", "DELUSER", "locker"]).unwrap();
    group.server(2).kill();
    await_replicas(group.server(0), 1);

    let report = doctor(&config);
    assert!(!report.contains("min-replicas-to-write") && !report.contains("\nerror"), "{report}");
    for (role, server) in
        [("sentinel", group.sentinel(2)), ("replica", group.server(1)), ("replica", group.server(2))]
    {
        let warning = format!("cannot query the {role} {}:", server.address());
        assert_eq!(report.matches(&warning).count(), 1, "{report}");
    }
}

#[test]
fn doctor_does_not_wait_for_a_replica_that_ignores_the_sentinels() {
    let group = slow_sentinels();
    let builder = Locks::builder().restart_guard(false).redis(by_sentinels(&group));
    let nodes = block_on(builder.look()).unwrap();

    group.server(2).pause().unwrap();
    eventually("the check ends early", || {
        let report = block_on(builder.preflight(&nodes)).unwrap();
        report.to_string().contains("does not answer the sentinels either")
    });
}

#[test]
fn advised_reset_removes_a_replica_and_keeps_a_held_lock() {
    let group = slow_sentinels();
    let config = by_sentinels(&group);
    let locks = locks(config.clone());
    let guard = block_on(locks.lock("job").acquire()).unwrap();
    group.server(2).kill();
    await_replicas(group.server(0), 1);

    let report = doctor(&config);
    let command = report.split('`').find(|code| code.starts_with("SENTINEL RESET")).unwrap();
    tell_sentinels(&group, command);

    let report = doctor(&config);
    assert!(!report.contains("cannot query"), "{report}");
    eventually("the holder renews its lock", || block_on(guard.extend()).is_ok());
}
