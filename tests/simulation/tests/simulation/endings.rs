//! Crosses every way to end a hold with every kind of holder, with and without a takeover delay.
//!
//! A rival waits for the lock throughout. It must never start before the work has been dropped, and
//! it starts immediately afterwards unless the keys are left to expire, or stay for the rest of the
//! stop margin. The tests `run::endings` do the same for the command.

mod holders;
mod long_steps;
mod margins;
mod shutdowns;
mod steps;
mod work;

use std::time::Duration;

use futures::FutureExt as _;
use redlock::testing::faulty::{Fault, Op};
use redlock::{Held, Instant, LockState, LostReason};

use crate::world::{Client, MS, SECOND, World};
use holders::{Holder, Kind, Options, PLAIN};

const NAME: &str = "a";
const TTL: Duration = Duration::from_secs(10);
const DELAY: Duration = Duration::from_secs(5);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum End {
    Returns,
    Panics,
    /// The caller drops its guard or future.
    Dropped,
    /// The candidate is no longer eligible, and its work ignores that.
    StepsDown,
    /// The client shuts down, and the leader's work ignores that.
    ShutsDown,
    LeftToExpire,
    /// The caller interrupts its work, says so, and releases. The command does that if its job is
    /// killed.
    MarkedCutShort,
    /// Renewals fail, while releases would still reach the nodes.
    Outage,
    /// The same, but the caller works on until the lock is lost.
    IgnoredOutage,
    /// The work returns after a renewal has failed, as it does if it obeys a request to stop, or if
    /// one of its own locks is lost.
    ReturnsInOutage,
    /// The caller drops its guard or future after a renewal has failed, as a `JoinSet` does.
    DroppedInOutage,
    /// A renewal fails, the next one succeeds, and the work returns.
    ReturnsAfterOutage,
    /// One of three nodes refuses renewals, and the work returns.
    ReturnsBesideFailedNode,
    RenewLimit,
    /// The same, but the caller works on until the lock is lost.
    IgnoredRenewLimit,
    ClockMoves,
    Revoked,
    /// The leader's work sends no more heartbeats.
    Stalls,
}

impl End {
    fn applies_to(self, kind: Kind) -> bool {
        match self {
            Self::StepsDown | Self::ShutsDown | Self::Stalls => kind.is_leader(),
            Self::LeftToExpire | Self::MarkedCutShort | Self::IgnoredOutage => !kind.can_cancel(),
            Self::IgnoredRenewLimit => !kind.can_cancel() && !kind.is_leader(),
            Self::RenewLimit => !kind.is_leader(),
            _ => true,
        }
    }

    /// Whether the holder must stop against its will.
    fn is_forced(self) -> bool {
        matches!(self, Self::Outage | Self::RenewLimit | Self::ClockMoves | Self::Revoked | Self::Stalls)
    }

    /// Whether the work stops when only its stop margin is left.
    fn is_within_margin(self) -> bool {
        matches!(self, Self::Outage | Self::RenewLimit)
    }

    fn is_ignored(self) -> bool {
        matches!(self, Self::IgnoredOutage | Self::IgnoredRenewLimit)
    }

    /// The rule under test.
    fn leaves_keys(self, kind: Kind, delay: Duration) -> bool {
        let is_cancelled = self.is_forced() && kind.can_cancel();
        // The renewal that reveals a moved clock fails too.
        let is_in_outage = matches!(
            self,
            Self::Outage
                | Self::IgnoredOutage
                | Self::ReturnsInOutage
                | Self::DroppedInOutage
                | Self::ClockMoves
        );
        let is_cut_short = is_cancelled || is_in_outage || self == Self::MarkedCutShort;

        // A revocation has replaced the keys with tombstones, which no holder releases.
        matches!(self, Self::LeftToExpire | Self::Revoked) || (is_cut_short && !delay.is_zero())
    }
}

macro_rules! test_ends {
    ($($name:ident: $end:ident,)+) => {
        $(#[test]
        fn $name() {
            check_all_holders(End::$end);
        })+
    };
}

test_ends! {
    work_that_returns_releases_at_once: Returns,
    work_that_panics_releases_at_once: Panics,
    dropped_holder_releases_at_once: Dropped,
    leader_that_steps_down_releases_at_once: StepsDown,
    shutdown_releases_at_once: ShutsDown,
    lock_that_is_left_to_expire_stays: LeftToExpire,
    work_that_is_marked_as_cut_short_delays_the_rival: MarkedCutShort,
    outage_delays_the_rival: Outage,
    outage_that_is_ignored_delays_the_rival: IgnoredOutage,
    work_that_returns_in_an_outage_delays_the_rival: ReturnsInOutage,
    holder_that_is_dropped_in_an_outage_delays_the_rival: DroppedInOutage,
    work_that_returns_after_an_outage_releases_at_once: ReturnsAfterOutage,
    work_that_returns_beside_a_failed_node_releases_at_once: ReturnsBesideFailedNode,
    renewal_limit_delays_the_rival_of_cancelled_work: RenewLimit,
    guard_that_outlasts_its_renewal_limit_releases_at_once: IgnoredRenewLimit,
    moved_clock_keeps_the_keys_until_the_work_has_ended: ClockMoves,
    revocation_keeps_others_out_for_the_validity: Revoked,
    stall_delays_the_rival_of_cancelled_work: Stalls,
}

#[test]
fn locks_of_cancelled_work_share_its_ending() {
    for (is_outage, holders) in [(true, 3), (false, 0)] {
        let world = World::new(3);
        let client = world.client();
        let election = client.locks.election(NAME).ttl(3 * SECOND);
        let locks = client.locks.clone();
        let leading = election.keep_running(move |_| {
            let [outer, inner] = ["outer", "inner"].map(|name| locks.lock(name).takeover_delay(DELAY));
            outer.run(move |_| async move {
                let _guard = inner.acquire().await.unwrap();
                std::future::pending().await
            })
        });
        drop(client.env.run(leading));
        world.sim.advance(SECOND);
        assert_eq!(["outer", "inner"].map(|name| world.holders(name)), [3; 2]);

        if is_outage {
            client.meets_for(Op::Extend, &Fault::refuse());
            world.sim.advance(3 * SECOND);
        }
        election.retire();
        world.sim.advance(2 * SECOND);
        assert_eq!(["outer", "inner"].map(|name| world.holders(name)), [holders; 2]);

        // Later guards on this thread are not affected.
        drop(world.within(SECOND, client.locks.lock("later").takeover_delay(DELAY).acquire()));
        world.sim.advance(MS);
        assert_eq!(world.holders("later"), 0);
    }
}

#[test]
fn shutdown_reports_a_lost_guard_until_its_keys_expire() {
    for kind in Kind::ALL.into_iter().filter(|kind| !kind.can_cancel()) {
        let world = World::new(3);
        let client = world.client();
        let options = Options { delay: DELAY, ..PLAIN };
        let _holder = Holder::start(&world, &client, kind, options);

        client.meets_for(Op::Extend, &Fault::refuse());
        world.sim.advance(TTL);
        let open_guards = || world.within(MS, client.locks.shutdown(TTL)).open_guards;
        assert_eq!(open_guards(), 1, "{kind:?}");

        world.sim.advance(TTL + DELAY + SECOND);
        assert_eq!(open_guards(), 0, "{kind:?}");
    }
}

/// Plays a script with these kinds of holder, while a rival waits. The script returns the time at
/// which the rival is due.
fn check_rival_of(
    kinds: fn(Kind) -> bool,
    options: Options,
    tolerance: Duration,
    script: impl Fn(&World, &mut Holder<'_>) -> Instant,
) {
    for kind in Kind::ALL.into_iter().filter(|&kind| kinds(kind)) {
        // This names the kind if an assertion of the script fails.
        println!("{kind:?}");

        let world = if options.has_restart_guard { World::fresh(3) } else { World::new(3) };
        let [client, other] = [(); 2].map(|()| world.start(world.equal_links(0), |builder| builder.init()));
        let mut holder = Holder::start(&world, &client, kind, options);

        let clock = world.sim.env();
        let rival = other.env.run(holders::rival(&other, kind).map(move |guard| (clock.now(), guard)));
        world.sim.advance(SECOND);

        let due = script(&world, &mut holder);
        let (started, _guard) = world.within(20 * TTL, rival).unwrap();
        assert!(started >= due, "{kind:?}: the rival starts {:?} early", due.saturating_since(started));
        assert!(
            started <= due + tolerance,
            "{kind:?}: the rival starts {:?} late",
            started.saturating_since(due)
        );
    }
}

fn check_all_holders(end: End) {
    let mut faults = Vec::new();
    for kind in Kind::ALL.into_iter().filter(|&kind| end.applies_to(kind)) {
        for delay in [Duration::ZERO, DELAY] {
            if let Err(fault) = check(end, kind, delay) {
                faults.push(format!("{kind:?} with a delay of {delay:?}: {fault}"));
            }
        }
    }

    assert!(faults.is_empty(), "{faults:#?}");
}

fn check(end: End, kind: Kind, delay: Duration) -> Result<(), String> {
    let world = World::fresh(3);
    let [client, other] = [(); 2].map(|()| world.start(world.equal_links(0), |builder| builder.init()));
    let options = Options {
        delay,
        renew_limit: if matches!(end, End::RenewLimit | End::IgnoredRenewLimit) {
            3 * SECOND
        } else {
            Duration::MAX
        },
        heartbeat_timeout: (end == End::Stalls).then_some(3 * SECOND),
        ..PLAIN
    };

    let mut holder = Holder::start(&world, &client, kind, options);
    let clock = world.sim.env();
    let rival = other.env.run(holders::rival(&other, kind).map(move |guard| (clock.now(), guard)));
    world.sim.advance(SECOND);

    cause(end, &world, &mut holder, &other);
    let valid_until = await_end_of_work(end, &world, &mut holder);
    let (started, _guard) = world.within(2 * TTL, rival).unwrap();

    let ended = holder.work.dropped_at()?;
    let (earliest, latest) = if end.leaves_keys(kind, delay) {
        let expiry = valid_until + delay;

        // The renewal that reveals a moved clock does not count, but has still extended the keys.
        let latest_expiry = if end == End::ClockMoves { ended + TTL + delay } else { expiry };
        (expiry, latest_expiry + 500 * MS)
    } else if end.is_within_margin() {
        (valid_until, valid_until + 50 * MS)
    } else {
        (ended, ended + 50 * MS)
    };

    if started < earliest {
        return Err(format!("the rival starts {:?} early", earliest.saturating_since(started)));
    }
    if started > latest {
        return Err(format!("the rival starts {:?} late", started.saturating_since(latest)));
    }
    Ok(())
}

fn cause(end: End, world: &World, holder: &mut Holder<'_>, operator: &Client) {
    let client = holder.client;
    match end {
        End::Returns => holder.finish(),
        End::Panics => holder.panic(),
        End::Dropped => holder.drop_it(),
        End::LeftToExpire => holder.let_expire(),
        End::MarkedCutShort => {
            holder.mark_cut_short();
            holder.finish();
        }
        End::StepsDown => holder.election.set_eligible(false),
        End::ShutsDown => {
            let locks = client.locks.clone();
            drop(client.env.run(async move { locks.shutdown(TTL).await }));
        }
        End::Outage | End::IgnoredOutage => client.meets_for(Op::Extend, &Fault::refuse()),
        End::ReturnsInOutage => {
            fail_one_renewal(world, holder);
            holder.finish();
        }
        End::DroppedInOutage => {
            fail_one_renewal(world, holder);
            holder.drop_it();
        }
        End::ReturnsAfterOutage => {
            fail_one_renewal(world, holder);
            client.meets_for(Op::Extend, &Fault::none());
            world.sim.advance(SECOND);
            assert_eq!(holder.held.state(), LockState::Held);
            holder.finish();
        }
        End::ReturnsBesideFailedNode => {
            client.links[0].set_for(Op::Extend, Fault::refuse());
            world.sim.advance(TTL / 2);
            holder.finish();
        }
        End::ClockMoves => stand_still(world, client, &holder.held),
        End::Revoked => drop(operator.env.run(operator.locks.revoke(holder.held.name().clone()))),
        End::RenewLimit | End::IgnoredRenewLimit | End::Stalls => {}
    }
}

/// Stops the holder's clock for so long that no validity is left. The extension that reveals this
/// reaches the nodes just before the keys expire.
fn stand_still(world: &World, client: &Client, held: &Held) {
    let standstill = held.remaining() - 50 * MS;
    client.env.pause_until(world.sim.now() + standstill);
    client.env.stop_clock_until(world.sim.now() + standstill);
    world.sim.advance(standstill);

    world.within(SECOND, held.extend()).unwrap_err();
}

fn fail_one_renewal(world: &World, holder: &Holder<'_>) {
    holder.client.meets_for(Op::Extend, &Fault::refuse());
    world.sim.advance(TTL / 3);
    assert!(matches!(holder.held.state(), LockState::Suspect { .. }));
}

/// Runs until the work has ended, and returns the last end of the validity that it could rely on.
fn await_end_of_work(end: End, world: &World, holder: &mut Holder<'_>) -> Instant {
    let give_up_at = world.sim.now() + 3 * TTL;
    let mut valid_until = holder.held.valid_until();

    while !holder.work.is_dropped() {
        assert!(world.sim.now() < give_up_at, "{:?} never ends", holder.kind);
        if holder.held.is_valid() {
            valid_until = world.sim.now() + holder.held.remaining();
        }

        let is_heeded = !end.is_ignored() || !holder.held.is_valid();
        if !holder.kind.can_cancel() && is_heeded && holder.held.is_stop_requested() {
            // Finish a step that the validity had covered.
            let step = valid_until.saturating_since(world.sim.now()) / 2;
            world.sim.advance(step);
            holder.finish();
        }
        world.sim.advance(10 * MS);
    }

    let loss = match end {
        End::ClockMoves => Some(LostReason::ClockMoved),
        End::Revoked => Some(LostReason::Revoked),
        End::IgnoredOutage => Some(LostReason::Expired),
        End::IgnoredRenewLimit => Some(LostReason::RenewLimit),
        _ => None,
    };
    if let Some(reason) = loss {
        assert_eq!(holder.held.state(), LockState::Lost(reason), "{:?}", holder.kind);
    }
    valid_until
}
