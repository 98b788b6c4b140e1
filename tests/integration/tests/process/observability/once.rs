//! Nothing is logged or counted too often. The scenarios check that each change of state is logged
//! once.

use std::time::Duration;

use futures::executor::block_on;
use futures::future::join_all;
use redlock::testing::faulty::{Fault, Op};
use redlock::testing::servers::RedisFleet;
use redlock_testkit::support::{self, eventually};

use crate::observability::recorder::Recorder;
use crate::observability::simulated::Simulated;
use crate::observability::stage::Stage;

#[test]
fn handoffs_cause_no_self_wait_warning() {
    let stage = Stage::new();
    let world = Simulated::new();
    let lock = world.client(&stage).lock(stage.name("brisk")).ttl(Duration::from_millis(600));

    // The last waiter queues behind many short holds, for longer than its TTL.
    let take_turns = async || {
        for _ in 0..2 {
            lock.run(|_| world.sim.sleep(Duration::from_millis(50))).await.unwrap();
        }
    };
    world.run(join_all((0..24).map(|_| take_turns())));

    let said = "acquisition waits for a lock that this process holds itself";
    assert_eq!(stage.said(said, "lock", &stage.name("brisk")), 0);
}

#[test]
fn clock_jump_is_logged_once() {
    let stage = Stage::new();
    let world = Simulated::with_nodes(&["clock-0", "clock-1", "clock-2"]);
    let locks = world.client(&stage);
    let link = &world.links[0];

    // The client needs this time to observe the clocks.
    world.sim.advance(2 * locks.max_ttl());
    let looks = || link.log().iter().filter(|event| event.op == Op::Probe).count();
    let before = looks();

    link.set_for(Op::Mark, Fault::refuse());
    world.stores[0].step_clock(60_000_000);
    world.sim.advance(2 * locks.max_ttl());

    assert!(looks() > before + 5, "it is looked at again and again: {before}, {}", looks());
    stage.only("clock of node has moved", "node", "clock-0");
    assert_eq!(stage.recorder.value("redlock_clock_jumps_total", &[]), 1.0);
}

#[test]
fn initial_connections_are_not_logged() {
    let stage = Stage::new();
    let fleet = RedisFleet::start(3).unwrap();
    let locks = stage.build(support::builder(&fleet));
    for server in &fleet {
        let node = server.address();
        let is_up = || stage.recorder.value("redlock_connections", &[("node", &node)]) == 1.0;
        eventually("it is connected", is_up);
        assert!(stage.lines().iter().all(|line| line.field("node") != node));
    }
    drop(locks);
    eventually("it is disconnected", || stage.recorder.value("redlock_connections", &[]) == 0.0);
}

#[test]
#[ignore = "second tier: needs real time"]
fn each_acquisition_records_one_span_and_one_sample() {
    let stage = Stage::new();
    let fleet = RedisFleet::start(3).unwrap();
    let locks = stage.build(support::builder(&fleet));
    let guard = block_on(locks.lock(stage.name("spanned")).acquire()).unwrap();
    let waited = Duration::from_millis(100);
    // This needs another client, because a waiter behind a local holder sends no request.
    let other = stage.build(support::builder(&fleet));
    assert!(block_on(other.lock(stage.name("spanned")).wait_at_most(waited).acquire()).is_err());
    assert_eq!(stage.recorder.value("redlock_locks_held", &[]), 1.0);
    let token = guard.fencing_token().unwrap().get().to_string();
    block_on(guard.release()).unwrap();

    let spans = stage.acquisitions(&stage.name("spanned"));
    let outcomes: Vec<&str> = spans.iter().map(|span| span.field("outcome")).collect();
    assert_eq!(outcomes, ["acquired", "busy"]);
    assert_eq!((spans[0].field("token"), spans[0].field("attempts")), (&*token, "1"));
    assert!(!spans[1].fields.contains_key("token"));
    assert_eq!(stage.recorder.count("redlock_acquire_seconds", &[("outcome", "acquired")]), 1);
    assert_eq!(stage.recorder.count("redlock_acquire_seconds", &[("outcome", "busy")]), 1);
    assert_eq!(stage.recorder.count("redlock_acquire_rounds", &[]), 2);
    assert!(stage.recorder.largest("redlock_acquire_rounds") >= 1.0);
    assert!(stage.recorder.largest("redlock_acquire_seconds") >= waited.as_secs_f64());
    assert!(stage.recorder.largest("redlock_acquire_wait_seconds") > 0.0);
    assert_eq!(stage.recorder.value("redlock_waiters", &[]), 0.0);
    assert_eq!(stage.recorder.value("redlock_locks_held", &[]), 0.0);
    assert_eq!(stage.recorder.value("redlock_releases_total", &[("outcome", "confirmed")]), 1.0);
    eventually("nothing is left to do", || stage.recorder.value("redlock_unsettled_releases", &[]) == 0.0);
    // Three nodes were asked once, and at least once more. One that was late at the start may not
    // be judged yet.
    let votes = |vote| stage.recorder.value("redlock_votes_total", &[("vote", vote)]);
    eventually("every node's vote is counted", || votes("granted") + votes("not_ready") == 3.0);
    assert!(votes("granted") >= 2.0 && votes("held") >= 2.0);
}

#[test]
fn limit_below_the_round_trip_counts_as_no_outage() {
    let stage = Stage::new();
    let fleet = RedisFleet::start(3).unwrap();
    let locks = stage.build(support::builder(&fleet));
    assert!(
        block_on(locks.lock(stage.name("hasty")).wait_at_most(Duration::from_nanos(1)).acquire()).is_err()
    );
    let count = |outcome| stage.recorder.count("redlock_acquire_seconds", &[("outcome", outcome)]);
    assert_eq!(["busy", "unavailable"].map(count), [1, 0]);
}

#[test]
fn latency_of_locks_leaves_out_campaigns() {
    let stage = Stage::new();
    let fleet = RedisFleet::start(1).unwrap();
    let locks = stage.build(support::builder(&fleet));
    drop(block_on(stage.election(&locks, "chief").campaign()).unwrap());
    drop(block_on(locks.lock(stage.name("order")).acquire()).unwrap());
    let count = |name| stage.recorder.count(name, &[]);
    assert_eq!(["redlock_acquire_seconds", "redlock_acquire_wait_seconds"].map(count), [2, 2]);
    assert_eq!(["redlock_lock_acquire_seconds", "redlock_lock_wait_seconds"].map(count), [1, 1]);
}

#[test]
fn recorder_installed_after_the_build_gets_nothing() {
    let fleet = RedisFleet::start(1).unwrap();
    let locks = Stage::new().build(support::builder(&fleet));
    let late = Recorder::default();
    metrics::with_local_recorder(&late, || drop(block_on(locks.lock("late").acquire()).unwrap()));
    assert!(late.registered().is_empty(), "as the documentation says");
}

#[test]
fn late_caller_causes_no_warning() {
    let stage = Stage::new();
    let world = Simulated::new();
    world.links[0].set_for(Op::Extend, Fault::delay(Duration::ZERO, Duration::from_millis(1)));
    let guard = world.run(world.client(&stage).lock(stage.name("late")).acquire()).unwrap();
    let mut extension = Box::pin(guard.extend());
    assert!(futures::FutureExt::now_or_never(&mut extension).is_none());
    world.sim.advance(Duration::from_secs(15));
    world.run(extension).unwrap();
    let lines = stage.lines().into_iter().filter(|line| line.field("lock") == stage.name("late"));
    assert_eq!(lines.filter(|line| line.level == "WARN").count(), 0);
}
