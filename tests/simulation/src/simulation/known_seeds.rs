//! A seed that fails without each safeguard. This saves a search through thousands of seeds.
//!
//! The first tier runs all of them. So prefer a seed that is quick, or that is listed already. For
//! a new safeguard, write any number: `./run-tests --quick mutants` then names one that fails.
//!
//! A safeguard has no row if it needs a real server, or a fault that no plan injects.

use redlock::Protections;

use super::{first_violation_in, violation_of};

/// Each row has the safeguard and its seed. The rest says how to find a new seed: in which plan,
/// with which of its switches, and in how many runs at most.
pub const KNOWN_SEEDS: &[KnownSeed] = &[
    known("release_owner_check", 1, "mixed", &[], 100),
    known("fence_quorum", 6, "mixed", &[], 100),
    known("marker_check", 98, "mixed", &["Forget"], 100),
    known("quarantine", 15, "mixed", &["Forget"], 100),
    known("quarantine_from_marker", 45, "mixed", &["Forget"], 100),
    known("rival_token", 676, "mixed", &["ForgetUnguarded"], 200),
    known("stale_deadline", 125, "mixed", &["BadNetwork"], 100),
    known("fence_once", 32, "mixed", &["BadNetwork"], 100),
    known("fresh_owner", 125, "mixed", &["BadNetwork", "LongTtl", "Break"], 200),
    known("release_unknown", 125, "mixed", &["BadNetwork", "LongTtl", "Break"], 100),
    known("adopt_stragglers", 171, "mixed", &["BadNetwork", "LongTtl", "Break"], 100),
    known("validity_check", 35, "mixed", &["PauseRenewing", "Stall"], 500),
    known("extend_in_time", 561, "mixed", &["PauseRenewing", "Stall"], 500),
    known("handoff_hold", 2, "mixed", &["Tasks"], 100),
    known("handoff_validity", 5, "mixed", &["Tasks"], 500),
    known("handoff_token", 22, "mixed", &["Tasks"], 100),
    known("handoff_bound", 1, "mixed", &["Tasks"], 100),
    known("campaign_recheck", 507, "mixed", &["Elect", "Stall"], 500),
    known("await_work", 65, "mixed", &["Elect", "Partition"], 100),
    known("stop_in_time", 65, "mixed", &["Elect", "Partition"], 200),
    known("takeover_delay", 13, "mixed", &["TakeoverDelay", "Crash"], 200),
    known("at_least", 676, "mixed", &["HoldAtLeast"], 100),
    known("step_validity", 540, "mixed", &["StatedSteps", "Partition"], 300),
    known("step_delay", 0, "mixed", &["StatedSteps"], 20),
    known("step_finishes", 205, "mixed", &["LongSteps"], 100),
    known("long_step_validity", 3, "mixed", &["LongSteps"], 20),
    known("long_step_keys", 760, "mixed", &["LongSteps", "Partition"], 100),
    known("inner_step", 150, "mixed", &["Transfers"], 200),
    known("step_fits", 106, "mixed", &["Transfers"], 100),
    known("step_acquires", 7, "mixed", &["Transfers"], 100),
    known("period_slack", 21, "mixed", &["Schedule"], 100),
    known("cancel_at_margin", 17, "mixed", &["CleanUps", "Partition"], 40),
    known("margin_delay", 220, "mixed", &["CleanUps", "Partition"], 100),
    known("revoke_seen", 22, "mixed", &["Revoke"], 500),
    known("revoke_keeps_out", 2027, "mixed", &["Revoke", "Partition"], 1_000),
    known("revoke_wait", 20, "mixed", &["ForceRevoke"], 100),
    known("stray_removal", 40, "mixed", &["LongDelays"], 40),
    known("stray_round", 4446, "mixed", &["LongDelays"], 3_000),
    known("distinct_servers", 180, "mixed", &["Alias"], 100),
    known("late_admission_in_change", 128, "mixed", &["ChangeSet", "ForgetOne"], 200),
    known("reader_exclusion", 1, "mixed", &["Shared"], 100),
    known("reader_expiry", 1, "mixed", &["Shared"], 100),
    known("reader_release", 1, "mixed", &["Shared"], 100),
    known("period_recheck", 5, "mixed", &["OncePer", "Stall"], 300),
    known("period_quorum", 369, "jobs", &[], 40),
    known("period_read_all", 219, "jobs", &[], 40),
    known("period_latest", 294, "jobs", &[], 40),
    known("period_order", 1194, "jobs", &[], 40),
    known("period_token", 969, "jobs", &[], 100),
    known("period_rollback", 369, "jobs", &[], 40),
    known("node_set_plan", 529, "rivals", &[], 40),
    known("copy_all_periods", 154, "rivals", &[], 100),
    known("period_repair", 154, "rivals", &[], 100),
    known("roster", 1144, "mistakes", &[], 40),
    known("query_sets", 314, "overlap", &[], 200),
    known("returned_server", 9, "returns", &[], 40),
    known("drift_allowance", 1004, "rates", &[], 40),
    known("lost_ahead", 1004, "rates", &[], 10),
    known("extend_owner_check", 39, "deletions", &[], 10),
    known("lost_on_majority", 39, "deletions", &[], 10),
    known("restore_new_only", 39, "deletions", &[], 100),
    known("never_shorten", 39, "clocks", &[], 100),
    known("fence_clamp", 624, "clocks", &[], 100),
    known("clock_guard", 1074, "clocks", &[], 100),
    known("own_clock", 4670, "mixed", &["StepTogether"], 300),
    known("fence_extend", 1144, "erosion", &[], 100),
    known("restore", 34, "erosion", &[], 100),
    known("fence_floor", 269, "setback", &[], 100),
    known("late_admission", 139, "absences", &[], 40),
    known("provisional_floor", 739, "absences", &[], 40),
    known("near_clocks", 289, "absences", &[], 40),
    known("fence_top", 199, "heirlooms", &[], 100),
    known("node_set_epoch", 1104, "swaps", &[], 100),
    known("node_set_wait", 879, "swaps", &[], 100),
    known("node_set_floor", 3354, "swaps", &[], 100),
    known("judged_votes", 2849, "identity", &["MixList"], 100),
    known("mixed_list", 1424, "identity", &["MixList"], 40),
    known("fleet_wait", 13124, "identity", &["BlueGreen"], 100),
    known("fleet_floor", 1274, "identity", &["BlueGreen"], 40),
    known("lease_fleet", 2174, "identity", &["InitCommand"], 100),
    known("stray_member", 224, "identity", &["WaitCommand"], 40),
    known("process_check", 2249, "identity", &["Eviction"], 40),
    known("aof_replay", 149, "identity", &["Aof"], 40),
    known("node_set_closed", 59, "growth", &[], 40),
];

#[derive(Debug)]
pub struct KnownSeed {
    pub safeguard: &'static str,
    pub seed: u64,
    plan: &'static str,
    switches: &'static [&'static str],
    max_runs: u64,
}

const fn known(
    safeguard: &'static str,
    seed: u64,
    plan: &'static str,
    switches: &'static [&'static str],
    max_runs: u64,
) -> KnownSeed {
    KnownSeed { safeguard, seed, plan, switches, max_runs }
}

impl KnownSeed {
    /// A seed that fails without the safeguard, and its first violation. This is another seed if a
    /// change of the workload has outdated the known one.
    pub fn violation(&self) -> Option<(u64, String)> {
        let without = Protections::without(self.safeguard)?;

        violation_of(self.seed, without)
            .or_else(|| first_violation_in(self.plan, self.switches, without, self.max_runs))
    }
}

/// `None` if only real servers can test the safeguard.
pub fn known_seed(safeguard: &str) -> Option<&'static KnownSeed> {
    KNOWN_SEEDS.iter().find(|known| known.safeguard == safeguard)
}
