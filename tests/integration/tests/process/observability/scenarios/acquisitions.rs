//! Acquisitions that succeed, wait or fail.

use std::time::Duration;

use futures::FutureExt as _;
use futures::executor::block_on;
use redlock::backend::redis::RedisConfig;
use redlock::testing::faulty::{Fault, Op};
use redlock::testing::servers::RedisServer;
use redlock::{AcquireError, Locks, Protections};
use redlock_testkit::asking::{acquire, name};
use redlock_testkit::hostile::{HostileServer, Treatment};
use redlock_testkit::support::{self, CONNECT_TIMEOUT, eventually};

use super::{Simulated, Stage, faulty, fleet};

/// Acquired, refused, cancelled, extended, released.
pub(super) fn a_lock_is_used(stage: &Stage) {
    let fleet = fleet(3);
    let locks = stage.build(support::builder(&fleet));
    let guard = block_on(locks.lock(stage.name("used")).acquire()).unwrap();
    assert!(block_on(locks.lock(stage.name("used")).try_acquire()).unwrap().is_none());
    let lock = locks.lock(stage.name("used"));
    assert!(lock.acquire().now_or_never().is_none(), "it waits, and is dropped");
    block_on(guard.extend()).unwrap();
    block_on(guard.release()).unwrap();
}

pub(super) fn a_node_lags(stage: &Stage) {
    let fleet = fleet(3);
    let links: Vec<_> = fleet.iter().map(|server| faulty(server, false)).collect();
    let builder = Locks::builder().restart_guard(false).ttl(support::LONG).node_timeout(support::LONG);

    // If another node were still connecting or unchecked, the first round would wait for the hung
    // one.
    let locks = stage.init(links.iter().fold(builder, |builder, link| builder.node(link.clone())));
    links[0].hang();

    let (node, lock) = (locks.nodes()[0].address(), locks.lock(stage.name("often")));
    eventually("the lag is reported", || {
        (0..50).for_each(|_| block_on(lock.run(async |_| ())).unwrap());
        stage.said("node cannot keep up and skips requests", "node", node) == 1
    });
    assert!(stage.recorder.value("redlock_skipped_requests_total", &[("node", node)]) > 0.0);
}

pub(super) fn a_client_is_overloaded(stage: &Stage) {
    let world = Simulated::new();
    let locks = world.build(stage, world.builder().node_timeout(support::NODE_TIMEOUT).max_rounds(1));
    // The rounds of all callers would take twice the wait limit.
    world.links[0].set_for(Op::Acquire, Fault::delay(Duration::ZERO, Duration::from_millis(100)));
    let lock = |index| locks.lock(stage.name(&format!("many-{index}"))).wait_at_most(Duration::from_secs(5));
    let results = world.run(futures::future::join_all((0..100).map(|index| lock(index).acquire())));
    assert!(results.iter().any(|result| result.as_ref().is_err_and(AcquireError::is_overloaded)));
    assert_eq!(stage.recorder.value("redlock_throttled_waiters", &[]), 0.0);
}

/// No quorum replies, even for longer than a TTL. Nothing can be acquired then.
pub(super) fn nobody_can_have_it(stage: &Stage) {
    let world = Simulated::with_nodes(&["memory-1", "memory-2", "memory-3"]);
    let locks = world.client(stage);
    world.cut_off();
    let refused = world.run(locks.lock(stage.name("none")).try_acquire()).unwrap_err();
    assert!(matches!(refused, AcquireError::Unavailable { .. }), "{refused}");
    let lock = locks.lock(stage.name("none")).ttl(Duration::from_millis(100));
    world.run(lock.wait_at_most(Duration::from_secs(2)).acquire()).unwrap_err();
    let waits = stage.only("acquisition waits for nodes", "lock", &stage.name("none"));
    assert!(waits.field("reason").contains("2 of 3 nodes are needed, "), "{waits:?}");
    world.run(locks.shutdown(Duration::ZERO));
    assert!(matches!(world.run(locks.lock(stage.name("none")).try_acquire()), Err(AcquireError::ShutDown)));
}

/// The fencing counters of both nodes differ, and both must store the token.
pub(super) fn counters_are_behind(stage: &Stage) {
    let fleet = fleet(2);
    let locks = stage.build(support::builder(&fleet));
    for (index, server) in fleet.iter().enumerate() {
        let counter = format!("{}", 4_000_000_000_000_000_u64 + index as u64);
        server
            .command(&["SET", &format!("#redlock:aux:{{redlock:{}}}", stage.name("behind")), &counter])
            .unwrap();
    }
    drop(block_on(locks.lock(stage.name("behind")).acquire()).unwrap());
}

/// The user lacks the permission to be notified of a release.
pub(super) fn node_sends_no_notifications(stage: &Stage) {
    let fleet = fleet(1);
    let server = fleet.server(0);
    let rule = ["ACL", "SETUSER", "plain", "on", "nopass", "~*", "+@all", "-client|tracking"];
    server.command(&rule).unwrap();
    let config = RedisConfig::from_url(&server.url())
        .unwrap()
        .username("plain")
        .password("any")
        .connect_timeout(CONNECT_TIMEOUT);
    let [holder, locks] =
        [(); 2].map(|()| stage.build(Locks::builder().restart_guard(false).redis(config.clone())));
    let name = stage.name("untold");
    let _held = block_on(holder.lock(&name).acquire()).unwrap();
    let mut waiting = locks.lock(&name).acquire().boxed();
    let said = || {
        stage.said("node refuses release notifications; waiters poll, in no order", "node", &server.address())
    };
    eventually("it is said", || (&mut waiting).now_or_never().is_none() && said() == 1);
    drop(waiting);

    // A second refusal is logged too, if notifications have worked in between.
    let can_watch = || block_on(locks.nodes()[0].clone().watch(self::name(&name))).is_ok();
    let change_permission = |rule| {
        server.command(&["ACL", "SETUSER", "plain", rule]).unwrap();
        server.command(&["CLIENT", "KILL", "USER", "plain"]).unwrap();
    };
    change_permission("+client|tracking");
    eventually("notifications work", can_watch);
    change_permission("-client|tracking");
    eventually("it is said again", || !can_watch() && said() == 2);
}

/// Each connection gets one warning.
pub(super) fn replies_are_misplaced(stage: &Stage) {
    let server = RedisServer::start().unwrap();
    let proxy = HostileServer::before(&server);
    let locks = stage.build(support::patient().restart_guard(false).nodes([proxy.url()]));
    let node = &locks.nodes()[0];
    // This opens the connection for wake-ups, so that later watches use no other.
    acquire(node, "held", 1, 60_000).unwrap();
    let _watch = block_on(node.clone().watch(name("held"))).unwrap();

    proxy.behave(
        |request| if request.contains(&"redlock:a".to_owned()) { Treatment::Repeat } else { Treatment::Pass },
    );
    let watches = ["a", "b"].map(|lock| block_on(node.clone().watch(name(lock))).is_ok());
    assert_eq!(watches, [true, false]);
    acquire(node, "a", 1, 1_000).unwrap();
    // This request or a probe gets the copy.
    let _ = acquire(node, "b", 1, 1_000);
    for text in ["connection for release notifications got a wrong reply", "node is down"] {
        let warning = stage.only(text, "node", node.address());
        assert!(warning.field("reason").contains("omitted, repeated or swapped a reply"), "{warning:?}");
    }
}

/// A lock passes between two tasks of one client.
pub(super) fn a_lock_is_handed_over(stage: &Stage) {
    let fleet = fleet(3);
    // The lock never gets too old for a handoff.
    let locks =
        stage.build(support::builder(&fleet).protections(Protections::without("handoff_bound").unwrap()));
    let lock = locks.lock(stage.name("handed over"));
    let held = block_on(lock.acquire()).unwrap();
    let mut next = lock.acquire().boxed();
    assert!((&mut next).now_or_never().is_none());
    block_on(held.release()).unwrap();
    block_on(block_on(next).unwrap().release()).unwrap();
    assert_eq!(stage.recorder.value("redlock_handovers_total", &[]), 1.0);
}

/// A task waits for a lock that it holds itself.
pub(super) fn holder_acquires_its_own_lock(stage: &Stage) {
    let world = Simulated::new();
    let locks = world.client(stage);
    let lock = locks.lock(stage.name("again")).ttl(Duration::from_secs(1));
    let _guard = world.run(lock.acquire()).unwrap();
    let error = world.run(lock.wait_at_most(Duration::from_millis(2_500)).acquire()).unwrap_err();
    assert!(error.to_string().contains("this process held it throughout"), "{error}");
    let said = "acquisition waits for a lock that this process holds itself";
    assert_eq!(stage.only(said, "lock", &stage.name("again")).level, "WARN");
}

/// The waiter waits for longer than its TTL, but only for an abandoned step.
pub(super) fn waiter_behind_an_abandoned_step_is_not_blamed(stage: &Stage) {
    let world = Simulated::new();
    let locks = world.client(stage);
    let lock = locks.lock(stage.name("abandoned"));
    let guard = world.run(lock.acquire()).unwrap();
    drop(guard.step(Duration::from_secs(3)));
    drop(guard);

    drop(world.run(lock.ttl(Duration::from_secs(2)).acquire()).unwrap());
    let said = "acquisition waits for a lock that this process holds itself";
    assert_eq!(stage.said(said, "lock", &stage.name("abandoned")), 0);
}

/// A blocking call in an async task logs one warning. Calls where blocking is allowed log none.
pub(super) fn a_blocking_call_is_made_in_an_async_task(stage: &Stage) {
    let fleet = fleet(1);
    let locks = stage.build(support::builder(&fleet)).blocking();
    let said = || {
        let text = "a blocking call in an async task holds up all other tasks of its thread; call the async API, or use spawn_blocking";
        stage.lines().iter().filter(|line| line.text == text).count()
    };
    let acquire = move || drop(locks.lock("blocking").acquire().unwrap());
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    let elsewhere = acquire.clone();
    runtime.block_on(async { tokio::task::spawn_blocking(elsewhere).await }).unwrap();
    assert_eq!(said(), 0);
    runtime.block_on(async { (0..3).for_each(|_| acquire()) });
    assert_eq!(said(), 1);
}
