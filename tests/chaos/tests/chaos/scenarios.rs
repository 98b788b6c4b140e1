//! Every scenario ends well with all safeguards on, and badly without any of those that it is about.

use std::collections::BTreeSet;
use std::path::Path;

use redlock::Protections;
use redlock_chaos::scenarios::{self, Finding, Outcome, Scenario, Unplayed};

/// How often a scenario is begun again on a machine that was too slow for it.
const TRIES: usize = 3;

fn scenario(module: &str) -> &'static Scenario {
    let name = module.replace('_', "-");
    scenarios::all().find(|scenario| scenario.name == name).unwrap_or_else(|| panic!("no scenario {name}"))
}

/// On a fleet of this kind.
fn play(scenario: &Scenario, fleet: &str, protections: Protections) -> Outcome {
    let program = Path::new(env!("CARGO_BIN_EXE_redlock-chaos"));
    let mut tries = 0;
    loop {
        tries += 1;
        let error = match scenario.play(fleet, program, protections) {
            Ok(outcome) => {
                println!("{} ({fleet}): {:?} in {:.1?}", scenario.name, outcome.finding, outcome.took);
                return outcome;
            }
            Err(error) => error,
        };
        // A step that sets the scene can time out too.
        let is_slow = matches!(error.downcast_ref(), Some(Unplayed::TooSlow(_)))
            || error.to_string().contains("no reply within");
        assert!(is_slow && tries < TRIES, "{}: {error}", scenario.name);
    }
}

#[track_caller]
fn ends_well(module: &str, fleet: &str) {
    let outcome = play(scenario(module), fleet, Protections::default());
    assert_eq!(outcome.finding, Finding::Good, "{module}");
}

/// On a machine that is too busy nobody may see in time what goes wrong.
#[track_caller]
fn is_missed(module: &str, switch: &str) {
    let without = Protections::without(switch).unwrap();
    let is_seen = || !play(scenario(module), "process", without).finding.is_good();
    assert!((0..2 * TRIES).any(|_| is_seen()), "{switch} is off, and {module} does not show it");
}

/// A `native` scenario has no such test: it needs another store or a fault that containers lack, or they add nothing.
macro_rules! in_containers {
    ($scenario:ident native) => {};
    ($scenario:ident) => {
        #[test]
        #[ignore = "needs a Docker engine"]
        fn in_containers() {
            assert_eq!(super::scenario(stringify!($scenario)).on, None, "mark the scenario as native");
            super::ends_well(stringify!($scenario), "docker");
        }
    };
}

/// A module for each scenario, with a test for it on each kind of fleet and one for each switch.
macro_rules! scenarios {
    ($($scenario:ident $([$($switch:ident)+])? $(: $native:ident)?;)*) => {
        $(mod $scenario {
            #[test]
            fn with_all_safeguards() {
                super::ends_well(stringify!($scenario), "process");
            }

            in_containers!($scenario $($native)?);

            $(mod without {
                $(#[test]
                fn $switch() {
                    super::super::is_missed(stringify!($scenario), stringify!($switch));
                })+
            })?
        })*

        const TESTED: &[(&str, &[&str])] = &[$((stringify!($scenario), &[$($(stringify!($switch)),+)?])),*];
    };
}

scenarios! {
    paused_client;
    file_killed_holder: native;
    file_stopped_holder: native;
    leader_stopped;
    amnesia [quarantine];
    flush [marker_check quarantine quarantine_from_marker];
    power_loss [quarantine]: native;
    promotion [quarantine]: native;
    rolling_restart [restore];
    restart_beside_dead_node;
    backup;
    replica_for_a_moment: native;
    full_memory;
    evicting_nodes [preflight];
    idle_clone [aof_replay]: native;
    short_quarantine [max_ttl_lowered]: native;
    memcached_restarted [quarantine]: native;
    memcached_flushed [marker_check quarantine]: native;
    replaced_node [node_set_epoch];
    removed_holders [node_set_wait];
    removed_tokens [node_set_floor];
    added_nodes [node_set_closed];
    memcached_replaced_node [node_set_epoch]: native;
    edited_list [roster];
    memcached_edited_list [roster]: native;
    address_moves_to_member [distinct_servers];
    server_returns [returned_server];
    name_moves [moved_name]: native;
    two_plans [node_set_plan];
    restart_during_change [late_admission_in_change];
    query_during_change [query_sets];
    period_of_other_prefix [copy_all_periods];
    clock_jump [clock_guard]: native;
    clocks_jump_together [own_clock]: native;
    fast_nodes [drift_allowance]: native;
    memcached_clock_jump: native;
    memcached_stopped [stale_deadline]: native;
    late_replies [validity_check];
    late_extension [extend_in_time];
    delayed_request [stale_deadline];
    late_release [release_owner_check];
    earlier_round [fresh_owner];
    lost_reply [release_unknown];
    overtaken [release_unknown];
    dropped_acquire [adopt_stragglers];
    deleted_and_taken [extend_owner_check lost_on_majority];
    deleted_and_held_in_between [restore_new_only lost_on_majority];
    shortened [never_shorten];
    told_late [lost_ahead];
    failed_extension;
    token_of_a_minority [fence_quorum];
    forgotten_counters [fence_extend];
    forgotten_tokens [fence_floor];
    wrong_hint [fence_clamp];
    twice [fence_once];
    absent_tokens [late_admission];
    absent_tokens_back [provisional_floor];
    absent_clock [near_clocks]: native;
    handed_over [handoff_hold handoff_token];
    handed_over_late [handoff_validity];
    handed_over_for_ever [handoff_bound];
    forgotten_span [fence_top];
    slow_node;
    black_hole;
    even_split;
    majority_down;
    two_addresses;
    stale_sentinel [sentinel_majority]: native;
    moved_slot [settle_everywhere]: native;
    etcd_leader_killed: native;
    etcd_leader_stopped: native;
    etcd_leader_returns: native;
    etcd_cut_off: native;
    etcd_revoked [lost_on_majority restore_new_only]: native;
    zookeeper_leader_killed: native;
    zookeeper_stopped: native;
    zookeeper_cut_off: native;
    leader_killed [takeover_delay];
    zookeeper_candidate_killed: native;
    leader_cut_off [stop_in_time];
    leader_steps_down [await_work];
    leader_kept;
    phantom_win [campaign_recheck];
    job_runs_twice [at_least];
    reader_after_writer [reader_exclusion]: native;
    short_reader [reader_expiry]: native;
    reader_leaves [reader_release]: native;
    readers_of_other_clock [reader_clock_shift]: native;
    period_forgotten [period_repair];
    reset_undone [period_latest];
    record_on_minority [period_quorum period_rollback period_token]: native;
    record_on_slowest [period_read_all]: native;
    late_record [period_order]: native;
    paused_starter [period_recheck]: native;
    permits_of_the_dead;
    revoked_too_late [revoke_seen];
    revoked_while_working [revoke_keeps_out];
}

#[test]
fn every_scenario_and_safeguard_is_tested() {
    let tested: BTreeSet<_> = TESTED.iter().map(|(name, kills)| (name.replace('_', "-"), *kills)).collect();
    let there: BTreeSet<_> = scenarios::all().map(|one| (one.name.to_owned(), one.kills)).collect();
    assert_eq!(tested, there);
    let killed: BTreeSet<_> = scenarios::all().flat_map(|scenario| scenario.kills).collect();
    assert_eq!(killed, Protections::NAMES.iter().collect());
}

#[test]
fn foreign_servers_are_refused() {
    let refused = scenario("flush").play("redis://127.0.0.1:1", Path::new("none"), Protections::default());
    assert!(matches!(refused.unwrap_err().downcast_ref(), Some(Unplayed::Strangers)));
}
