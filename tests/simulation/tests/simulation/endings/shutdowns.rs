//! Crosses the phases of a shutdown with every kind of holder.

use std::time::Duration;

use futures::FutureExt as _;
use redlock::{AcquireError, Instant, ShutdownReport, StepError, StopReason};

use super::holders::{Holder, Kind, PLAIN};
use super::{TTL, check_rival_of};
use crate::world::{MS, SECOND, World};

const TIMEOUT: Duration = Duration::from_secs(8);

fn check_rival(applies_to: fn(Kind) -> bool, script: impl Fn(&World, &mut Holder<'_>) -> Instant) {
    check_rival_of(applies_to, PLAIN, 50 * MS, script);
}

fn is_no_leader(kind: Kind) -> bool {
    !kind.is_leader()
}

fn begin_shutdown(world: &World, holder: &Holder<'_>) -> impl Future<Output = ShutdownReport> + use<> {
    let locks = holder.client.locks.clone();
    let shutdown = holder.client.env.run(async move { locks.shutdown(TIMEOUT).await });
    world.sim.advance(Duration::ZERO);
    shutdown.map(Option::unwrap)
}

/// Ends the work, and checks that the shutdown returns at once.
fn finish(
    world: &World,
    holder: &mut Holder<'_>,
    shutdown: impl Future<Output = ShutdownReport>,
    interrupted: usize,
) -> Instant {
    holder.finish();
    let finished = world.sim.now();

    let report = world.within(10 * MS, shutdown);
    assert_eq!((report.open_guards, report.interrupted), (0, interrupted));
    finished
}

#[test]
fn work_is_left_alone_for_half_of_the_timeout() {
    check_rival(is_no_leader, |world, holder| {
        let shutdown = begin_shutdown(world, holder);
        world.sim.advance(TIMEOUT / 2 - MS);

        holder.long_step(60 * SECOND).unwrap().done();
        finish(world, holder, shutdown, 0)
    });
}

#[test]
fn late_step_starts_only_if_its_time_fits() {
    check_rival(is_no_leader, |world, holder| {
        let shutdown = begin_shutdown(world, holder);
        world.sim.advance(TIMEOUT / 2);

        holder.long_step(TIMEOUT / 2 - MS).unwrap().done();
        assert_eq!(holder.long_step(TIMEOUT / 2).unwrap_err(), StepError::StopRequested);
        assert_eq!(holder.held.step(TIMEOUT / 2).unwrap_err(), StepError::StopRequested);
        finish(world, holder, shutdown, 1)
    });
}

#[test]
fn work_that_listens_is_told_when_the_stop_margin_is_left() {
    check_rival(is_no_leader, |world, holder| {
        let began = world.sim.now();
        let shutdown = begin_shutdown(world, holder);

        assert_eq!(world.within(TIMEOUT, holder.held.stop_requested()), StopReason::ShutDown);
        assert_eq!(world.since(began), TIMEOUT - TTL / 4);
        finish(world, holder, shutdown, 1)
    });
}

#[test]
fn leader_is_told_at_once() {
    check_rival(Kind::is_leader, |world, holder| {
        let shutdown = begin_shutdown(world, holder);

        assert_eq!(holder.held.stop_requested().now_or_never(), Some(StopReason::ShutDown));
        assert_eq!(holder.held.step(MS).unwrap_err(), StepError::StopRequested);
        finish(world, holder, shutdown, 0)
    });
}

#[test]
fn running_step_may_take_further_locks_until_its_stated_end() {
    check_rival(
        |kind| !kind.is_leader() || !kind.can_cancel(),
        |world, holder| {
            let step = holder.held.step(3 * SECOND).unwrap();
            let shutdown = begin_shutdown(world, holder);
            let inner = holder.client.locks.lock("inner");

            world.sim.advance(3 * SECOND - MS);
            drop(world.within(MS, inner.acquire()).unwrap());

            world.sim.advance(MS);
            assert!(matches!(world.within(MS, inner.acquire()), Err(AcquireError::ShutDown)));
            step.done();
            finish(world, holder, shutdown, 0)
        },
    );
}
