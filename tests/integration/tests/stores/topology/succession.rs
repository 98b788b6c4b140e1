//! A lock needs proof that its master has no successor. Most locks here have the longest TTL, and
//! need all of it because their renewals are limited. So each needs a proof that is newer than its
//! request.

use std::io::Write as _;
use std::net::TcpStream;
use std::thread;

use futures::future::join_all;

use super::*;

fn kill_sentinels(group: &RedisSentinels, count: usize) {
    (0..count).for_each(|index| group.sentinel(index).kill());
}

fn await_listed_replicas(group: &RedisSentinels, count: usize) {
    poll_often(group);
    for index in 0..3 {
        eventually("the sentinel has updated its list", || {
            let listed = group.sentinel(index).command(&["SENTINEL", "REPLICAS", "mymaster"]).unwrap();
            matches!(listed, redlock::testing::servers::Reply::Array(replicas) if replicas.len() == count)
        });
    }
}

#[test]
fn replica_that_the_sentinels_list_by_another_address_counts() {
    let group = slow_sentinels();
    let master = group.server(0);
    let replica = group.server(1);
    replica.command(&["CONFIG", "SET", "replica-announce-ip", "localhost"]).unwrap();
    master.command(&["CLIENT", "KILL", "TYPE", "replica"]).unwrap();
    eventually("the master lists the name", || {
        let info = info(master, "replication");
        info.contains("ip=localhost") && info.matches("state=online").count() == 2
    });

    let locks = guarded(by_sentinels(&group));
    kill_sentinels(&group, 3);
    assert_grants_and_renews(&locks);
}

#[test]
fn sentinel_that_names_the_master_by_another_address_counts() {
    let group = slow_sentinels();
    let odd = group.sentinel(2);
    for setting in ["resolve-hostnames", "announce-hostnames"] {
        odd.command(&["SENTINEL", "CONFIG", "SET", setting, "yes"]).unwrap();
    }
    monitor(odd, "localhost", group.server(0).port());

    let locks = guarded(by_sentinels(&group));
    kill_replicas(&group, 1);
    kill_sentinels(&group, 1);
    assert_grants_and_renews(&locks);
    assert_grants_and_renews(&guarded(by_sentinels(&group)));
}

#[test]
fn proof_does_not_wait_for_a_sentinel_that_hangs() {
    let group = slow_sentinels();
    let locks = guarded(by_addresses(&group.sentinel_addresses()[..2]));
    kill_replicas(&group, 1);
    group.sentinel(1).pause().unwrap();

    for number in 0..5 {
        drop(block_on(locks.lock(number.to_string()).try_acquire()).unwrap().unwrap());
    }
}

#[test]
fn replica_that_the_sentinels_do_not_announce_leaves_only_their_proof() {
    let group = slow_sentinels();
    group.server(1).command(&["CONFIG", "SET", "replica-announced", "no"]).unwrap();
    await_listed_replicas(&group, 1);
    kill_replicas(&group, 1);

    let locks = guarded(by_sentinels(&group));
    assert_grants_and_renews(&locks);

    kill_sentinels(&group, 2);
    assert_lacks_proof(&locks);
}

#[test]
fn backup_that_the_sentinels_remember_keeps_the_proof_by_replicas() {
    let group = slow_sentinels();
    let mut backup = TcpStream::connect(group.server(0).address()).unwrap();
    backup.write_all(b"SYNC\r\n").unwrap();
    await_listed_replicas(&group, 3);
    drop(backup);

    let locks = guarded(by_sentinels(&group));
    kill_sentinels(&group, 3);
    assert_grants_and_renews(&locks);
}

#[test]
fn master_without_replicas_needs_no_sentinel() {
    let group = slow_sentinels();
    let master = RedisServer::start().unwrap();
    (0..3).for_each(|index| rename(&group, index, &master));
    let locks = guarded(by_sentinels(&group));
    kill_sentinels(&group, 3);

    assert_grants_and_renews(&locks);
}

#[test]
fn restricted_user_needs_no_further_permission() {
    let group = slow_sentinels();
    let rule = by_sentinels(&group).restart_guard(true).acl_rule().replace(" +wait", "");
    let user = ["ACL", "SETUSER", "locker", "reset", "on", ">pw"];
    group.server(0).command(&[&user[..], &rule.split(' ').collect::<Vec<_>>()].concat()).unwrap();
    tell_sentinels(&group, "ACL SETUSER default -sentinel|replicas -sentinel|master");

    assert_grants_and_renews(&guarded(by_sentinels(&group).login("locker", "pw")));
}

#[test]
fn master_stops_without_either_proof_and_resumes_with_one() {
    let group = slow_sentinels();
    let locks = guarded(by_sentinels(&group));
    let held = block_on(locks.lock("held").acquire()).unwrap();
    group.server(1).pause().unwrap();
    kill_sentinels(&group, 2);

    // Each of these waits for the frozen replica.
    let doctor = patient().redis(by_sentinels(&group)).ttl(LONG).max_ttl(LONG);
    thread::scope(|scope| {
        scope.spawn(|| block_on(held.extend()).unwrap_err());
        scope.spawn(|| {
            let report = diagnose(&doctor).to_string();
            assert!(report.contains("may have been replaced"), "{report}");
        });

        assert_lacks_proof(&locks);
    });

    group.sentinel(0).restart().unwrap();
    assert_grants_and_renews(&locks);

    group.sentinel(0).kill();
    group.server(1).resume().unwrap();
    assert_grants_and_renews(&locks);
}

#[test]
fn only_a_stated_longest_ttl_allows_an_older_proof() {
    let group = slow_sentinels();
    drop(guarded(by_sentinels(&group)));
    let builder =
        patient().redis(by_sentinels(&group)).ttl(Duration::from_secs(30)).renew_at_most(Duration::ZERO);
    let stated = block_on(builder.clone().max_ttl(LONG).build()).unwrap();
    let adopted = block_on(builder.build()).unwrap();
    let with_own_node = patient().node(start(by_sentinels(&group).restart_guard(true)));
    let with_own_node = block_on(with_own_node.ttl(Duration::from_secs(30)).max_ttl(LONG).build()).unwrap();
    assert_grants_and_renews(&stated);
    assert_grants_and_renews(&with_own_node);
    assert_grants_and_renews(&adopted);

    kill_replicas(&group, 1);
    kill_sentinels(&group, 2);
    assert_grants_and_renews(&stated);
    assert_grants_and_renews(&with_own_node);
    assert_lacks_proof(&adopted);
}

#[test]
fn replica_that_has_returned_proves_nothing_until_the_sentinels_confirm_the_master() {
    let group = slow_sentinels();
    let master = group.server(0);
    let running = guarded(by_sentinels(&group));
    kill_sentinels(&group, 2);
    assert_grants_and_renews(&running);

    kill_replicas(&group, 1);
    assert!(block_on(running.lock("meanwhile").try_acquire()).is_err());
    group.server(1).restart().unwrap();
    await_replicas(master, 2);

    let new = block_on(patient().redis(by_sentinels(&group)).ttl(LONG).max_ttl(LONG).build()).unwrap();
    let attempts = [running.lock("a").try_acquire(), new.lock("b").try_acquire()];
    for result in block_on(join_all(attempts)) {
        let error = result.unwrap_err();
        assert!(error.to_string().contains("may have been replaced"), "{error}");
    }

    group.sentinel(0).restart().unwrap();
    assert_grants_and_renews(&running);
    assert_grants_and_renews(&new);
}

#[test]
fn new_client_asks_the_servers_how_long_the_replicas_have_been_attached() {
    const TTL: Duration = Duration::from_secs(4);
    let group = slow_sentinels();
    let builder = patient().redis(by_sentinels(&group)).ttl(TTL).max_ttl(TTL);
    drop(block_on(builder.clone().init()).unwrap());
    kill_sentinels(&group, 2);

    // Each client is too young to have watched the replicas for long enough.
    eventually("a new client gets a lock", || {
        let locks = block_on(builder.clone().build()).unwrap();
        block_on(locks.lock("job").wait_at_most(TTL / 2).acquire()).is_ok()
    });
}

/// Checks that a new master gets no marker, for this cause, until `absent` has returned.
fn assert_quarantine_waits(group: &RedisSentinels, config: RedisConfig, absent: &RedisServer, cause: &str) {
    let ttl = Duration::from_secs(4);
    let locks = block_on(patient().redis(config).ttl(ttl).max_ttl(ttl).build()).unwrap();

    eventually("the error names the cause", || {
        block_on(locks.lock("job").try_acquire()).unwrap_err().to_string().contains(cause)
    });
    eventually("the report names the cause", || {
        block_on(locks.preflight()).readiness().to_string().contains(cause)
    });
    assert_eq!(group.server(0).command(&["EXISTS", "#redlock:marker"]).unwrap().integer(), Some(0));

    absent.restart().unwrap();
    drop(block_on(locks.lock("job").wait_at_most(LIMIT).acquire()).unwrap());
}

#[test]
fn quarantine_begins_only_once_most_sentinels_name_the_master() {
    let group = slow_sentinels();
    kill_sentinels(&group, 2);

    assert_quarantine_waits(
        &group,
        by_sentinels(&group),
        group.sentinel(0),
        "more than half of the sentinels",
    );
}

#[test]
fn half_of_the_list_starts_a_quarantine_only_if_no_server_is_missing() {
    let group = slow_sentinels();
    group.sentinel(1).kill();
    kill_replicas(&group, 1);

    let two = by_addresses(&group.sentinel_addresses()[..2]);
    let cause = "more than half of the sentinels, and of those in addrs";
    assert_quarantine_waits(&group, two, group.server(1), cause);
}
