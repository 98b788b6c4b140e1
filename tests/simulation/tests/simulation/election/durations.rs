//! Stop margins and takeover delays that are too long for the other settings.

use futures::FutureExt as _;
use redlock::StopReason;

use super::fixture::TTL;
use crate::world::{HOUR, MS, SECOND, World};

#[test]
fn stop_margin_is_shortened_only_if_it_would_stop_a_healthy_leader() {
    for (drift, wanted, used) in [
        (0.01, TTL / 2, TTL / 2),
        (0.01, TTL * 6 / 10, TTL * 6 / 10),
        (0.01, TTL * 64 / 100, TTL * 64 / 100),
        (0.01, TTL * 2 / 3, TTL / 2),
        (0.01, TTL, TTL / 2),
        (0.01, HOUR, TTL / 2),
        (0.5, TTL / 2, TTL / 3),
    ] {
        let world = World::new(3);
        let process =
            world.process_with(|locks| locks.drift_factor(drift), |election| election.stop_margin(wanted));
        let leadership = world.campaign(&process);

        for _ in 0..1_000 {
            world.sim.block_on(world.sim.sleep(10 * MS));
            assert_eq!(leadership.stop_requested().now_or_never(), None, "{wanted:?}");
        }

        process.cut_off();
        assert_eq!(world.within(TTL, leadership.stop_requested()), StopReason::AtRisk);
        assert!(leadership.remaining().abs_diff(used) <= MS, "{wanted:?}: {leadership:?}");
    }
}

#[test]
fn advice_for_a_long_takeover_delay_works() {
    let campaign = |delay: u32, max_ttl: u32| {
        let world = World::new(3);
        let process = world.process_with(
            |locks| locks.max_ttl(max_ttl * SECOND),
            |election| election.takeover_delay(delay * SECOND),
        );
        world.sim.block_on(process.election.campaign()).map(drop)
    };

    let message = format!("{:#}", campaign(60, 30).unwrap_err());
    for part in ["takeover_delay is 64s", "maxExpiration is 30s", "shorten them by 34s", "--max-ttl 64s"] {
        assert!(message.contains(part), "{message}");
    }

    campaign(60 - 34, 30).unwrap();
    campaign(60, 64).unwrap();
}
