//! Each safeguard, switched off: the simulation finds what it is for, without being told where to look but for the plan.

use redlock::Protections;
use redlock_simulation::ON_REAL_SERVERS;
use redlock_simulation::simulation::first_violation_in;

/// A test for each safeguard, with the plan in which so many runs show that it is off.
macro_rules! missed {
    ($($plan:ident: $($safeguard:ident $limit:literal)+;)+) => {
        $($(#[test]
        fn $safeguard() {
            let protections = Protections::without(stringify!($safeguard)).unwrap();
            let found = first_violation_in(stringify!($plan), protections, $limit);
            let (seed, what) = found.expect("the safeguard is off, and nothing happens");
            println!("seed {seed}: {what}");
        })+)+

        const MISSED: &[&str] = &[$($(stringify!($safeguard)),+),+];
    };
}

missed! {
    memories: marker_check 100 quarantine 100 quarantine_from_marker 100;
    rates: drift_allowance 10 lost_ahead 10;
    leftovers: fresh_owner 20 stale_deadline 20 release_unknown 20 adopt_stragglers 20 fence_quorum 60 fence_once 100;
    network: release_owner_check 10;
    deletions: extend_owner_check 10 lost_on_majority 10 restore_new_only 100;
    clocks: validity_check 1_000 never_shorten 40 fence_clamp 100 clock_guard 100 own_clock 100;
    lines: extend_in_time 100 handoff_hold 10 handoff_validity 40 handoff_token 10 handoff_bound 20;
    erosion: fence_extend 100 restore 100;
    setback: fence_floor 100;
    absences: late_admission 40 provisional_floor 40 near_clocks 40;
    heirlooms: fence_top 100;
    elections: campaign_recheck 40 await_work 20 stop_in_time 20 takeover_delay 20;
    swaps: node_set_epoch 100 node_set_wait 100 node_set_floor 100;
    growth: node_set_closed 40;
    periods: at_least 20;
    revocations: revoke_seen 100 revoke_keeps_out 40;
}

#[test]
fn every_safeguard_has_its_test_or_is_missed_on_real_servers_alone() {
    for name in Protections::NAMES {
        assert!(MISSED.contains(name) != ON_REAL_SERVERS.contains(name), "{name}");
    }
}
