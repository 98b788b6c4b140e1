//! A client starts while its Cluster or its sentinels are being set up.

use redlock_testkit::moved_env::MovedEnv;

use super::*;

/// Checks that a start succeeds, that the node is first not ready and later wrong, and that it
/// grants after `finish`.
fn assert_outlasts(config: RedisConfig, reason: &str, finish: impl FnOnce()) {
    let env = MovedEnv::new();
    let builder = patient().restart_guard(false).ttl(LONG).redis(config).start_without_quorum();
    let waiter = block_on(builder.clone().build()).unwrap();
    let late = block_on(builder.env(env.clone()).build()).unwrap();

    for locks in [&waiter, &late] {
        let error = block_on(Arc::clone(&locks.nodes()[0]).probe()).unwrap_err();
        assert_eq!(error.kind, NodeErrorKind::NotReady, "{error}");
        assert!(error.detail.contains(reason), "{error}");
    }

    env.pass(Duration::from_secs(60));
    eventually("waiting does not help", || {
        let error = block_on(late.lock("job").try_acquire()).unwrap_err();
        error.readiness().is_some_and(|readiness| readiness.needs_people())
    });
    drop(late);

    finish();
    drop(block_on(waiter.lock("job").wait_at_most(LIMIT).acquire()).unwrap());
}

#[test]
fn masters_that_have_not_met_are_awaited_for_a_time() {
    let parts = [(); 2].map(|()| steady_cluster(RedisCluster::start(1).unwrap()));
    let [first, second] = parts.each_ref().map(|part| part.master(0));
    for (master, slots) in [(first, 0..8_192), (second, 8_192..16_384)] {
        // Such a master would grant on its own.
        master.command(&["CONFIG", "SET", "cluster-require-full-coverage", "no"]).unwrap();

        let slots: Vec<String> = slots.map(|slot| slot.to_string()).collect();
        let words = ["CLUSTER", "DELSLOTS"].into_iter().chain(slots.iter().map(String::as_str));
        master.command(&words.collect::<Vec<_>>()).unwrap();
    }

    let config = RedisConfig::cluster([first.address(), second.address()]).unwrap();
    assert_outlasts(config, "do not know each other", || {
        let nodes = second.command(&["CLUSTER", "NODES"]).unwrap();
        let bus_port = nodes.text().unwrap().split(['@', ',', ' ']).nth(2).unwrap();
        first.command(&["CLUSTER", "MEET", "127.0.0.1", &second.port().to_string(), bus_port]).unwrap();
    });
}

#[test]
fn sentinels_without_any_master_are_awaited_for_a_time() {
    let group = steady_sentinels(RedisSentinels::start().unwrap());
    tell_sentinels(&group, "SENTINEL REMOVE mymaster");

    assert_outlasts(by_sentinels(&group), "no sentinel knows", || {
        tell_sentinels(&group, &format!("SENTINEL MONITOR mymaster 127.0.0.1 {} 2", group.server(0).port()));
    });
}
