//! Sentinels that name different masters.

use redlock_testkit::support::balancer;

use super::*;

const DIFFERENT: &str = "lead to different Redis masters";

/// Asserts that new clients lock at this master, whichever sentinel comes first.
#[track_caller]
fn assert_master(group: &RedisSentinels, master: &RedisServer) {
    let mut addresses = group.sentinel_addresses();
    for _ in 0..addresses.len() {
        addresses.rotate_left(1);
        let node = connected(RedisConfig::sentinel("mymaster", &addresses).unwrap());

        let vote = acquire(&node, "probe", 1);
        assert!(is_granted(&vote), "{vote:?}");
        assert_eq!(master.command(&["DEL", "redlock:probe"]).unwrap().integer(), Some(1));
    }
}

fn await_disconnect(sentinel: &RedisServer) {
    eventually("the sentinel has lost its master", || {
        let description = sentinel.command(&["SENTINEL", "MASTER", "mymaster"]).unwrap();
        description.texts().iter().any(|value| value.contains("s_down"))
    });
}

#[test]
fn tie_has_no_vote_until_one_master_is_demoted_or_dead() {
    let group = slow_sentinels();
    let other = RedisServer::start().unwrap();
    rename(&group, 1, &other);
    assert_master(&group, group.server(0));

    group.sentinel(2).kill();
    let error = probe(by_sentinels(&group)).unwrap_err();
    assert_eq!(error.kind, NodeErrorKind::Foreign, "{error}");
    for server in [group.sentinel(0), group.sentinel(1), group.server(0), &other] {
        assert!(error.detail.contains(&server.address()), "{error}");
    }

    other.command(&["REPLICAOF", "127.0.0.1", &group.server(1).port().to_string()]).unwrap();
    assert_master(&group, group.server(0));

    other.kill();
    group.sentinel(1).command(&["SENTINEL", "SET", "mymaster", "down-after-milliseconds", "1"]).unwrap();
    await_disconnect(group.sentinel(1));
    assert_master(&group, group.server(0));
}

#[test]
fn two_addresses_of_one_master_are_no_conflict() {
    let group = slow_sentinels();
    monitor(group.sentinel(1), "127.0.0.1", balancer(vec![group.server(0).address()]).port());
    group.sentinel(2).kill();

    assert_master(&group, group.server(0));
}

#[test]
fn tie_during_a_failover_goes_to_the_new_master() {
    let group = slow_sentinels();
    let new = group.server(1);
    let informed = group.sentinel(0);
    eventually("the replica has its master's history", || {
        info(new, "replication").contains("master_link_status:up")
    });

    // After its next INFO, this sentinel would list the old master as a replica. Grants can then
    // fail until the sentinels agree, because the other one seems to report that replica's
    // promotion.
    informed.command(&["SENTINEL", "SET", "mymaster", "rename-command", "INFO", "ECHO"]).unwrap();

    // The leader tells one sentinel of its failover, and dies. That one cannot pass the news on.
    informed.command(&["SENTINEL", "SET", "mymaster", "rename-command", "PUBLISH", "ECHO"]).unwrap();
    group.sentinel(2).kill();
    new.promote().unwrap();
    let leader = format!("127.0.0.1,{},{}", group.sentinel(2).port(), "a".repeat(40));
    let hello = format!("{leader},1,mymaster,127.0.0.1,{},1", new.port());
    informed.command(&["PUBLISH", "__sentinel__:hello", &hello]).unwrap();
    assert_master(&group, new);

    // A user without this permission cannot see the epoch.
    informed.command(&["ACL", "SETUSER", "default", "-sentinel|master"]).unwrap();
    assert_master(&group, new);
    informed.command(&["ACL", "SETUSER", "default", "+sentinel|master"]).unwrap();

    group.server(0).kill();
    assert_master(&group, new);
    assert!(group.master().is_none(), "the sentinels still disagree");
}

#[test]
fn running_client_has_no_vote_during_a_conflict() {
    let group = slow_sentinels();
    let other = RedisServer::start().unwrap();
    let node = connected(RedisConfig::sentinel("mymaster", &group.sentinel_addresses()[..2]).unwrap());
    assert!(is_granted(&acquire(&node, "a", 1)));

    rename(&group, 1, &other);
    eventually("renewals fail", || {
        extend(&node, "a", 1, 300_000).is_err_and(|error| error.detail.contains(DIFFERENT))
    });

    rename(&group, 1, group.server(0));
    eventually("the remedy has helped", || is_granted(&extend(&node, "a", 1, 300_000)));
    assert!(other.lock_keys().unwrap().is_empty());
}
