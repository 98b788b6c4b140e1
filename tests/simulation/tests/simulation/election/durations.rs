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
fn takeover_delay_may_exceed_max_ttl() {
    let world = World::new(3);
    let leader = world.process_with(|locks| locks, |election| election.takeover_delay(600 * SECOND));
    let leadership = world.campaign(&leader);
    assert!(leadership.remaining() <= TTL);

    leader.cut_off();
    let cut_off_at = world.sim.now();
    let _next = world.within(HOUR, world.process().election.campaign()).unwrap();

    let waited = world.sim.now().saturating_since(cut_off_at);
    assert!((600 * SECOND..600 * SECOND + 2 * TTL).contains(&waited), "{waited:?}");
}
