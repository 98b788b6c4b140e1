//! Switches each safeguard off, and requires a seed that fails.

use redlock::Protections;
use redlock_simulation::ON_REAL_SERVERS;
use redlock_simulation::simulation::{first_violation_in, run_with_forced_init, seeds_with, violation_of};

/// A test for each safeguard, with a plan, the switches that its seeds must have, and the most runs.
///
/// The seed after `@` is known to fail, and saves the search. A change of the workload can outdate it. The test
/// then searches, and prints the new seed.
macro_rules! missed {
    ($($plan:ident $switches:tt: $($safeguard:ident $limit:literal $(@ $known:literal)?)+;)+) => {
        $($(#[test]
        fn $safeguard() {
            let protections = Protections::without(stringify!($safeguard)).unwrap();
            let (seed, what) = [$($known)?]
                .into_iter()
                .find_map(|seed| violation_of(seed, protections))
                .or_else(|| first_violation_in(stringify!($plan), &$switches, protections, $limit))
                .expect("the safeguard is off, and nothing happens");
            println!("{} @ {seed}: {what}", stringify!($safeguard));
        })+)+

        const MISSED: &[&str] = &[$($(stringify!($safeguard)),+),+];
    };
}

missed! {
    mixed []: release_owner_check 100 @ 1 fence_quorum 100 @ 2;
    mixed ["Forget"]: marker_check 100 @ 15 quarantine 100 @ 15 quarantine_from_marker 100 @ 15;
    mixed ["BadNetwork"]: stale_deadline 100 @ 3 fence_once 100 @ 5;
    mixed ["BadNetwork", "LongTtl", "Break"]:
        fresh_owner 200 @ 125 release_unknown 100 @ 2053 adopt_stragglers 100 @ 171;
    mixed ["PauseRenewing", "Stall"]: validity_check 500 @ 55 extend_in_time 500 @ 343;
    mixed ["Tasks"]: handoff_hold 100 @ 10 handoff_validity 500 @ 56 handoff_token 100 @ 10 handoff_bound 100 @ 33;
    mixed ["Elect", "Stall"]: campaign_recheck 500 @ 553;
    mixed ["Elect", "Partition"]: await_work 100 @ 67 stop_in_time 200 @ 163;
    mixed ["TakeoverDelay", "Crash"]: takeover_delay 200 @ 10;
    mixed ["HoldAtLeast"]: at_least 100 @ 1;
    mixed ["Revoke"]: revoke_seen 500 @ 235;
    mixed ["Revoke", "Partition"]: revoke_keeps_out 1_000 @ 4361;
    mixed ["Alias"]: distinct_servers 100 @ 180;
    mixed ["ChangeSet", "ForgetOne"]: late_admission_in_change 200 @ 217;
    mixed ["Shared"]: reader_exclusion 100 @ 1 reader_expiry 100 @ 18 reader_release 100 @ 2;
    mixed ["OncePer", "Stall"]: period_recheck 300 @ 7;
    jobs []: period_quorum 40 @ 444 period_read_all 40 @ 144 period_latest 40 @ 69 period_order 40 @ 69;
    jobs []: period_token 100 @ 69 period_rollback 40 @ 369;
    rivals []: node_set_plan 40 @ 154 copy_all_periods 100 @ 379 period_repair 100 @ 154;
    mistakes []: roster 40 @ 169;
    overlap []: query_sets 200 @ 689;
    returns []: returned_server 40 @ 384;
    rates []: drift_allowance 40 @ 104 lost_ahead 10 @ 29;
    deletions []: extend_owner_check 10 @ 114 lost_on_majority 10 @ 39 restore_new_only 100 @ 39;
    clocks []: never_shorten 100 @ 164 fence_clamp 100 @ 24 clock_guard 100 @ 849 own_clock 300 @ 7974;
    erosion []: fence_extend 100 @ 34 restore 100 @ 34;
    setback []: fence_floor 100 @ 194;
    absences []: late_admission 40 @ 64 provisional_floor 40 @ 739 near_clocks 40 @ 139;
    heirlooms []: fence_top 100 @ 199;
    swaps []: node_set_epoch 100 @ 129 node_set_wait 100 @ 804 node_set_floor 100 @ 1104;
    identity ["MixList"]: judged_votes 100 @ 524 mixed_list 40 @ 3224;
    identity ["BlueGreen"]: fleet_wait 100 @ 17024 fleet_floor 40 @ 1274;
    identity ["InitCommand"]: lease_fleet 100 @ 2174;
    identity ["WaitCommand"]: stray_member 40 @ 224;
    identity ["Eviction"]: process_check 40 @ 749;
    identity ["Aof"]: aof_replay 40 @ 149;
    growth []: node_set_closed 40 @ 59;
}

/// The refusal of `redlock init` belongs to the command, so its switch is `--force`.
#[test]
fn forced_init_gives_two_holders() {
    let overlaps = |&seed: &u64| {
        run_with_forced_init(seed).outcome.violations.iter().any(|found| found.invariant == "exclusion")
    };
    let mut seeds = [179849].into_iter().chain(seeds_with("identity", &["InitCommand"]).take(600));
    println!("forced init @ {}", seeds.find(overlaps).expect("init ignores locks, and nothing happens"));
}

#[test]
fn every_safeguard_has_a_seed_or_needs_real_servers() {
    for name in Protections::NAMES {
        assert!(MISSED.contains(name) != ON_REAL_SERVERS.contains(name), "{name}");
    }
}
