//! Runs many seeds. They pass with all safeguards, and fail without one.
//!
//! `cargo chaos simulate --seeds 20000` runs more of them,
//! `REDLOCK_SEED=n cargo test -p redlock-simulation --test simulation one_seed -- --nocapture` one
//! alone.

mod deductions;
mod mutants;

use std::collections::BTreeSet;
use std::thread::available_parallelism;

use redlock::Protections;
use redlock_simulation::simulation::{self, command, plan_names};

use crate::number;

fn threads() -> usize {
    available_parallelism().map_or(1, usize::from)
}

/// `chaos simulate` runs enough seeds to require every situation too.
#[test]
#[ignore = "second tier: takes half a minute of CPU time"]
fn fixed_seeds_keep_all_invariants() {
    let seeds = 0..number("REDLOCK_SEEDS").unwrap_or(40);
    let summary = simulation::run_many(seeds, Protections::default(), threads(), &|_| {});
    for (situation, count) in summary.record.counts() {
        println!("{count:>10} {situation}");
    }
    println!("{} runs, {} locks acquired", summary.runs, summary.acquired);
    for outcome in &summary.bad {
        println!("seed {}: {}", outcome.seed, outcome.violations[0]);
    }
    assert!(summary.acquired > summary.runs, "the faults leave nothing to test");
    assert!(summary.bad.is_empty(), "{}", summary.complaint().unwrap_or_default());
}

#[test]
fn bursts_keep_all_invariants() {
    let seeds =
        simulation::seeds_with("mixed", &["Burst"]).take(number("REDLOCK_SEEDS").unwrap_or(2) as usize);
    let bad: Vec<_> =
        seeds.filter_map(|seed| simulation::violation_of(seed, Protections::default())).collect();
    assert!(bad.is_empty(), "{bad:#?}");
}

#[test]
fn waiters_after_faults_keep_all_invariants() {
    let seeds = simulation::seeds_with("waiters", &[]).take(number("REDLOCK_SEEDS").unwrap_or(4) as usize);
    let bad: Vec<_> =
        seeds.filter_map(|seed| simulation::violation_of(seed, Protections::default())).collect();
    assert!(bad.is_empty(), "{bad:#?}");
}

#[test]
fn periodic_jobs_keep_all_invariants() {
    let seeds = simulation::seeds_with("jobs", &[]).take(number("REDLOCK_SEEDS").unwrap_or(2) as usize);
    let bad: Vec<_> =
        seeds.filter_map(|seed| simulation::violation_of(seed, Protections::default())).collect();
    assert!(bad.is_empty(), "{bad:#?}");
}

#[test]
fn clock_steps_keep_all_invariants() {
    let seeds = simulation::seeds_with("mixed", &["StepTogether"]);
    let seeds = seeds.take(number("REDLOCK_SEEDS").unwrap_or(3) as usize);
    let bad: Vec<_> =
        seeds.filter_map(|seed| simulation::violation_of(seed, Protections::default())).collect();
    assert!(bad.is_empty(), "{bad:#?}");
}

#[test]
fn reconnects_keep_all_invariants() {
    let seeds = simulation::seeds_with("mixed", &["Reconnects"]);
    let mut seen = BTreeSet::new();
    let mut bad = Vec::new();
    for seed in seeds.take(number("REDLOCK_SEEDS").unwrap_or(5) as usize) {
        let run = simulation::run(seed, Protections::default());
        seen.extend(run.record.counts().filter(|(_, count)| *count > 0).map(|(situation, _)| situation));
        bad.extend(run.outcome.complaint());
    }
    assert!(bad.is_empty(), "{bad:#?}");
    assert!(seen.contains("renewed at a reconnect"), "{seen:?}");
}

#[test]
fn unguarded_restarts_keep_all_invariants() {
    let seeds = simulation::seeds_with("mixed", &["ForgetUnguarded"]);
    let seeds = seeds.take(number("REDLOCK_SEEDS").unwrap_or(3) as usize);
    let bad: Vec<_> =
        seeds.filter_map(|seed| simulation::violation_of(seed, Protections::default())).collect();
    assert!(bad.is_empty(), "{bad:#?}");
}

#[test]
#[ignore = "second tier: needs much CPU time"]
fn calls_with_several_names_keep_all_invariants() {
    let seeds = simulation::seeds_with("mixed", &["Several"]);
    let mut seen = BTreeSet::new();
    for seed in seeds.take(number("REDLOCK_SEEDS").unwrap_or(20) as usize) {
        let run = simulation::run(seed, Protections::default());
        assert_eq!(run.outcome.complaint(), None);
        seen.extend(run.record.counts().filter(|(_, count)| *count > 0).map(|(situation, _)| situation));
    }
    assert!(seen.contains("names overlap after a wait"), "{seen:?}");
}

#[test]
fn retried_jobs_keep_all_invariants() {
    // Not every seed records a success, so begin with one that does.
    let seeds = [17].into_iter().chain(simulation::seeds_with("mixed", &["RetryFailed"]));
    assert_runs_pass_and_reach(seeds, "a success recorded");
}

#[test]
fn forced_revocations_keep_all_invariants() {
    // Not every seed completes a forced revocation, so begin with one that does.
    let seeds = [20].into_iter().chain(simulation::seeds_with("mixed", &["ForceRevoke", "MonotonicClocks"]));
    assert_runs_pass_and_reach(seeds, "a forced revocation completed");
}

#[test]
fn rushes_for_permits_keep_all_invariants() {
    assert_seeds_pass_and_reach(&["Rushes", "WaitQueue"], "permits asked for together");
}

#[test]
#[ignore = "second tier: needs much CPU time"]
fn checks_blame_only_wrong_clocks() {
    assert_seeds_pass_and_reach(&["Readiness", "Distances"], "a clock passes its check");

    // Not every seed checks the nodes while a clock is wrong, so begin with one that does.
    let seeds = simulation::seeds_with("mixed", &["Readiness", "WrongClock"]).skip(3);
    assert_runs_pass_and_reach(seeds, "a wrong clock is reported");
}

#[test]
fn floods_keep_all_invariants() {
    assert_seeds_pass_and_reach(&["Floods", "WaitQueue"], "a late caller passed");
}

#[test]
fn late_polls_keep_all_invariants() {
    // Few seeds have a late handoff, so begin with one that does.
    let seeds = [1993].into_iter().chain(simulation::seeds_with("mixed", &["LatePolls", "Tasks"]));
    assert_runs_pass_and_reach(seeds, "handed over to a caller that is a TTL late");
}

#[test]
fn loops_with_short_waits_keep_all_invariants() {
    // In the first seed, a gap of the full length would make calls fail.
    let seeds = [802].into_iter().chain(simulation::seeds_with("mixed", &["Loops"]));
    let seeds = seeds.take(number("REDLOCK_SEEDS").unwrap_or(1) as usize);
    let bad: Vec<_> =
        seeds.filter_map(|seed| simulation::violation_of(seed, Protections::default())).collect();
    assert!(bad.is_empty(), "{bad:#?}");
}

#[test]
fn work_tokens_keep_all_invariants() {
    let mut missing = BTreeSet::from(["a holder takes a work token", "a leader takes a work token"]);

    // This seed is quick, and has both situations. The others stand in if the workload changes.
    for seed in [167].into_iter().chain(simulation::seeds_with("mixed", &["WorkTokens", "Elect"]).take(30)) {
        let run = simulation::run(seed, Protections::default());
        assert_eq!(run.outcome.complaint(), None);

        missing.retain(|wanted| {
            !run.record.counts().any(|(situation, count)| situation == *wanted && count > 0)
        });
        if missing.is_empty() {
            return;
        }
    }
    panic!("no seed has {missing:?}");
}

#[test]
fn work_in_steps_keeps_all_invariants() {
    assert_seeds_pass_and_reach(&["Steps"], "a step of work");
}

#[test]
fn stated_steps_keep_all_invariants() {
    assert_seeds_pass_and_reach(&["StatedSteps"], "a step abandoned");
}

#[test]
fn long_steps_keep_all_invariants() {
    // Not every seed finishes a long step, so begin with one that does.
    let seeds = [78].into_iter().chain(simulation::seeds_with("mixed", &["LongSteps", "Partition"]));
    assert_runs_pass_and_reach(seeds, "a long step done");
}

#[test]
fn deploys_keep_all_invariants() {
    // Not every seed shuts down within a step, so begin with one that does.
    let seeds = [106].into_iter().chain(simulation::seeds_with("mixed", &["Transfers"]));
    assert_runs_pass_and_reach(seeds, "a step acquires in a shutdown");
}

#[test]
fn schedules_keep_all_invariants() {
    assert_seeds_pass_and_reach(&["Schedule"], "a scheduled job starts");
}

#[test]
fn clean_ups_keep_all_invariants() {
    // Few seeds have a clean-up that outlasts its time, so begin with one that does.
    let seeds = [496].into_iter().chain(simulation::seeds_with("mixed", &["CleanUps", "Partition"]));
    assert_runs_pass_and_reach(seeds, "a clean-up cancelled");
}

#[test]
fn work_that_is_cut_short_keeps_all_invariants() {
    // Few seeds cancel work that has a takeover delay, so begin with one that does.
    let seeds = [65].into_iter().chain(simulation::seeds_with("mixed", &["TakeoverDelay", "Elect"]));
    assert_runs_pass_and_reach(seeds, "work cut short with a takeover delay");
}

#[test]
fn standbys_keep_all_invariants() {
    // In the first seed, a failed leader would win again if its pause began before its keys expire.
    let seeds = [4891].into_iter().chain(simulation::seeds_with("mixed", &["Standbys", "TakeoverDelay"]));
    assert_runs_pass_and_reach(seeds, "a standby follows a failed leader");
}

fn assert_seeds_pass_and_reach(switches: &[&str], situation: &str) {
    assert_runs_pass_and_reach(simulation::seeds_with("mixed", switches), situation);
}

fn assert_runs_pass_and_reach(seeds: impl Iterator<Item = u64>, situation: &str) {
    let mut seen = BTreeSet::new();
    let mut bad = Vec::new();
    for seed in seeds.take(number("REDLOCK_SEEDS").unwrap_or(2) as usize) {
        let run = simulation::run(seed, Protections::default());
        seen.extend(run.record.counts().filter(|(_, count)| *count > 0).map(|(situation, _)| situation));
        bad.extend(run.outcome.complaint());
    }

    assert!(bad.is_empty(), "{bad:#?}");
    assert!(seen.contains(situation), "{seen:?}");
}

#[test]
#[ignore = "second tier: needs much CPU time"]
fn failing_work_keeps_all_invariants() {
    let seeds = simulation::seeds_with("mixed", &["FailingWork", "Elect"]);
    let (mut seen, mut bad) = (BTreeSet::new(), Vec::new());
    for seed in seeds.take(number("REDLOCK_SEEDS").unwrap_or(6) as usize) {
        let run = simulation::run(seed, Protections::default());
        seen.extend(run.record.counts().filter(|(_, count)| *count > 0).map(|(situation, _)| situation));
        bad.extend(run.outcome.complaint());
    }
    assert!(bad.is_empty(), "{bad:#?}");
    assert!(seen.contains("left to expire") && seen.contains("a leader fails"), "{seen:?}");
}

#[test]
#[ignore = "second tier: needs much CPU time"]
fn votes_and_releases_use_submit() {
    let record = simulation::run_many(0..2, Protections::default(), 1, &|_| {}).record;
    let count = |wanted| record.counts().find(|(situation, _)| *situation == wanted).unwrap().1;
    let (acquires, releases) = (count("an acquire by callback"), count("a release by callback"));
    assert!(acquires > 0 && releases > 0, "{record:?}");
    assert!((1..acquires + releases).contains(&count("a request handed back")), "{record:?}");
}

#[test]
fn one_seed() {
    let seed = number("REDLOCK_SEED").unwrap_or(0);
    let (run, journal) = simulation::replay(seed, Protections::default());
    print!("{journal}");
    if let Some(complaint) = run.outcome.complaint() {
        panic!("{complaint}");
    }
}

#[test]
fn seeds_repeat_exactly() {
    assert_repeatable([0]);
}

#[test]
#[ignore = "second tier: takes half a minute of CPU time"]
fn every_plan_repeats_exactly() {
    let firsts = plan_names().map(|plan| simulation::seeds_with(plan, &[]).next().unwrap());
    assert_repeatable(BTreeSet::from_iter(firsts.chain([1, 74])));
}

fn assert_repeatable(seeds: impl IntoIterator<Item = u64>) {
    let mut traces = BTreeSet::new();
    for seed in seeds {
        let run = |seed| simulation::run(seed, Protections::default());
        let first = run(seed);
        assert_eq!(first.outcome.complaint(), None);
        assert_eq!(first, run(seed), "{}", command(seed));
        assert!(traces.insert(first.outcome.trace), "seed {seed} repeats another seed");
    }
}

#[test]
#[ignore = "second tier: needs much CPU time"]
fn failure_report_names_replay_command_and_missing_coverage() {
    let protections = Protections::without("adopt_stragglers").unwrap();
    let (seed, what) = simulation::first_violation_in("mixed", &["Cancel"], protections, 20).unwrap();
    let (run, journal) = simulation::replay(seed, protections);
    assert!(journal.contains("switches: ") && journal.contains("call 0 returns Ok"), "{journal}");
    let complaint = run.outcome.complaint().unwrap();
    assert!(complaint.contains(&what) && complaint.contains(&format!("REDLOCK_SEED={seed} cargo test")));
    let complaint = simulation::run_many(0..1, Protections::default(), 1, &|_| {}).complaint().unwrap();
    assert!(complaint.contains("never came to: ") && complaint.contains("own clock"), "{complaint}");
}
