//! Runs many seeds. They pass with all safeguards, and fail without one.
//!
//! `cargo chaos simulate --seeds 20000` runs more of them,
//! `REDLOCK_SEED=n cargo test -p redlock-simulation --test simulation one_seed -- --nocapture` one
//! alone.

mod mutants;

use std::collections::{BTreeMap, BTreeSet};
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

/// The switches that some seeds of a plan must have, seeds that come before them, the number of all
/// these seeds, and the situations that they must reach together.
///
/// A seed comes first if few others reach the situation.
type Sample = (&'static [&'static str], &'static [u64], u64, &'static [&'static str]);

/// A sample takes so many further seeds at most to reach its situations.
const SPARE_SEEDS: usize = 30;

const FEATURES: &[Sample] = &[
    (&["Burst"], &[], 2, &[]),
    (&["StepTogether"], &[], 3, &[]),
    (&["Reconnects"], &[], 5, &["renewed at a reconnect"]),
    (&["ForgetUnguarded"], &[], 3, &[]),
    (&["RetryFailed"], &[17], 2, &["a success recorded"]),
    (&["ForceRevoke", "MonotonicClocks"], &[20], 2, &["a forced revocation completed"]),
    (&["Rushes", "WaitQueue"], &[], 2, &["permits asked for together"]),
    (&["Floods", "WaitQueue"], &[], 2, &["a late caller passed"]),
    (&["LatePolls", "Tasks"], &[1993], 2, &["handed over to a caller that is a TTL late"]),
    // In the first seed, a gap of the full length would make calls fail.
    (&["Loops"], &[802], 1, &[]),
    (&["WorkTokens", "Elect"], &[20], 1, &["a holder takes a work token", "a leader takes a work token"]),
    (&["Deductions"], &[], 2, &["a validity shortened"]),
    (&["Steps"], &[], 2, &["a step of work"]),
    (&["StatedSteps"], &[], 2, &["a step abandoned"]),
    (&["LongSteps", "Partition"], &[78], 2, &["a long step done"]),
    (
        &["Transfers"],
        &[106, 105],
        2,
        &["a step acquires in a shutdown", "an inner step cancelled at the outer margin"],
    ),
    (&["Schedule"], &[], 2, &["a scheduled job starts"]),
    (&["CleanUps", "Partition"], &[496], 2, &["a clean-up cancelled"]),
    (&["TakeoverDelay", "Elect"], &[65], 2, &["work cut short with a takeover delay"]),
    // In the first seed, a failed leader would win again if its pause began before its keys expire.
    (&["Standbys", "TakeoverDelay"], &[4891], 2, &["a standby follows a failed leader"]),
];

/// Requires that each sample keeps all invariants, and reaches its situations. Many samples have
/// seeds in common, which run only once.
fn assert_pass(plan: &str, samples: &[Sample]) {
    let mut runs = BTreeMap::new();
    for &(switches, first, count, situations) in samples {
        let seeds = first.iter().copied().chain(simulation::seeds_with(plan, switches));
        let mut missing = situations.to_vec();
        let count = number("REDLOCK_SEEDS").unwrap_or(count) as usize;

        for (index, seed) in seeds.take(count + SPARE_SEEDS).enumerate() {
            if index >= count && missing.is_empty() {
                break;
            }

            let run = runs.entry(seed).or_insert_with(|| simulation::run(seed, Protections::default()));
            if let Some(complaint) = run.outcome.complaint() {
                panic!("{complaint}");
            }
            missing.retain(|&wanted| {
                run.record.counts().all(|(situation, count)| situation != wanted || count == 0)
            });
        }
        assert!(missing.is_empty(), "no seed with {switches:?} has reached {missing:?}");
    }
}

#[test]
fn features_keep_all_invariants() {
    assert_pass("mixed", FEATURES);
}

#[test]
fn waiters_after_faults_keep_all_invariants() {
    assert_pass("waiters", &[(&[], &[], 4, &[])]);
}

#[test]
fn periodic_jobs_keep_all_invariants() {
    assert_pass("jobs", &[(&[], &[], 2, &[])]);
}

#[test]
#[ignore = "second tier: needs much CPU time"]
fn costly_features_keep_all_invariants() {
    let samples: [Sample; 4] = [
        (&["Several"], &[], 20, &["names overlap after a wait"]),
        (&["FailingWork", "Elect"], &[], 6, &["left to expire", "a leader fails"]),
        (&["Readiness", "Distances"], &[], 2, &["a clock passes its check"]),
        (&["Readiness", "WrongClock"], &[], 5, &["a wrong clock is reported"]),
    ];
    assert_pass("mixed", &samples);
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
