//! Every scenario ends well with all safeguards on, and badly without any of those that it is about.

use std::collections::BTreeSet;
use std::path::Path;

use redlock::Protections;
use redlock_chaos::fleet::FleetError;
use redlock_chaos::scenarios::{self, Finding, Outcome, Scenario, Unplayed};

/// How often a scenario is begun again on a machine that was too slow for it.
const TRIES: usize = 3;

fn scenario(module: &str) -> &'static Scenario {
    let name = module.replace('_', "-");
    scenarios::all().find(|scenario| scenario.name == name).unwrap_or_else(|| panic!("no scenario {name}"))
}

/// On a fleet of this kind. None, and a word about it, where that cannot be.
fn play(scenario: &Scenario, fleet: &str, protections: Protections) -> Option<Outcome> {
    let program = Path::new(env!("CARGO_BIN_EXE_redlock-chaos"));
    let mut tries = 0;
    loop {
        tries += 1;
        let error = match scenario.play(fleet, program, protections) {
            Ok(outcome) => {
                println!("{} ({fleet}): {:?} in {:.1?}", scenario.name, outcome.finding, outcome.took);
                return Some(outcome);
            }
            Err(error) => error,
        };
        let is_required = std::env::var("REQUIRE_DOCKER").as_deref() == Ok("1");
        match error.downcast_ref::<FleetError>() {
            Some(FleetError::NoDocker { .. }) if !is_required => {
                eprintln!("skipped, since {error}. REQUIRE_DOCKER=1 makes this a failure.");
                return None;
            }
            Some(FleetError::Unsupported { .. }) if fleet == "docker" => {
                println!("{}: {error}", scenario.name);
                return None;
            }
            _ => {}
        }
        let is_slow = matches!(error.downcast_ref(), Some(Unplayed::TooSlow(_)));
        assert!(is_slow && tries < TRIES, "{}: {error}", scenario.name);
    }
}

#[track_caller]
fn ends_well(module: &str) {
    let outcome = play(scenario(module), "process", Protections::default()).unwrap();
    assert_eq!(outcome.finding, Finding::Good, "{module}");
}

#[track_caller]
fn ends_well_in_containers(module: &str) {
    let outcome = Some(scenario(module))
        .filter(|one| one.on.is_none())
        .and_then(|one| play(one, "docker", Protections::default()));
    assert!(outcome.is_none_or(|outcome| outcome.finding.is_good()), "{module}");
}

/// On a machine that is too busy nobody may see in time what goes wrong.
#[track_caller]
fn is_missed(module: &str, switch: &str) {
    let without = Protections::without(switch).unwrap();
    let is_seen = || !play(scenario(module), "process", without).unwrap().finding.is_good();
    assert!((0..2 * TRIES).any(|_| is_seen()), "{switch} is off, and {module} does not show it");
}

/// A module for each scenario, with a test for it on each kind of fleet and one for each switch.
macro_rules! scenarios {
    ($($scenario:ident $([$($switch:ident)+])?;)*) => {
        $(mod $scenario {
            #[test]
            fn with_all_safeguards() {
                super::ends_well(stringify!($scenario));
            }

            #[test]
            fn in_containers() {
                super::ends_well_in_containers(stringify!($scenario));
            }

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
    file_killed_holder;
    file_stopped_holder;
    leader_stopped;
    amnesia [quarantine];
    flush [marker_check quarantine quarantine_from_marker];
    power_loss [quarantine];
    promotion [quarantine];
    rolling_restart [restore];
    restart_beside_dead_node;
    backup;
    replica_for_a_moment;
    full_memory;
    evicting_nodes [preflight];
    memcached_restarted [quarantine];
    memcached_flushed [marker_check quarantine];
    replaced_node [node_set_epoch];
    removed_holders [node_set_wait];
    removed_tokens [node_set_floor];
    added_nodes [node_set_closed];
    memcached_replaced_node [node_set_epoch];
    clock_jump [clock_guard];
    clocks_jump_together [own_clock];
    fast_nodes [drift_allowance];
    memcached_clock_jump;
    memcached_stopped [stale_deadline];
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
    absent_clock [near_clocks];
    handed_over [handoff_hold handoff_token];
    handed_over_late [handoff_validity];
    handed_over_for_ever [handoff_bound];
    forgotten_span [fence_top];
    slow_node;
    black_hole;
    even_split;
    majority_down;
    two_addresses;
    stale_sentinel [sentinel_majority];
    moved_slot [settle_everywhere];
    etcd_leader_killed;
    etcd_leader_stopped;
    etcd_leader_returns;
    etcd_cut_off;
    etcd_revoked [lost_on_majority restore_new_only];
    zookeeper_leader_killed;
    zookeeper_stopped;
    zookeeper_cut_off;
    leader_killed [takeover_delay];
    zookeeper_candidate_killed;
    leader_cut_off [stop_in_time];
    leader_steps_down [await_work];
    leader_kept;
    phantom_win [campaign_recheck];
    job_runs_twice [at_least];
    permits_of_the_dead;
    revoked_too_late [revoke_seen];
    revoked_while_working [revoke_keeps_out];
}

#[test]
fn every_scenario_has_its_tests_and_every_safeguard_its_scenario() {
    let tested: BTreeSet<_> = TESTED.iter().map(|(name, kills)| (name.replace('_', "-"), *kills)).collect();
    let there: BTreeSet<_> = scenarios::all().map(|one| (one.name.to_owned(), one.kills)).collect();
    assert_eq!(tested, there);
    let killed: BTreeSet<_> = scenarios::all().flat_map(|scenario| scenario.kills).collect();
    assert_eq!(killed, Protections::NAMES.iter().collect());
}

#[test]
fn servers_of_somebody_else_are_left_alone() {
    let refused = scenario("flush").play("redis://127.0.0.1:1", Path::new("none"), Protections::default());
    assert!(matches!(refused.unwrap_err().downcast_ref(), Some(Unplayed::Strangers)));
}
