//! Held locks that are renewed, lost or released.

use std::time::Duration;

use futures::executor::block_on;
use redlock::testing::servers::RedisServer;
use redlock::{ExtendError, LockGuard, LockState, LostReason, ReleaseError};
use redlock_testkit::support::{self, eventually};

use super::{OUTLASTS_STALL, Simulated, Stage, first, fleet, held_everywhere};

/// The node hangs, several renewals fail, and the next one succeeds.
pub(super) fn renewal_fails_for_a_while(stage: &Stage) {
    let world = Simulated::new();
    let locks = world.client(stage);
    let guard = world.run(locks.lock(stage.name("shaky")).acquire()).unwrap();
    world.links[0].hang();
    for _ in 0..3 {
        assert!(matches!(world.run(guard.extend()), Err(ExtendError::Failed { .. })));
    }
    assert!(matches!(guard.state(), LockState::Suspect { .. }));
    world.links[0].resume();
    world.run(guard.extend()).unwrap();

    let lock = stage.name("shaky");
    let suspect = stage.only("renewal fails; lock is held until its validity ends", "lock", &lock);
    assert!(suspect.field("nodes").contains("memory"), "{suspect:?}");
    assert!(suspect.field("remaining").contains('s'), "{suspect:?}");
    stage.only("renewal succeeds again", "lock", &lock);
    let rounds = stage.events("round has ended", "lock", &lock);
    assert!(rounds.iter().filter(|round| round.field("verdict") == "unavailable").count() >= 3);
    assert_eq!(stage.said("lock is lost", "lock", &lock), 0);
    assert!(stage.recorder.count("redlock_renewal_seconds", &[("outcome", "failed")]) >= 3);
    assert_eq!(stage.recorder.count("redlock_renewal_seconds", &[("outcome", "extended")]), 1);
}

/// Extends until the nodes report the loss. One attempt may miss the reply of a slow node.
fn extended_in_vain(guard: &LockGuard) {
    eventually("the nodes say that it is lost", || {
        matches!(block_on(guard.extend()), Err(ExtendError::Lost(_)))
    });
}

/// A majority was flushed.
pub(super) fn keys_are_lost(stage: &Stage) {
    let fleet = fleet(3);
    let locks = stage.init(support::builder(&fleet));
    let guard = held_everywhere(&locks, &fleet, &stage.name("missing"));
    first(&fleet, 2).for_each(|server| drop(server.command(&["FLUSHALL"]).unwrap()));
    extended_in_vain(&guard);
    assert_eq!(guard.state(), LockState::Lost(LostReason::Missing));
    assert!(matches!(block_on(guard.release()), Err(ReleaseError::NotHeld { reason: Some(_), .. })));
}

/// A majority has another owner.
pub(super) fn somebody_else_has_it(stage: &Stage) {
    let fleet = fleet(3);
    let locks = stage.init(support::builder(&fleet));
    let guard = held_everywhere(&locks, &fleet, &stage.name("superseded"));
    for server in first(&fleet, 2) {
        server
            .command(&["SET", &format!("redlock:{}", stage.name("superseded")), "theirs", "PX", "60000"])
            .unwrap();
    }
    extended_in_vain(&guard);
    assert_eq!(guard.state(), LockState::Lost(LostReason::Superseded));
}

/// An operator revokes the lock.
pub(super) fn somebody_revokes_it(stage: &Stage) {
    let world = Simulated::new();
    let locks = world.client(stage);
    let guard = world.run(locks.lock(stage.name("revoked")).acquire()).unwrap();
    assert!(world.run(world.client(stage).revoke(stage.name("revoked"))).unwrap().is_some());
    assert_eq!(guard.state(), LockState::Lost(LostReason::Revoked));
}

/// Every renewal fails.
pub(super) fn validity_ends(stage: &Stage) {
    let world = Simulated::new();
    let locks = world.client(stage);
    let guard = world.run(locks.lock(stage.name("expired")).acquire()).unwrap();
    world.cut_off();
    assert_eq!(world.run(guard.lost()), Some(LostReason::Expired));
    drop(guard);

    let lost = stage.only("lock is lost", "lock", &stage.name("expired"));
    assert!(lost.field("reason").contains("validity ended"), "{lost:?}");
    assert_eq!(stage.recorder.value("redlock_losses_total", &[]), 1.0);
    assert_eq!(stage.recorder.value("redlock_losses_total", &[("reason", "expired")]), 1.0);
    assert_eq!(stage.recorder.count("redlock_hold_seconds", &[]), 1);
    assert_eq!(stage.recorder.count("redlock_hold_seconds", &[("end", "expired")]), 1);
    assert_eq!(stage.recorder.value("redlock_locks_held", &[]), 0.0);
}

/// Finished work must not be repeated just because its lock was lost.
pub(super) fn work_finishes_under_a_lost_lock(stage: &Stage) {
    let world = Simulated::new();
    let locks = world.client(stage);
    let guard =
        world.run(locks.lock(stage.name("done late")).renew_at_most(Duration::ZERO).acquire()).unwrap();
    assert_eq!(world.run(guard.lost()), Some(LostReason::RenewLimit));
    world.run(guard.finish());
    let said = "lock was not held any more when it was released";
    let told = stage.only(said, "lock", &stage.name("done late"));
    assert!(told.level == "WARN" && told.field("reason").contains("renewLimit"), "{told:?}");

    let guard = world.run(locks.lock(stage.name("done")).acquire()).unwrap();
    world.cut_off();
    world.run(guard.finish());
    let said = "release is not confirmed; it goes on in the background";
    assert_eq!(stage.only(said, "lock", &stage.name("done")).level, "INFO");
}

/// One node has missed the release of a long step, and the next use of the lock removes its key.
pub(super) fn stray_key_is_removed(stage: &Stage) {
    let fleet = fleet(3);
    let locks = stage.build(support::builder(&fleet));
    let name = stage.name("stray");
    let key = format!("redlock:{name}");

    let guard = block_on(locks.lock(&name).acquire()).unwrap();
    guard.long_step_blocking(Duration::from_secs(3_600)).unwrap().done();
    let is_long = |server: &RedisServer| server.command(&["TTL", &key]).unwrap().integer() > Some(60);
    eventually("every node has the long key", || fleet.iter().all(is_long));
    guard.let_expire();
    first(&fleet, 2).for_each(|server| drop(server.command(&["DEL", &key]).unwrap()));

    let next = stage.build(support::builder(&fleet));
    block_on(block_on(next.lock(&name).acquire()).unwrap().finish());
    block_on(next.shutdown(OUTLASTS_STALL));
    assert_eq!(stage.only("stray key was removed", "lock", &name).field("node"), fleet.server(2).address());
}

/// The keys were deleted without the holder noticing.
pub(super) fn keys_are_gone_at_release(stage: &Stage) {
    let fleet = fleet(3);
    let locks = stage.init(support::builder(&fleet));
    let guard = held_everywhere(&locks, &fleet, &stage.name("gone"));
    fleet.iter().for_each(|server| {
        drop(server.command(&["DEL", &format!("redlock:{}", stage.name("gone"))]).unwrap())
    });
    assert!(matches!(block_on(guard.release()), Err(ReleaseError::NotHeld { reason: None, .. })));
}

/// Somebody still holds a lock.
pub(super) fn a_shutdown_runs_out_of_time(stage: &Stage) {
    let fleet = fleet(1);
    let locks = stage.build(support::builder(&fleet));
    let _guard = block_on(locks.lock(stage.name("open")).acquire()).unwrap();
    assert_eq!(block_on(locks.shutdown(Duration::from_millis(10))).open_guards, 1);
}

pub(super) fn many_locks_fail_in_few_lines(stage: &Stage) {
    let fleet = fleet(1);
    let locks = stage.build(support::builder(&fleet));
    let names: Vec<_> = (0..50).map(|number| stage.name(&format!("many-{number}"))).collect();
    let guards: Vec<_> = names.iter().map(|name| block_on(locks.lock(name).acquire()).unwrap()).collect();
    let allow = |rule| drop(fleet.server(0).command(&["ACL", "SETUSER", "locker", rule]).unwrap());
    allow("-evalsha");
    guards.iter().for_each(|guard| assert!(block_on(guard.extend()).is_err()));
    allow("+evalsha");
    guards.iter().for_each(|guard| eventually("it is renewed", || block_on(guard.extend()).is_ok()));
    fleet.server(0).command(&["FLUSHALL"]).unwrap();
    guards.iter().for_each(extended_in_vain);
    guards.into_iter().for_each(|guard| block_on(guard.finish()));
    let count = |text| names.iter().map(|name| stage.said(text, "lock", name)).sum::<usize>();
    eventually("DEBUG names the others", || count("lock is affected too") == 3 * 40);
    for text in [
        "renewal fails; lock is held until its validity ends",
        "renewal succeeds again",
        "lock is lost",
        "lock was not held any more when it was released",
    ] {
        assert_eq!(count(text), 10, "{text}");
    }
    assert!(
        stage.said(
            "more locks are affected; only DEBUG names them for up to a minute",
            "event",
            "lock is lost"
        ) > 0
    );
}

/// Only the step that overruns is reported, with the place at which it began.
pub(super) fn step_takes_too_long(stage: &Stage) {
    let fleet = fleet(1);
    let locks = stage.build(support::builder(&fleet));
    let name = stage.name("slow-step");
    let guard = block_on(locks.lock(&name).acquire()).unwrap();
    guard.step(guard.ttl().get() / 2).unwrap().done();

    let step = guard.step(Duration::from_millis(1)).unwrap();
    let place = format!("{}:{}", file!(), line!() - 1);
    std::thread::sleep(Duration::from_millis(2));
    step.done();

    let warning = stage.only("step took longer than stated", "lock", &name);
    assert_eq!(warning.field("taken_at").rsplit_once(':').unwrap().0, place);
    assert_eq!(warning.field("longest"), "1ms");
}

pub(super) fn step_is_abandoned(stage: &Stage) {
    let fleet = fleet(1);
    let locks = stage.build(support::builder(&fleet));
    let name = stage.name("abandoned-step");
    let guard = block_on(locks.lock(&name).acquire()).unwrap();
    let longest = guard.ttl().get() / 2;
    guard.step(longest).unwrap().done();
    guard.step(Duration::MAX).unwrap_err();

    drop(guard.long_step_blocking(longest).unwrap());
    let place = format!("{}:{}", file!(), line!() - 1);

    let warning = stage.only("step was abandoned, so its outcome is unknown", "lock", &name);
    assert_eq!(warning.field("taken_at").rsplit_once(':').unwrap().0, place);

    let count = |end| stage.recorder.value("redlock_steps_total", &[("end", end)]);
    assert_eq!(["done", "overdue", "abandoned", "refused"].map(count), [1.0, 0.0, 1.0, 1.0]);
}

pub(super) fn cancelled_work_counts_as_lost(stage: &Stage) {
    let world = Simulated::new();
    let locks = world.client(stage);
    let name = stage.name("cancelled");

    let result = world.run(locks.lock(&name).stop_margin(locks.ttl() / 2).run(|_| {
        world.cut_off();
        std::future::pending::<()>()
    }));
    assert!(matches!(result, Err(redlock::RunError::Lost(LostReason::Expired))), "{result:?}");

    let warning = stage.only("lock is lost", "lock", &name);
    assert!(warning.field("reason").contains("renewals failed"), "{warning:?}");
    assert_eq!(stage.recorder.value("redlock_losses_total", &[("reason", "expired")]), 1.0);
}
