//! For each safeguard, a seed that fails without it. This saves a search through thousands of
//! seeds.
//!
//! The first tier runs many of them. So prefer a seed that is quick, or that is listed already.

use redlock::Protections;

use super::violation_of;

const SEEDS: &[(&str, u64)] = &[
    ("release_owner_check", 1),
    ("fence_quorum", 6),
    ("marker_check", 98),
    ("quarantine", 15),
    ("quarantine_from_marker", 45),
    ("rival_token", 676),
    ("stale_deadline", 125),
    ("fence_once", 32),
    ("fresh_owner", 125),
    ("release_unknown", 125),
    ("adopt_stragglers", 171),
    ("validity_check", 35),
    ("extend_in_time", 561),
    ("handoff_hold", 2),
    ("handoff_validity", 5),
    ("handoff_token", 22),
    ("handoff_bound", 1),
    ("campaign_recheck", 507),
    ("await_work", 65),
    ("stop_in_time", 65),
    ("takeover_delay", 13),
    ("step_validity", 540),
    ("step_delay", 0),
    ("step_finishes", 205),
    ("inner_step", 108),
    ("step_fits", 106),
    ("step_acquires", 7),
    ("long_step_keys", 760),
    ("long_step_validity", 3),
    ("cancel_at_margin", 17),
    ("margin_delay", 220),
    ("at_least", 676),
    ("revoke_seen", 22),
    ("revoke_keeps_out", 2027),
    ("revoke_wait", 20),
    ("stray_removal", 40),
    ("stray_round", 4446),
    ("distinct_servers", 180),
    ("late_admission_in_change", 128),
    ("reader_exclusion", 1),
    ("reader_expiry", 1),
    ("reader_release", 1),
    ("period_recheck", 5),
    ("period_quorum", 219),
    ("period_read_all", 219),
    ("period_latest", 294),
    ("period_order", 1194),
    ("period_token", 969),
    ("period_rollback", 369),
    ("period_slack", 21),
    ("node_set_plan", 529),
    ("copy_all_periods", 154),
    ("period_repair", 154),
    ("roster", 1144),
    ("query_sets", 314),
    ("returned_server", 9),
    ("drift_allowance", 1004),
    ("lost_ahead", 1004),
    ("extend_owner_check", 39),
    ("lost_on_majority", 39),
    ("restore_new_only", 39),
    ("never_shorten", 39),
    ("fence_clamp", 624),
    ("clock_guard", 1074),
    ("own_clock", 4670),
    ("fence_extend", 1144),
    ("restore", 34),
    ("fence_floor", 269),
    ("late_admission", 139),
    ("provisional_floor", 739),
    ("near_clocks", 289),
    ("fence_top", 199),
    ("node_set_epoch", 1104),
    ("node_set_wait", 879),
    ("node_set_floor", 3354),
    ("judged_votes", 2849),
    ("mixed_list", 1424),
    ("fleet_wait", 13124),
    ("fleet_floor", 1274),
    ("lease_fleet", 2174),
    ("stray_member", 224),
    ("process_check", 2249),
    ("aof_replay", 149),
    ("node_set_closed", 59),
];

/// `None` if only real servers can test the safeguard.
pub fn known_seed(safeguard: &str) -> Option<u64> {
    SEEDS.iter().find(|(name, _)| *name == safeguard).map(|&(_, seed)| seed)
}

/// Runs the known seed without its safeguard. `None` if there is none, or a change of the workload
/// has outdated it.
pub fn known_violation(safeguard: &str) -> Option<(u64, String)> {
    violation_of(known_seed(safeguard)?, Protections::without(safeguard)?)
}
