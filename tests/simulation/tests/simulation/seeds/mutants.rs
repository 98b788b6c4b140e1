//! Switches each safeguard off, and requires a seed that fails.

use redlock::Protections;
use redlock_simulation::ON_REAL_SERVERS;
use redlock_simulation::simulation::{first_violation_in, known_violation, run_with_forced_init, seeds_with};

/// A test for each safeguard, with a plan, the switches that its seeds must have, and the most
/// runs.
///
/// The first tier relies on `known_seeds.rs`. So the test fails if its seed there is outdated, and
/// names a new one.
macro_rules! missed {
    ($($plan:ident $switches:tt: $($safeguard:ident $limit:literal)+;)+) => {
        $($(#[test]
        fn $safeguard() {
            let name = stringify!($safeguard);
            if known_violation(name).is_none() {
                let protections = Protections::without(name).unwrap();
                let (seed, what) = first_violation_in(stringify!($plan), &$switches, protections, $limit)
                    .expect("the safeguard is off, and nothing happens");
                panic!("known_seeds.rs is outdated: write ({name:?}, {seed}), which fails with: {what}");
            }
        })+)+

        const MISSED: &[&str] = &[$($(stringify!($safeguard)),+),+];
    };
}

missed! {
    mixed []: release_owner_check 100 fence_quorum 100;
    mixed ["Forget"]: marker_check 100 quarantine 100 quarantine_from_marker 100;
    mixed ["ForgetUnguarded"]: rival_token 200;
    mixed ["BadNetwork"]: stale_deadline 100 fence_once 100;
    mixed ["BadNetwork", "LongTtl", "Break"]:
        fresh_owner 200 release_unknown 100 adopt_stragglers 100;
    mixed ["PauseRenewing", "Stall"]: validity_check 500 extend_in_time 500;
    mixed ["Tasks"]: handoff_hold 100 handoff_validity 500 handoff_token 100 handoff_bound 100;
    mixed ["Elect", "Stall"]: campaign_recheck 500;
    mixed ["Elect", "Partition"]: await_work 100 stop_in_time 200;
    mixed ["TakeoverDelay", "Crash"]: takeover_delay 200;
    mixed ["HoldAtLeast"]: at_least 100;
    mixed ["StatedSteps", "Partition"]: step_validity 300;
    mixed ["StatedSteps"]: step_delay 20;
    mixed ["LongSteps"]: step_finishes 100 long_step_validity 20;
    mixed ["LongSteps", "Partition"]: long_step_keys 100;
    mixed ["Transfers"]: inner_step 200 step_fits 100 step_acquires 100;
    mixed ["Schedule"]: period_slack 100;
    mixed ["CleanUps", "Partition"]: cancel_at_margin 40 margin_delay 100;
    mixed ["Revoke"]: revoke_seen 500;
    mixed ["Revoke", "Partition"]: revoke_keeps_out 1_000;
    mixed ["ForceRevoke"]: revoke_wait 100;
    mixed ["LongDelays"]: stray_removal 40 stray_round 3_000;
    mixed ["Alias"]: distinct_servers 100;
    mixed ["ChangeSet", "ForgetOne"]: late_admission_in_change 200;
    mixed ["Shared"]: reader_exclusion 100 reader_expiry 100 reader_release 100;
    mixed ["OncePer", "Stall"]: period_recheck 300;
    jobs []: period_quorum 40 period_read_all 40 period_latest 40 period_order 40;
    jobs []: period_token 100 period_rollback 40;
    rivals []: node_set_plan 40 copy_all_periods 100 period_repair 100;
    mistakes []: roster 40;
    overlap []: query_sets 200;
    returns []: returned_server 40;
    rates []: drift_allowance 40 lost_ahead 10;
    deletions []: extend_owner_check 10 lost_on_majority 10 restore_new_only 100;
    clocks []: never_shorten 100 fence_clamp 100 clock_guard 100;
    mixed ["StepTogether"]: own_clock 300;
    erosion []: fence_extend 100 restore 100;
    setback []: fence_floor 100;
    absences []: late_admission 40 provisional_floor 40 near_clocks 40;
    heirlooms []: fence_top 100;
    swaps []: node_set_epoch 100 node_set_wait 100 node_set_floor 100;
    identity ["MixList"]: judged_votes 100 mixed_list 40;
    identity ["BlueGreen"]: fleet_wait 100 fleet_floor 40;
    identity ["InitCommand"]: lease_fleet 100;
    identity ["WaitCommand"]: stray_member 40;
    identity ["Eviction"]: process_check 40;
    identity ["Aof"]: aof_replay 40;
    growth []: node_set_closed 40;
}

/// The switch for the refusal of `init` is `--force`.
#[test]
fn forced_init_gives_two_holders() {
    let overlaps = |&seed: &u64| {
        run_with_forced_init(seed).outcome.violations.iter().any(|found| found.invariant == "exclusion")
    };
    let mut seeds = [34124].into_iter().chain(seeds_with("identity", &["InitCommand"]).take(600));
    println!("forced init @ {}", seeds.find(overlaps).expect("init ignores locks, and nothing happens"));
}

#[test]
fn every_safeguard_has_a_seed_or_needs_real_servers() {
    for name in Protections::NAMES {
        assert!(MISSED.contains(name) != ON_REAL_SERVERS.contains(name), "{name}");
    }
}
