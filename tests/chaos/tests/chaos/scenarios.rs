//! Every scenario passes with all safeguards, and fails without each safeguard that it tests.

use std::collections::BTreeSet;
use std::path::Path;

use redlock::Protections;
use redlock_chaos::scenarios::{self, Finding, Outcome, Scenario, Unplayed};
use redlock_simulation::simulation;

fn scenario(module: &str) -> &'static Scenario {
    let name = module.replace('_', "-");
    scenarios::all().find(|scenario| scenario.name == name).unwrap_or_else(|| panic!("no scenario {name}"))
}

/// Runs a scenario on a fleet of this kind.
fn play(scenario: &Scenario, fleet: &str, protections: Protections) -> Outcome {
    let program = Path::new(env!("CARGO_BIN_EXE_redlock-chaos"));
    let outcome = scenario
        .play(fleet, program, protections)
        .unwrap_or_else(|error| panic!("{}: {error}", scenario.name));
    println!("{} ({fleet}): {:?} in {:.1?}", scenario.name, outcome.finding, outcome.took);
    outcome
}

#[track_caller]
fn ends_well(module: &str, fleet: &str) {
    let outcome = play(scenario(module), fleet, Protections::default());
    assert_eq!(outcome.finding, Finding::Good, "{module}");
}

#[track_caller]
fn is_missed(module: &str, switch: &str) {
    let without = Protections::without(switch).unwrap();
    let outcome = play(scenario(module), "process", without);
    assert!(!outcome.finding.is_good(), "{switch} is off, and {module} does not show it");
}

/// A `native` scenario has no such test: it needs another store or a fault that containers lack, or
/// they add nothing.
macro_rules! in_containers {
    ($scenario:ident native) => {};
    ($scenario:ident) => {
        #[cfg(feature = "docker")]
        #[test]
        #[ignore = "second tier: needs a Docker engine"]
        fn in_containers() {
            assert_eq!(super::scenario(stringify!($scenario)).on, None, "mark the scenario as native");
            super::ends_well(stringify!($scenario), "docker");
        }
    };
}

macro_rules! in_tier {
    // A client retries its releases until its locks expire, which takes minutes in these scenarios.
    // In one process, the clients of finished tests would use up a low limit of open files.
    (FIRST_TIER fn $name:ident() $body:block) => {
        #[test]
        fn $name() {
            redlock_testkit::isolated(|| $body);
        }
    };
    (SECOND_TIER $test:item) => {
        #[test]
        #[ignore = "second tier: needs real time"]
        $test
    };
}

/// A module for each scenario, with a test for it on each kind of fleet and one for each switch.
macro_rules! scenarios {
    ($tier:ident: $($scenario:ident $([$($switch:ident)+])? $(: $native:ident)?;)*) => {
        $(mod $scenario {
            in_tier!($tier fn with_all_safeguards() {
                super::ends_well(stringify!($scenario), "process");
            });

            in_containers!($scenario $($native)?);

            $(mod without {
                $(in_tier!($tier fn $switch() {
                    super::super::is_missed(stringify!($scenario), stringify!($switch));
                });)+
            })?
        })*

        const $tier: &[(&str, &[&str])] = &[$((stringify!($scenario), &[$($(stringify!($switch)),+)?])),*];
    };
}

// These are patient, or only wait for something that must happen.
scenarios! {
    FIRST_TIER:
    file_killed_holder: native;
    amnesia [quarantine];
    promotion [quarantine]: native;
    restart_beside_dead_node;
    backup;
    replica_for_a_moment: native;
    full_memory;
    evicting_nodes [preflight];
    late_stranger [judged_votes]: native;
    mixed_list [mixed_list]: native;
    stray_member [stray_member]: native;
    blue_green [fleet_wait]: native;
    blue_green_tokens [fleet_floor]: native;
    init_beside_holder [lease_fleet]: native;
    init_before_renewal [prompt_restore]: native;
    eviction_returns [process_check]: native;
    idle_clone [aof_replay]: native;
    memcached_tokens [fence_coarse_clock]: native;
    memcached_flushed [marker_check quarantine]: native;
    restart_during_change [late_admission_in_change];
    clock_jump [clock_guard]: native;
    clocks_jump_together [own_clock]: native;
    memcached_clock_jump: native;
    late_release [release_owner_check];
    dropped_acquire [adopt_stragglers];
    deleted_and_taken [extend_owner_check lost_on_majority];
    deleted_and_held_in_between [restore_new_only lost_on_majority];
    restarted_and_held_in_between [rival_token];
    shortened [never_shorten];
    failed_extension;
    token_of_a_minority [fence_quorum];
    forgotten_counters [fence_extend];
    forgotten_tokens [fence_floor];
    wrong_hint [fence_clamp];
    repeated_reply [reply_id]: native;
    twice [fence_once];
    handed_over [handoff_hold handoff_token];
    handed_over_late [handoff_validity];
    forgotten_span [fence_top];
    slow_node;
    black_hole;
    even_split;
    majority_down;
    two_addresses;
    stale_sentinel [sentinel_majority]: native;
    promoted_replica [planned_failover]: native;
    isolated_master [no_successor]: native;
    two_clusters [one_store]: native;
    job_runs_twice [at_least];
    reader_after_writer [reader_exclusion]: native;
    short_reader [reader_expiry]: native;
    reader_leaves [reader_release]: native;
    readers_of_other_clock [reader_clock_shift]: native;
    reset_undone [period_latest];
    record_on_minority [period_quorum period_rollback period_token]: native;
    record_on_slowest [period_read_all]: native;
    late_record [period_order]: native;
    permits_of_the_dead;
    revoked_too_late [revoke_seen];
    revoked_while_working [revoke_keeps_out];
    late_write [step_delay];
    deploy_during_step [step_finishes];
    deploy_during_inner_step [inner_step];
    transfer_during_deploy [step_acquires];
    step_at_the_end_of_a_shutdown [step_fits];
    schedule_after_a_pause [period_slack];
}

// In these, a step must end before a lock expires or a node times out.
scenarios! {
    SECOND_TIER:
    paused_client;
    cut_off_between_steps [step_validity];
    cut_off_in_long_step [long_step_keys];
    amnesia_in_long_step [long_step_validity];
    missed_release [stray_removal];
    slow_long_acquire [stray_round];
    forced_too_early [revoke_wait];
    write_in_flight [cancel_at_margin];
    release_within_margin [margin_delay];
    file_stopped_holder: native;
    leader_stopped;
    flush [marker_check quarantine quarantine_from_marker];
    power_loss [quarantine]: native;
    rolling_restart [restore];
    short_quarantine [max_ttl_lowered]: native;
    memcached_restarted [quarantine]: native;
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
    query_during_change [query_sets];
    period_of_other_prefix [copy_all_periods];
    fast_nodes [drift_allowance]: native;
    memcached_stopped [stale_deadline]: native;
    late_replies [validity_check];
    late_extension [extend_in_time];
    delayed_request [stale_deadline];
    earlier_round [fresh_owner];
    lost_reply [release_unknown];
    overtaken [release_unknown];
    told_late [lost_ahead];
    absent_tokens [late_admission];
    absent_tokens_back [provisional_floor];
    absent_clock [near_clocks]: native;
    handed_over_for_ever [handoff_bound];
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
    period_forgotten [period_repair];
    paused_starter [period_recheck]: native;
}

#[test]
fn every_scenario_and_safeguard_is_tested() {
    let tested: BTreeSet<_> =
        FIRST_TIER.iter().chain(SECOND_TIER).map(|(name, kills)| (name.replace('_', "-"), *kills)).collect();
    let there: BTreeSet<_> = scenarios::all().map(|one| (one.name.to_owned(), one.kills)).collect();
    assert_eq!(tested, there);
    let killed: BTreeSet<_> = scenarios::all().flat_map(|scenario| scenario.kills).collect();
    assert_eq!(killed, Protections::NAMES.iter().collect());
}

const TWO_HOLDERS: &str = "two clients believe that they hold the lock";

/// The safeguards that have neither a scenario in the first tier nor a seed, each with its scenario
/// and the harm that it prevents.
const WITHOUT_SEED: [(&str, &str, &str); 3] = [
    ("settle_everywhere", "moved_slot", "a request is taken for settled"),
    ("moved_name", "name_moves", TWO_HOLDERS),
    ("max_ttl_lowered", "short_quarantine", TWO_HOLDERS),
];

/// These scenarios need a quiet machine to pass, but not to fail.
#[test]
fn safeguards_without_a_seed_are_missed() {
    for (switch, module, harm) in WITHOUT_SEED {
        let finding = play(scenario(module), "process", Protections::without(switch).unwrap()).finding;

        assert!(matches!(&finding, Finding::Bad(found) if found.starts_with(harm)), "{switch}: {finding:?}");
    }
}

/// The safeguards that have no scenario in the first tier.
fn safeguards_of_the_second_tier() -> impl Iterator<Item = &'static str> {
    let lacks_scenario = |name: &&str| !FIRST_TIER.iter().any(|(_, switches)| switches.contains(name));
    Protections::NAMES.iter().copied().filter(lacks_scenario)
}

#[test]
fn seeds_cover_the_safeguards_of_the_second_tier() {
    let unseeded = safeguards_of_the_second_tier().filter(|name| simulation::known_seed(name).is_none());

    // Their tests are in `stores::topology`, `stores::connecting::moves` and
    // `simulation::guarded_nodes::max_ttl`.
    assert_eq!(Vec::from_iter(unseeded), WITHOUT_SEED.map(|(switch, ..)| switch));
}

/// These seeds stand in for the scenarios that need real time. `seeds::mutants` shows that each
/// fails without its safeguard.
///
/// They are split into shards, because on a busy machine they would exceed the time limit of a
/// single test.
mod seeds_pass_with_all_safeguards {
    use super::*;

    fn run_shard(name: &str) {
        let shard = SHARDS.iter().position(|known| *known == name).unwrap();
        let seeds: BTreeSet<_> = safeguards_of_the_second_tier().filter_map(simulation::known_seed).collect();
        assert!(shard < seeds.len(), "the shard is empty");

        for seed in seeds.into_iter().skip(shard).step_by(SHARDS.len()) {
            assert_eq!(simulation::run(seed, Protections::default()).outcome.complaint(), None);
        }
    }

    macro_rules! shards {
        ($($name:ident)*) => {
            const SHARDS: &[&str] = &[$(stringify!($name)),*];

            $(#[test]
            fn $name() {
                run_shard(stringify!($name));
            })*
        };
    }

    shards!(shard_1 shard_2 shard_3 shard_4 shard_5 shard_6 shard_7 shard_8);
}

#[test]
fn foreign_servers_are_refused() {
    let refused = scenario("flush").play("redis://127.0.0.1:1", Path::new("none"), Protections::default());
    assert!(matches!(refused.unwrap_err().downcast_ref(), Some(Unplayed::Strangers)));
}
