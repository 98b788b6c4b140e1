//! Events in the life of locks and nodes. Together they cause every metric and log line of the
//! library.

mod acquisitions;
mod addresses;
mod clocks;
mod conflicts;
mod elections;
mod failovers;
mod holds;
mod jobs;
mod restarts;
mod settings;
mod warnings;

use std::sync::Arc;
use std::time::Duration;

use futures::executor::block_on;
use redlock::backend::redis::{RedisConfig, RedisNode};
use redlock::testing::faulty::FaultyNode;
use redlock::testing::real_env;
use redlock::testing::servers::{RedisFleet, RedisServer};
use redlock::{LockGuard, Locks, LocksBuilder, Protections};
use redlock_testkit::support::{self, CONNECT_TIMEOUT, eventually};

use crate::observability::simulated::Simulated;
use crate::observability::stage::Stage;

/// Defines a test for each scenario, and `ALL`.
macro_rules! scenarios {
    ($($module:ident { $($(#[$tier:meta])? $name:ident,)* })*) => {
        pub(crate) const ALL: &[fn(&Stage)] = &[$($($module::$name,)*)*];

        $($(#[test]
        $(#[$tier])?
        fn $name() {
            let stage = Stage::new();
            $module::$name(&stage);
            super::tables::assert_documented(&stage);
        })*)*
    };
}

scenarios! {
    acquisitions {
        a_lock_is_used,
        a_client_is_overloaded,
        a_node_lags,
        nobody_can_have_it,
        counters_are_behind,
        node_sends_no_notifications,
        replies_are_misplaced,
        a_lock_is_handed_over,
        holder_acquires_its_own_lock,
        waiter_behind_an_abandoned_step_is_not_blamed,
        a_blocking_call_is_made_in_an_async_task,
    }
    clocks {
        the_clock_of_a_node_jumps,
        our_clock_jumps,
    }
    conflicts {
        long_stop_margin_is_named_once,
        long_risk_margin_is_named_once,
        renew_limit_of_a_leader_is_named_once,
    }
    elections {
        leaders_come_and_go,
        work_of_a_leader_fails,
        clean_up_fails_after_a_refused_step,
        token_outlasts_the_grace,
        token_is_forgotten,
        clean_up_is_cancelled,
        cut_off_leader_counts_as_lost,
        a_leader_stalls_and_panics,
        an_election_is_won_too_late,
    }
    addresses {
        stray_seed_is_left_out,
    }
    failovers {
        failover_lacks_permissions,
        replica_misses_renewals,
        protection_returns_with_the_last_replica,
        long_takeover_delay_is_named_once,
    }
    holds {
        renewal_fails_for_a_while,
        step_takes_too_long,
        step_is_abandoned,
        cancelled_work_counts_as_lost,
        keys_are_lost,
        many_locks_fail_in_few_lines,
        somebody_else_has_it,
        somebody_revokes_it,
        validity_ends,
        work_finishes_under_a_lost_lock,
        stray_key_is_removed,
        keys_are_gone_at_release,
        a_shutdown_runs_out_of_time,
    }
    jobs {
        job_fails,
        job_is_stopped_by_a_shutdown,
        job_cannot_reach_its_nodes,
        success_is_not_recorded,
        period_is_shortened,
    }
    restarts {
        a_node_goes_and_comes_back,
        #[ignore = "second tier: needs real time"]
        a_new_fleet,
        node_loses_data,
        node_loses_data_while_another_is_down,
        period_records_cannot_be_copied,
        a_marker_cannot_be_changed,
    }
    settings {
        a_node_becomes_foreign,
        idle_client_reports_a_full_node,
        #[ignore = "second tier: needs real time"]
        eviction_at_run_time_is_reported_once,
        late_node_is_unsupported,
        node_that_evicts_at_the_start_is_unsafe,
        two_latecomers_are_one_server,
        duplicate_server_is_reported_once,
        a_prefix_has_no_effect,
        cluster_is_unreachable,
        nodes_are_misconfigured,
    }
    warnings {
        renewal_under_an_open_connection_raises_no_warning,
        #[ignore = "second tier: needs real time"]
        redis_nears_its_limits,
        #[ignore = "second tier: needs real time"]
        memcached_nears_its_limits,
        #[ignore = "second tier: needs real time"]
        warning_names_the_full_server_of_a_node,
        #[ignore = "second tier: needs real time"]
        clock_drifts_away_and_back,
        #[ignore = "second tier: needs real time"]
        redis_certificates_expire,
        #[ignore = "second tier: needs real time"]
        certificates_of_other_stores_expire,
        #[ignore = "second tier: needs real time"]
        overdue_monthly_certificates_warn,
        #[ignore = "second tier: needs real time"]
        monthly_certificates_before_their_renewal_raise_no_warning,
        #[ignore = "second tier: needs real time"]
        volatile_policy_without_data_to_evict_warns,
        #[ignore = "second tier: needs real time"]
        full_caches_raise_no_warning,
        #[ignore = "second tier: needs real time"]
        cache_of_a_few_large_values_raises_no_warning,
        #[ignore = "second tier: needs real time"]
        clocks_far_from_each_other_warn,
    }
}

const MAX_TTL: Duration = Duration::from_millis(600);
/// A TTL with which a renewed lock survives a stall of the machine.
const OUTLASTS_STALL: Duration = Duration::from_secs(9);

/// With the restart guard, whose quarantines are short.
fn guarded(fleet: &RedisFleet) -> LocksBuilder {
    support::builder(fleet).restart_guard(true).ttl(MAX_TTL).max_ttl(MAX_TTL)
}

fn fleet(count: usize) -> RedisFleet {
    RedisFleet::start(count).unwrap()
}

/// Acquires a lock, and waits until its key is on every server. A later request would undo a fault.
fn held_everywhere(locks: &Locks, fleet: &RedisFleet, name: &str) -> LockGuard {
    let guard = block_on(locks.lock(name).acquire()).unwrap();
    await_key(fleet, name);
    guard
}

fn await_key(fleet: &RedisFleet, name: &str) {
    let key = format!("redlock:{name}");
    eventually("every server has the key", || support::servers_with(fleet, &key) == fleet.iter().count());
}

/// A node behind a link that injects faults.
fn faulty(server: &RedisServer, is_guarded: bool) -> Arc<FaultyNode> {
    let env = real_env().unwrap();
    let config = RedisConfig::from_url(&server.url())
        .unwrap()
        .restart_guard(is_guarded)
        .connect_timeout(CONNECT_TIMEOUT);
    FaultyNode::new(RedisNode::start(config, Arc::clone(&env), Protections::default()).unwrap(), env)
}

fn first(fleet: &RedisFleet, count: usize) -> impl Iterator<Item = &RedisServer> {
    fleet.iter().take(count)
}
