//! Causes incidents on real servers, and checks which alerts fire on the metrics that the product
//! exports.

mod commands;
mod elections;
mod locks;
mod nodes;
mod prometheus;
mod warnings;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::executor::block_on;
use metrics::with_local_recorder;
use redlock::backend::redis::RedisNode;
use redlock::testing::faulty::FaultyNode;
use redlock::testing::real_env;
use redlock::testing::servers::{RedisFleet, RedisServer};
use redlock::{Election, Locks, LocksBuilder, Protections};
use redlock_testkit::support::{LONG, patient, redis_config};

use prometheus::Prometheus;

const SECOND: Duration = Duration::from_secs(1);

/// Defines a test for each incident, and `TESTED_ALERTS`.
macro_rules! incidents {
    ($($module:ident::$name:ident => [$($alert:ident),*],)*) => {
        const TESTED_ALERTS: &[&str] = &[$($(stringify!($alert),)*)*];

        mod with_promtool {
            $(#[test]
            #[ignore = "second tier: needs promtool"]
            fn $name() {
                let mut prometheus = super::Prometheus::default();
                super::$module::$name(&mut prometheus);
                prometheus.assert_fired(&[$(stringify!($alert)),*]);
            })*
        }
    };
}

incidents! {
    commands::leader_is_cut_off => [RedlockLeadershipLost],
    commands::leader_is_killed => [RedlockNoLeader],
    commands::leader_is_restarted => [],
    commands::job_is_cut_off => [RedlockLockLost],
    commands::job_finds_no_nodes => [RedlockUnavailable],
    commands::first_run_finds_no_nodes => [RedlockUnavailable],
    commands::first_run_loses_its_lock => [RedlockLockLost],
    commands::job_runs_every_minute_of_an_outage => [RedlockUnavailable],
    commands::job_fails_after_a_day => [RedlockJobOverdue],
    commands::job_has_never_succeeded => [RedlockJobOverdue],
    commands::job_fails_on_one_machine => [],
    elections::leader_resigns => [],
    elections::outage_stops_the_leader => [
        RedlockLeadershipLost, RedlockNoLeader, RedlockCampaignsFail, RedlockUnavailable, RedlockNoQuorum, RedlockNodeDown
    ],
    elections::candidates_use_different_servers => [RedlockSeveralLeaders],
    elections::work_outlives_its_term => [RedlockLeaderOverran, RedlockLeadershipLost, RedlockLockLost],
    elections::work_hangs => [RedlockLeaderStalled],
    elections::work_keeps_failing => [RedlockLeaderWorkFails, RedlockLeaderFlaps],
    locks::key_is_deleted => [RedlockLockLost],
    locks::key_is_gone_at_the_release => [RedlockNotHeldAtRelease],
    locks::renewals_are_dropped => [RedlockRenewalsFail],
    locks::releases_are_dropped => [RedlockReleasesPileUp],
    locks::holders_are_slow => [RedlockWaitsLong],
    locks::client_asks_for_too_much => [RedlockClientOverloaded],
    nodes::servers_restart_in_turn => [],
    nodes::server_dies => [RedlockNodeDown, RedlockNoNodeToSpare],
    nodes::server_hangs => [RedlockNodeDown, RedlockNoNodeToSpare],
    nodes::one_link_breaks => [RedlockNodeUnreachable, RedlockNoNodeToSpare],
    nodes::list_has_two_nodes => [RedlockOnlyTwoNodes],
    nodes::node_falls_behind => [RedlockNodeLags],
    nodes::server_is_flushed_twice => [RedlockNodeForgot],
    nodes::server_begins_to_evict => [RedlockNodeUnsafe],
    nodes::server_is_full => [RedlockNodeUnfit, RedlockNoNodeToSpare],
    nodes::one_clock_jumps => [RedlockNodeClockJumped],
    nodes::all_clocks_jump => [RedlockOwnClockJumped, RedlockLockLost],
    warnings::certificate_expires_soon => [RedlockNodeNeedsAttention],
    warnings::clock_is_ahead => [RedlockNodeNeedsAttention],
    warnings::memory_fills => [RedlockNodeNeedsAttention],
    warnings::connections_run_out => [RedlockNodeNeedsAttention],
    warnings::connections_peak_for_five_minutes => [],
}

#[test]
fn every_rule_has_an_incident() {
    let rules: BTreeSet<String> = crate::alarms::rules().into_iter().map(|[name, ..]| name).collect();
    let tested: BTreeSet<String> = TESTED_ALERTS.iter().map(|name| (*name).to_owned()).collect();
    assert_eq!(rules, tested, "the rules (left), and the alerts of all incidents (right)");
}

fn fleet(count: usize) -> RedisFleet {
    RedisFleet::start(count).unwrap()
}

/// Starts a client with an exporter of its own.
fn client(prometheus: &mut Prometheus, builder: LocksBuilder) -> Locks {
    with_local_recorder(&prometheus.add_exporter(), || block_on(builder.init()).unwrap())
}

/// As [`client`], for a candidate.
fn candidate(prometheus: &mut Prometheus, builder: LocksBuilder) -> Election {
    with_local_recorder(&prometheus.add_exporter(), || block_on(builder.init()).unwrap().election("chief"))
}

/// A builder whose only node is this server, behind a link that injects faults.
fn faulty_link(server: &RedisServer) -> (LocksBuilder, Arc<FaultyNode>) {
    let env = real_env().unwrap();
    let config = redis_config(&server.url()).restart_guard(false);
    let node = RedisNode::start(config, Arc::clone(&env), Protections::default()).unwrap();
    let link = FaultyNode::new(node, env);
    (patient().restart_guard(false).ttl(LONG).node(link.clone()), link)
}
