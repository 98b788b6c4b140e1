//! A machine is suspended while it holds a lock. Its tasks pause, and the others continue.
//!
//! Its view afterwards depends on its clock. `CLOCK_BOOTTIME` counts the suspend, and
//! `CLOCK_MONOTONIC` does not.

use std::sync::mpsc;
use std::time::Duration;

use redlock::env::Env as _;
use redlock::{LostReason, RunError};

use crate::world::{Client, MS, World};

const TTL: Duration = Duration::from_secs(10);
const NANO: Duration = Duration::from_nanos(1);

/// A client without the restart guard. The guard would detect an uncounted suspend, because all
/// nodes' clocks would be ahead.
fn machine(world: &World) -> Client {
    world.client_with(|builder| builder.restart_guard(false).ttl(TTL))
}

#[test]
fn is_valid_is_exact_right_after_a_suspend() {
    let world = World::new(3);
    let validity = world.acquire(&machine(&world), "a", TTL).remaining();

    for sleep in [validity / 2, validity - MS, validity - NANO, validity, validity + NANO, 2 * validity] {
        let world = World::new(3);
        let (sleeper, other) = (machine(&world), machine(&world));
        let guard = world.acquire(&sleeper, "a", TTL);
        let valid_until = guard.valid_until();

        // The first check comes before any task has run. The tasks resume a nanosecond later.
        sleeper.env.pause_until(world.sim.now() + sleep + NANO);
        world.sim.advance(sleep);
        assert!(sleeper.env.is_paused());
        assert_eq!(guard.is_valid(), sleep < validity, "after {sleep:?} of {validity:?}");
        assert_eq!((guard.valid_until(), guard.remaining()), (valid_until, validity.saturating_sub(sleep)));
        let rival = world.sim.block_on(other.locks.lock("a").try_acquire()).unwrap();
        assert!(rival.is_none() || !guard.is_valid(), "two holders after {sleep:?}");

        // The tasks do not change the result, except that they give the lock up just before its
        // expiry.
        world.sim.advance(2 * NANO);
        assert!(!sleeper.env.is_paused());
        assert_eq!(guard.is_valid(), sleep + MS < validity, "after {sleep:?} of {validity:?}");
    }
}

#[test]
fn work_stops_after_a_suspend_only_if_the_clock_counts_it() {
    for counts_suspend in [true, false] {
        let world = World::new(3);
        let sleeper = machine(&world);
        let (report, steps) = mpsc::channel();
        let env = sleeper.env.clone();
        let work = sleeper.env.run(sleeper.locks.lock("a").run(|_| async move {
            while report.send(()).is_ok() {
                env.sleep_until(env.now() + 100 * MS).await;
            }
        }));
        world.sim.advance(250 * MS);
        assert_eq!(steps.try_iter().count(), 3);

        let wakes = world.sim.now() + 3 * TTL;
        sleeper.env.pause_until(wakes);
        if !counts_suspend {
            sleeper.env.stop_clock_until(wakes);
        }
        world.sim.advance(2 * TTL);
        let _rival = world.acquire(&machine(&world), "a", TTL);

        // An overdue timer fires at the wake-up, so the loss is reported before the work continues.
        let result = world.within(2 * TTL, work).unwrap();
        assert_eq!(steps.try_recv().is_err(), counts_suspend);
        if counts_suspend {
            assert!(matches!(result, Err(RunError::Lost(LostReason::Expired))), "{result:?}");
            assert_eq!(world.sim.now(), wakes);
        }
    }
}
