//! For each safeguard, a seed that fails without it. This saves a search through thousands of seeds.
//!
//! The first tier runs many of them. So prefer a seed that is quick, or that is listed already.

use redlock::Protections;

use super::violation_of;

const SEEDS: &[(&str, u64)] = &[
    ("release_owner_check", 1),
    ("fence_quorum", 2),
    ("marker_check", 7),
    ("quarantine", 15),
    ("quarantine_from_marker", 7),
    ("rival_token", 676),
    ("stale_deadline", 125),
    ("fence_once", 5),
    ("fresh_owner", 125),
    ("release_unknown", 2053),
    ("adopt_stragglers", 171),
    ("validity_check", 102),
    ("extend_in_time", 1417),
    ("handoff_hold", 18),
    ("handoff_validity", 367),
    ("handoff_token", 18),
    ("handoff_bound", 33),
    ("campaign_recheck", 163),
    ("await_work", 1166),
    ("stop_in_time", 47),
    ("takeover_delay", 65),
    ("at_least", 1),
    ("revoke_seen", 163),
    ("revoke_keeps_out", 2027),
    ("distinct_servers", 180),
    ("late_admission_in_change", 26),
    ("reader_exclusion", 1),
    ("reader_expiry", 18),
    ("reader_release", 2),
    ("period_recheck", 185),
    ("period_quorum", 69),
    ("period_read_all", 144),
    ("period_latest", 69),
    ("period_order", 69),
    ("period_token", 69),
    ("period_rollback", 369),
    ("node_set_plan", 979),
    ("copy_all_periods", 979),
    ("period_repair", 1654),
    ("roster", 1144),
    ("query_sets", 314),
    ("returned_server", 159),
    ("drift_allowance", 1004),
    ("lost_ahead", 1004),
    ("extend_owner_check", 114),
    ("lost_on_majority", 39),
    ("restore_new_only", 39),
    ("never_shorten", 164),
    ("fence_clamp", 24),
    ("clock_guard", 549),
    ("own_clock", 1599),
    ("fence_extend", 34),
    ("restore", 34),
    ("fence_floor", 194),
    ("late_admission", 139),
    ("provisional_floor", 739),
    ("near_clocks", 289),
    ("fence_top", 199),
    ("node_set_epoch", 654),
    ("node_set_wait", 879),
    ("node_set_floor", 2679),
    ("judged_votes", 524),
    ("mixed_list", 3224),
    ("fleet_wait", 13124),
    ("fleet_floor", 1274),
    ("lease_fleet", 2174),
    ("stray_member", 224),
    ("process_check", 749),
    ("aof_replay", 149),
    ("node_set_closed", 59),
];

/// `None` if only real servers can test the safeguard.
pub fn known_seed(safeguard: &str) -> Option<u64> {
    SEEDS.iter().find(|(name, _)| *name == safeguard).map(|&(_, seed)| seed)
}

/// Runs the known seed without its safeguard. `None` if there is none, or a change of the workload has outdated it.
pub fn known_violation(safeguard: &str) -> Option<(u64, String)> {
    violation_of(known_seed(safeguard)?, Protections::without(safeguard)?)
}
