//! A release reaches the next master, also if the old one no longer replicates it.

use std::sync::Arc;

use redlock::LocksBuilder;
use redlock::node::{Node, NodeFuture, PeriodRecord, PeriodRequest, PeriodScope, wrapper};
use redlock_testkit::support::SHORT_TTL;

use super::*;

fn shut_down(locks: &Locks) {
    assert_eq!(block_on(locks.shutdown(LIMIT)).unsettled, 0);
}

fn client_of(server: &RedisServer) -> Locks {
    block_on(patient().nodes([server.url()]).restart_guard(false).build()).unwrap()
}

/// Lets the sentinels reply first. They know nothing of a promotion by hand.
fn delay_replies(promoted: &RedisServer) {
    promoted.command(&["CLIENT", "PAUSE", "200"]).unwrap();
}

#[test]
fn shutdown_takes_releases_to_the_promoted_replica() {
    let group = slow_sentinels();
    let new = group.server(2);
    let config = by_sentinels(&group).login("locker", "pw");
    let user = format!("ACL SETUSER locker on >pw {}", config.acl_rule());
    for server in group.servers() {
        server.command(&user.split(' ').collect::<Vec<_>>()).unwrap();
    }

    let locks = locks(config);
    let writer = block_on(locks.lock("writer").acquire()).unwrap();
    let reader = block_on(locks.lock("reader").shared().acquire()).unwrap();
    let replaced = block_on(locks.lock("replaced").acquire()).unwrap();
    eventually("they are replicated", || new.lock_keys().unwrap().len() == 3);

    group.server(1).kill();
    new.promote().unwrap();
    await_replicas(group.server(0), 0);
    new.command(&["SET", "redlock:replaced", "another owner"]).unwrap();
    delay_replies(new);

    block_on(writer.release()).unwrap();
    drop((reader, replaced));
    shut_down(&locks);

    assert_eq!(new.lock_keys().unwrap(), ["redlock:replaced"]);
}

#[test]
fn release_follows_the_sentinels_if_the_replica_has_refused_it() {
    let group = slow_sentinels();
    let new = group.server(1);
    group.servers().for_each(add_locker);
    let locks = locks(by_sentinels(&group).login("locker", "pw"));
    let guard = block_on(locks.lock("job").acquire()).unwrap();
    eventually("it is replicated", || new.lock_keys().unwrap().len() == 1);

    new.command(&["ACL", "SETUSER", "locker", "-script"]).unwrap();
    promote_replica(&group);
    block_on(guard.release()).unwrap();

    // Without the old master, the client must ask the sentinels.
    group.server(0).kill();
    eventually("the connection has ended", || block_on(Arc::clone(&locks.nodes()[0]).probe()).is_err());
    (0..3).for_each(|index| rename(&group, index, new));
    add_locker(new);

    eventually("it is released", || new.lock_keys().unwrap().is_empty());
}

#[test]
fn failing_replicas_leave_no_release_unsettled() {
    let group = slow_sentinels();
    let locks = locks(by_sentinels(&group));
    let guard = block_on(locks.lock("job").acquire()).unwrap();

    group.server(1).kill();
    group.server(2).pause().unwrap();
    group.sentinel(0).pause().unwrap();
    await_replicas(group.server(0), 1);

    block_on(guard.release()).unwrap();
    shut_down(&locks);
}

#[test]
fn period_given_back_in_a_failover_is_unconfirmed_and_repeated() {
    let group = slow_sentinels();
    let locks = locks(by_sentinels(&group));
    let acquire = |name| block_on(locks.lock(name).once_per(LONG).acquire()).unwrap();
    block_on(acquire("before").give_back_period()).unwrap();
    let guard = acquire("during");

    promote_replica(&group);
    delay_replies(group.server(1));

    let error = block_on(guard.give_back_period()).unwrap_err();
    assert!(format!("{error:#}").contains("failover"), "{error:#}");

    drop(guard);
    shut_down(&locks);
    assert!(block_on(client_of(group.server(1)).period("during")).unwrap().is_none());
}

#[test]
fn success_in_a_failover_is_unconfirmed_and_repeated() {
    let group = slow_sentinels();
    let locks = locks(by_sentinels(&group));
    let job = |name| locks.lock(name).once_per(LONG).retry_failed();
    block_on(block_on(job("before").acquire()).unwrap().mark_succeeded()).unwrap();
    let guard = block_on(job("during").ttl(SHORT_TTL).acquire()).unwrap();

    promote_replica(&group);
    delay_replies(group.server(1));

    let error = block_on(guard.mark_succeeded()).unwrap_err();
    assert!(format!("{error:#}").contains("failover"), "{error:#}");

    drop(guard);
    shut_down(&locks);
    assert!(block_on(client_of(group.server(1)).period("during")).unwrap().is_some());
}

fn assert_gives_back_beside_a_frozen_replica(builder: LocksBuilder, ttl: Duration) {
    let group = slow_sentinels();
    let locks = block_on(builder.restart_guard(false).ttl(LONG).redis(by_sentinels(&group)).build()).unwrap();
    let guard = block_on(locks.lock("job").ttl(ttl).once_per(LONG).acquire()).unwrap();

    group.server(1).pause().unwrap();
    group.server(0).command(&["CLIENT", "KILL", "TYPE", "replica"]).unwrap();

    block_on(guard.give_back_period()).unwrap();
}

#[test]
fn period_is_given_back_beside_a_frozen_replica() {
    assert_gives_back_beside_a_frozen_replica(patient(), LONG);
}

#[test]
#[ignore = "second tier: needs real time"]
fn period_with_a_short_ttl_is_given_back_beside_a_frozen_replica() {
    assert_gives_back_beside_a_frozen_replica(Locks::builder(), Duration::from_secs(1));
}

/// Promotes a replica just before a period record is written.
#[derive(Debug)]
struct PromoteBeforeWrite(Arc<dyn Node>, Arc<RedisSentinels>);

impl wrapper::NodeWrapper for PromoteBeforeWrite {
    fn inner(&self) -> &Arc<dyn Node> {
        &self.0
    }

    fn period(
        self: Arc<Self>,
        scope: PeriodScope,
        request: PeriodRequest,
    ) -> NodeFuture<Option<PeriodRecord>> {
        let Self(node, group) = &*self;
        if request.write.is_some() {
            promote_replica(group);
        }
        Arc::clone(node).period(scope, request)
    }
}

#[test]
fn shutdown_takes_the_start_of_a_period_to_the_promoted_replica() {
    let group = Arc::new(slow_sentinels());
    let node = Arc::clone(&locks(by_sentinels(&group)).nodes()[0]);
    let node = Arc::new(PromoteBeforeWrite(node, Arc::clone(&group)));
    let locks = block_on(patient().node(node).restart_guard(false).ttl(LONG).build()).unwrap();

    // With a minimum hold time, no release follows that the shutdown would wait for.
    drop(block_on(locks.lock("job").once_per(LONG).hold_at_least(LONG / 2).acquire()).unwrap());
    shut_down(&locks);

    assert_eq!(group.server(1).command(&["KEYS", "*period*"]).unwrap().texts().len(), 1);
    assert!(block_on(client_of(group.server(1)).period("job")).unwrap().is_some());
}

#[test]
fn shutdown_does_not_wait_out_a_frozen_replica_and_sentinel() {
    let group = slow_sentinels();
    let builder = patient().connect_timeout(Duration::from_secs(2)).restart_guard(false).ttl(LONG);
    let locks = block_on(builder.redis(by_sentinels(&group)).build()).unwrap();
    let guard = block_on(locks.lock("job").acquire()).unwrap();

    for server in [group.server(1), group.server(2), group.sentinel(0)] {
        server.pause().unwrap();
    }
    group.server(0).command(&["CLIENT", "KILL", "TYPE", "replica"]).unwrap();

    // After 5 s, a release no longer delays a shutdown in any case.
    block_on(guard.release()).unwrap();
    assert_eq!(block_on(locks.shutdown(Duration::from_millis(4_500))).unsettled, 0);
}
