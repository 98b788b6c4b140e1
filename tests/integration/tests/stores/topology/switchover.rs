//! A replica is promoted while its master still accepts writes.

use std::time::Instant;

use redlock_testkit::asking::extension;
use redlock_testkit::hostile::{HostileServer, Treatment};
use redlock_testkit::markdown;
use redlock_testkit::moved_env::MovedEnv;

use super::*;

const TTL: u64 = 300_000;

#[track_caller]
fn assert_failover(vote: Vote, promoted: &RedisServer) {
    let error = vote.unwrap_err();
    assert_eq!((error.kind, error.effect), (NodeErrorKind::NotReady, Effect::Unknown), "{error}");
    assert!(error.detail.contains(&format!("{} was promoted", promoted.address())), "{error}");
}

#[test]
fn old_master_grants_nothing_until_the_sentinels_switch() {
    let group = slow_sentinels();
    let new = group.server(1);
    let [holder, idle] = [(); 2].map(|()| connected(by_sentinels(&group)));
    assert!(is_granted(&acquire(&holder, "a", 1)));
    eventually("it is replicated", || new.lock_keys().unwrap() == ["redlock:a"]);
    promote_replica(&group);
    assert_failover(extend(&holder, "a", 1, TTL), new);
    assert_failover(acquire(&idle, "b", 2), new);
    assert_failover(acquire(&connected(by_sentinels(&group)), "c", 3), new);

    // Without its statistics, the promoted replica resembles a server that has never replicated.
    new.command(&["CONFIG", "RESETSTAT"]).unwrap();
    assert_failover(acquire(&connected(by_sentinels(&group)), "after-reset", 4), new);

    (0..3).for_each(|index| rename(&group, index, new));
    eventually("the holder follows", || is_granted(&extend(&holder, "a", 1, TTL)));
    acquire_eventually(&idle, "d", 2);
    assert_eq!(new.lock_keys().unwrap(), ["redlock:a", "redlock:d"]);
}

/// Preflight does not warn about `replica-read-only no` here, because each grant checks the role.
#[test]
fn writable_replica_grants_nothing() {
    let group = slow_sentinels();
    let (old, new) = (group.server(0), group.server(1));
    old.command(&["CONFIG", "SET", "replica-read-only", "no"]).unwrap();
    let node = connected(by_sentinels(&group));
    let findings = block_on(Arc::clone(&node).examine()).unwrap().findings;
    assert!(!format!("{findings:?}").contains("replica-read-only"), "{findings:?}");

    old.command(&["REPLICAOF", "127.0.0.1", &new.port().to_string()]).unwrap();

    assert!(!is_granted(&acquire(&node, "a", 1)));
}

#[test]
fn lost_or_returned_replicas_fail_no_grant() {
    let group = slow_sentinels();
    let node = connected(by_sentinels(&group));
    assert!(is_granted(&acquire(&node, "a", 1)));
    promote_replica(&group);
    assert_failover(extend(&node, "a", 1, TTL), group.server(1));
    group.server(1).command(&["REPLICAOF", "127.0.0.1", &group.server(0).port().to_string()]).unwrap();
    await_replicas(group.server(0), 2);
    assert!(is_granted(&extend(&node, "a", 1, TTL)), "the failover was abandoned");
    group.server(1).kill();
    assert!(is_granted(&extend(&node, "a", 1, TTL)), "a replica is dead");
    group.server(2).pause().unwrap();
    assert!(is_granted(&extend(&node, "a", 1, TTL)), "a replica hangs");
}

#[test]
fn replica_that_restarts_as_a_master_fails_no_grant() {
    let group = slow_sentinels();
    let replica = group.server(0).start_replica().unwrap();
    let node = connected(by_sentinels(&group));
    assert!(is_granted(&acquire(&node, "a", 1)));
    // The snapshot has the master's id.
    replica.command(&["SAVE"]).unwrap();
    replica.restart().unwrap();
    await_replicas(group.server(0), 2);
    assert!(info(&replica, "replication").contains("role:master"));
    assert!(is_granted(&extend(&node, "a", 1, TTL)));
}

#[test]
fn promoted_replica_that_stalls_stops_grants() {
    let group = slow_sentinels();
    let builder = patient().restart_guard(false).ttl(LONG).connect_timeout(Duration::from_secs(4));
    let locks = block_on(builder.redis(by_sentinels(&group)).build()).unwrap();
    let guard = block_on(locks.lock("a").acquire()).unwrap();
    group.server(1).promote().unwrap();
    group.server(1).pause().unwrap();
    await_replicas(group.server(0), 1);
    let error = block_on(guard.extend()).unwrap_err().to_string();
    assert!(error.contains("a failover") && error.contains(&group.server(1).address()), "{error}");
}

#[test]
fn renewal_at_the_moment_of_promotion_fails() {
    let master = RedisServer::start().unwrap();
    let replica = Arc::new(master.start_replica().unwrap());
    await_replicas(&master, 1);
    let (proxy, sentinel) = (HostileServer::before(&master), HostileServer::before(&master));
    let address = |server: &HostileServer| server.url().rsplit(['@', '/']).next().unwrap().to_owned();
    let port = address(&proxy).rsplit(':').next().unwrap().to_owned();
    let named = format!("*2\r\n$9\r\n127.0.0.1\r\n${}\r\n{port}\r\n", port.len());
    sentinel.behave(move |request| match request[0] == "SENTINEL" {
        true => Treatment::Replace(named.clone().into()),
        false => Treatment::Pass,
    });

    let node = connected(RedisConfig::sentinel("mymaster", [address(&sentinel)]).unwrap());
    assert!(is_granted(&acquire(&node, "a", 1)));

    // The replica stays attached, but does not apply the renewal before its promotion.
    replica.command(&["CLIENT", "PAUSE", "300000", "WRITE"]).unwrap();
    let promoted = Arc::clone(&replica);
    proxy.proxy().before_request(|request| request[0] == "WAIT", move || promoted.promote().unwrap());
    assert_failover(extend(&node, "a", 1, 2 * TTL), &replica);
}

#[test]
fn documented_permissions_suffice_and_earlier_ones_work() {
    let group = slow_sentinels();
    let config =
        by_sentinels(&group).login("locker", "pw").sentinel_username("locker").sentinel_password("pw");
    let manual = include_str!("../../../../../docs/configuration.md").replace("\\|", "|");
    let row = manual.lines().find(|line| line.starts_with("| on a Sentinel")).unwrap();
    let at_sentinels: Vec<_> = markdown::code(row).collect();
    let (rule, sentinels) = (config.acl_rule(), [0, 1, 2].map(|index| group.sentinel(index)));
    let allow = |server: &RedisServer, words: &[&str]| {
        server.command(&[&["ACL", "SETUSER", "locker", "on", ">pw"], words].concat()).unwrap();
    };
    group.servers().for_each(|server| allow(server, &rule.split(' ').collect::<Vec<_>>()));
    sentinels.iter().for_each(|sentinel| allow(sentinel, &at_sentinels));
    let node = connected(config.clone());
    assert!(is_granted(&acquire(&node, "a", 1)) && is_granted(&extend(&node, "a", 1, TTL)));
    for server in group.servers().chain(sentinels) {
        assert!(!info(server, "errorstats").contains("NOPERM"), "{}", server.address());
    }

    allow(group.server(0), &["-wait"]);
    sentinels.iter().for_each(|sentinel| allow(sentinel, &["-sentinel|replicas"]));
    let node = connected(config);
    (0..3).for_each(|_| assert!(is_granted(&extend(&node, "a", 1, TTL))));
    assert!(info(group.server(0), "errorstats").contains("NOPERM:count=1\r"));
    promote_replica(&group);
    assert_failover(extend(&node, "a", 1, TTL), group.server(1));
}

#[test]
fn renewals_use_wait_again_after_its_permission_is_restored() {
    let group = slow_sentinels();
    let master = group.server(0);
    master.command(&["ACL", "SETUSER", "default", "-wait"]).unwrap();

    let env = MovedEnv::new();
    let config = by_sentinels(&group).connect_timeout(CONNECT_TIMEOUT);
    let node: Arc<dyn Node> = RedisNode::start(config, env.clone(), Protections::default()).unwrap();
    acquire_eventually(&node, "a", 1);
    let renews = || {
        let mut request = extension("a", 1, TTL);
        request.deadline = from_now(TTL);
        is_granted(&block_on(Arc::clone(&node).extend(request)))
    };
    eventually("WAIT is refused", || renews() && info(master, "errorstats").contains("NOPERM"));

    master.command(&["ACL", "SETUSER", "default", "+wait"]).unwrap();
    env.skip(Duration::from_secs(30));
    for _ in 0..3 {
        master.command(&["CONFIG", "RESETSTAT"]).unwrap();
        eventually("WAIT is used", || renews() && info(master, "commandstats").contains("cmdstat_wait"));
    }
}

#[test]
fn grants_cause_no_queries_to_sentinels() {
    let group = slow_sentinels();
    // The count includes the queries of this test.
    let connections = |index| queries(group.sentinel(index));
    let (started, before) = (Instant::now(), (0..3).map(connections).sum::<u64>());
    let node = connected(by_sentinels(&group));
    assert!(is_granted(&acquire(&node, "a", 1)));
    (0..100).for_each(|_| assert!(is_granted(&extend(&node, "a", 1, TTL))));
    let queries = (0..3).map(connections).sum::<u64>() - before;
    assert!((2..=12 + started.elapsed().as_secs()).contains(&queries), "{queries}");
}

#[test]
#[ignore = "second tier: needs real time"]
fn planned_failover_gives_no_second_holder_at_any_ttl() {
    let group = slow_sentinels();
    allow_failover(&group);
    let [holder, rival] = [(); 2].map(|()| locks(by_sentinels(&group)));
    let names = [500, 1_000, 3_000, 20_000].map(|ttl| (ttl.to_string(), Duration::from_millis(ttl)));
    let guards = names.each_ref().map(|(name, ttl)| block_on(holder.lock(name).ttl(*ttl).acquire()).unwrap());

    eventually("a sentinel begins", || group.fail_over().is_ok());
    let mut promoted = None;
    eventually("a replica is promoted", || {
        promoted = group.servers().skip(1).find(|server| info(server, "replication").contains("role:master"));
        promoted.is_some()
    });
    let (promoted, since) = (promoted.unwrap(), Instant::now());

    while since.elapsed() < Duration::from_secs(6) {
        for ((name, _), guard) in names.iter().zip(&guards) {
            let has_key = promoted.lock_keys().unwrap().contains(&format!("redlock:{name}"));
            assert!(has_key || !guard.is_valid(), "the validity of {name} outlasts its key");
            let second = block_on(rival.lock(name).try_acquire());
            assert!(!matches!(second, Ok(Some(_))) || !guard.is_valid(), "{name} has two holders");
        }
        std::thread::sleep(Duration::from_millis(20));
    }

    eventually("the long lock has followed", || block_on(guards[3].extend()).is_ok());
}
