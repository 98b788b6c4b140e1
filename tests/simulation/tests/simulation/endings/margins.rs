//! Crosses the rule for stopping work with every kind of holder.
//!
//! In these outages only renewals fail, so a release that is sent too early lets the rival in.

use std::time::Duration;

use futures::FutureExt as _;
use redlock::testing::faulty::{Fault, Op};
use redlock::testing::was_forced_to_end;
use redlock::{Instant, LockState, LostReason, RunError, StepError, StopReason};

use super::holders::{GRACE, Holder, Kind, Options, PLAIN, TIME_FOR_RESULT};
use super::{DELAY, NAME, TTL, check_rival_of};
use crate::world::{MS, SECOND, World};

/// The default, which is a quarter of the TTL.
const MARGIN: Duration = Duration::from_millis(2_500);

fn check_rival(options: Options, script: impl Fn(&World, &mut Holder<'_>) -> Instant) {
    check_rival_of(|_| true, options, 50 * MS, script);
}

/// Lets all renewals fail until this much validity is left, and returns the end of the validity.
fn fail_until_left(world: &World, holder: &Holder<'_>, left: Duration) -> Instant {
    holder.client.meets_for(Op::Extend, &Fault::refuse());
    world.sim.advance(holder.held.remaining() - left);
    holder.held.valid_until()
}

#[test]
fn work_is_cancelled_at_the_margin() {
    for stop_margin in [None, Some(SECOND), Some(4 * SECOND)] {
        check_rival(Options { stop_margin, ..PLAIN }, |world, holder| {
            let margin = stop_margin.unwrap_or(MARGIN);
            let valid_until = fail_until_left(world, holder, margin + MS);
            holder.held.step(MS).unwrap().done();

            holder.stop_at(valid_until.saturating_sub(margin));
            assert!(was_forced_to_end(&holder.held));
            valid_until
        });
    }
}

#[test]
fn work_that_ends_just_before_the_margin_releases_at_once() {
    check_rival(PLAIN, |world, holder| {
        fail_until_left(world, holder, MARGIN + MS);
        holder.finish();
        world.sim.now()
    });
}

#[test]
fn work_without_a_margin_runs_until_the_loss() {
    check_rival(Options { stop_margin: Some(Duration::ZERO), ..PLAIN }, |world, holder| {
        holder.client.meets_for(Op::Extend, &Fault::refuse());
        assert_eq!(world.within(TTL, holder.held.lost()), Some(LostReason::Expired));
        assert!(holder.held.valid_until() < world.sim.now() + 200 * MS);

        holder.stop_at(world.sim.now())
    });
}

#[test]
fn clean_up_gets_three_quarters_of_the_margin() {
    check_rival(PLAIN, |world, holder| {
        let valid_until = fail_until_left(world, holder, MARGIN + MS);
        assert_eq!(world.within(SECOND, holder.held.stop_requested()), StopReason::AtRisk);
        assert_eq!(holder.held.remaining(), MARGIN);
        assert_eq!(holder.held.step(MS).unwrap_err(), StepError::Expiring);
        assert_eq!(holder.long_step(TTL).unwrap_err(), StepError::Expiring);

        holder.stop_at(valid_until.saturating_sub(MARGIN / 4));
        valid_until
    });
}

#[test]
fn clean_up_after_at_risk_keeps_three_quarters_of_its_own_margin() {
    for (asked, reserve) in [(SECOND, SECOND / 4), (4 * SECOND, MARGIN / 4)] {
        check_rival(PLAIN, |world, holder| {
            holder.client.meets_for(Op::Extend, &Fault::refuse());
            world.within(TTL, holder.held.at_risk(asked));

            let valid_until = holder.held.valid_until();
            holder.stop_at(valid_until.saturating_sub(reserve));
            valid_until
        });
    }
}

#[test]
fn renewal_withdraws_the_request_to_stop() {
    check_rival(PLAIN, |world, holder| {
        assert!(!holder.held.is_stop_requested());
        fail_until_left(world, holder, MARGIN);
        assert!(holder.held.is_stop_requested());

        holder.client.meets_for(Op::Extend, &Fault::none());
        world.sim.advance(TTL);
        assert!(!holder.held.is_stop_requested() && !holder.work.is_dropped());
        holder.held.step(MS).unwrap().done();

        holder.finish();
        world.sim.advance(MS);
        assert!(!was_forced_to_end(&holder.held));
        world.sim.now().saturating_sub(MS)
    });
}

#[test]
fn admitted_step_may_finish_within_the_margin() {
    check_rival(PLAIN, |world, holder| {
        let valid_until = fail_until_left(world, holder, 3 * SECOND);
        let step = holder.held.step(2 * SECOND).unwrap();
        world.sim.advance(2 * SECOND - MS);

        // The work may return the step's result until the stated end.
        step.done();
        holder.stop_at(world.sim.now() + MS);
        valid_until
    });
}

#[test]
fn overdue_step_is_cancelled_at_its_stated_end() {
    check_rival(PLAIN, |world, holder| {
        let valid_until = fail_until_left(world, holder, 3 * SECOND);
        let step = holder.held.step(2 * SECOND).unwrap();

        holder.stop_at(world.sim.now() + 2 * SECOND);
        step.done();
        valid_until
    });
}

#[test]
fn grace_begins_after_the_last_step() {
    for is_shutdown in [false, true] {
        check_rival_of(Kind::is_leader, PLAIN, 50 * MS, |world, holder| {
            let step = holder.held.step(4 * SECOND).unwrap();
            if is_shutdown {
                let locks = holder.client.locks.clone();
                drop(holder.client.env.run(async move { locks.shutdown(TTL).await }));
            } else {
                holder.election.set_eligible(false);
            }
            world.sim.advance(3 * SECOND);

            step.done();
            let ended = holder.stop_at(world.sim.now() + TIME_FOR_RESULT + GRACE);
            assert!(!was_forced_to_end(&holder.held));
            ended
        });
    }
}

#[test]
fn renewal_that_hangs_into_the_margin_counts_as_an_outage() {
    let options = Options { delay: DELAY, stop_margin: Some(4 * SECOND), ..PLAIN };
    check_rival_of(
        |_| true,
        options,
        500 * MS,
        |_, holder| {
            holder.client.meets_for(Op::Extend, &Fault::drop_request());

            let valid_until = holder.held.valid_until();
            holder.stop_at(valid_until.saturating_sub(4 * SECOND));
            valid_until + DELAY
        },
    );
}

#[test]
fn work_survives_an_outage_of_two_seconds_at_any_time() {
    for fault in [Fault::refuse(), Fault::drop_request()] {
        check_rival_of(Kind::can_cancel, PLAIN, 50 * MS, |world, holder| {
            // Each outage begins at another distance from the next renewal.
            for pause in 0..9 {
                world.within(SECOND, holder.held.extend()).unwrap();
                world.sim.advance(pause * 400 * MS);

                holder.client.meets(&fault);
                world.sim.advance(2 * SECOND);
                holder.client.meets(&Fault::none());
                world.sim.advance(3 * SECOND);
                assert_eq!(holder.held.state(), LockState::Held);
            }

            holder.finish();
            world.sim.now()
        });
    }
}

#[test]
fn outage_in_one_group_keeps_the_margin_in_the_other() {
    for failing in 0..2 {
        let world = World::new(2);
        let (groups, clients) = world.changing_groups();

        let lock = groups.lock(NAME).ttl(TTL);
        let mut valid_until = Instant::default();
        let result = world.within(
            TTL,
            lock.run(|held| {
                valid_until = held.valid_until();
                clients[failing].meets_for(Op::Extend, &Fault::refuse());
                std::future::pending::<()>()
            }),
        );
        assert!(matches!(result, Err(RunError::Lost(LostReason::Expired))), "{result:?}");
        assert_eq!(world.sim.now() + MARGIN, valid_until);

        let rival = world.client_of_node(1 - failing);
        let started =
            world.within(TTL, rival.locks.lock(NAME).acquire().map(|guard| guard.map(|_| world.sim.now())));
        assert!((valid_until..valid_until + 50 * MS).contains(&started.unwrap()), "{failing}");
    }
}
