//! Runs many seeds in parallel, and sums up their results.

use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::thread;

use redlock::Protections;
use redlock::testing::virtual_env::VirtualEnv;

use super::outcome::{Outcome, Run};
use super::plans::{self, Dice};
use super::run::run;
use super::situations::Record;

/// The results of a set of runs.
#[derive(Debug, Default, Clone)]
pub struct Summary {
    pub runs: u64,
    pub acquired: u64,
    /// The runs with a violation, ordered by seed.
    pub bad: Vec<Outcome>,
    /// The situations that the runs have reached.
    pub record: Record,
}

impl Summary {
    /// Describes the failure of this set of runs. `None` if there was no violation, and every
    /// situation was reached.
    pub fn complaint(&self) -> Option<String> {
        if let Some(first) = self.bad.first() {
            let more = self.bad.len() - 1;
            return Some(format!("{} ({more} more seeds are bad)", first.complaint()?));
        }
        let missing = self.record.counts().filter(|(_, count)| *count == 0);
        let missing: Vec<_> = missing.map(|(situation, _)| situation).collect();
        (!missing.is_empty()).then(|| {
            format!("{} runs never came to: {}; what needs it was not tested", self.runs, missing.join(", "))
        })
    }

    fn add(&mut self, run: Run) {
        self.runs += 1;
        self.acquired += run.outcome.acquired;
        self.record.add(&run.record);
        if !run.outcome.violations.is_empty() {
            self.bad.push(run.outcome);
        }
    }
}

/// The remaining seeds are skipped after this many failures.
const MOST_BAD: usize = 20;

/// Runs these seeds on `threads` threads, and stops early if many fail. Calls `progress` with the
/// count after each run.
pub fn run_many(
    seeds: Range<u64>,
    protections: Protections,
    threads: usize,
    progress: &(dyn Fn(u64) + Sync),
) -> Summary {
    run_seeds(seeds, &|seed| seed, protections, threads, progress)
}

/// The same for a number of seeds of the named plan.
///
/// # Panics
/// If there is no such plan.
pub fn run_many_in(
    plan: &str,
    numbers: Range<u64>,
    protections: Protections,
    threads: usize,
    progress: &(dyn Fn(u64) + Sync),
) -> Summary {
    run_seeds(numbers, &plans::seeds_of(plan), protections, threads, progress)
}

fn run_seeds(
    seeds: Range<u64>,
    seed_of: &(dyn Fn(u64) -> u64 + Sync),
    protections: Protections,
    threads: usize,
    progress: &(dyn Fn(u64) + Sync),
) -> Summary {
    let next = AtomicU64::new(seeds.start);
    let all = Mutex::new(Summary::default());
    let sum = || all.lock().unwrap_or_else(PoisonError::into_inner);
    thread::scope(|scope| {
        for _ in 0..threads.max(1) {
            scope.spawn(|| {
                while sum().bad.len() < MOST_BAD {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if seed >= seeds.end {
                        return;
                    }
                    let run = run(seed_of(seed), protections);
                    let runs = {
                        let mut sum = sum();
                        sum.add(run);
                        sum.runs
                    };
                    progress(runs);
                }
            });
        }
    });
    let mut summary = sum().clone();
    summary.bad.sort_by_key(|outcome| outcome.seed);
    summary
}

/// The first seed below `limit` with a violation, and its description.
pub fn first_violation(protections: Protections, limit: u64) -> Option<(u64, String)> {
    (0..limit).find_map(|seed| violation_of(seed, protections))
}

/// The same among the first `limit` seeds of one plan whose settings have all of these switches on:
/// the names of operations, features and faults, as a journal shows them.
///
/// # Panics
/// If there is no such plan.
pub fn first_violation_in(
    plan: &str,
    switches: &[&str],
    protections: Protections,
    limit: u64,
) -> Option<(u64, String)> {
    seeds_with(plan, switches).take(limit as usize).find_map(|seed| violation_of(seed, protections))
}

/// The seeds that [`first_violation_in`] tries.
///
/// # Panics
/// If there is no such plan.
pub fn seeds_with(plan: &str, switches: &[&str]) -> impl Iterator<Item = u64> {
    /// Ends the search for switches that no seed has.
    const MAX_SEEDS: u64 = 100_000;
    let has_switches = move |&seed: &u64| {
        let on = plans::setting_of(seed, &Dice(&VirtualEnv::new(seed))).switches();
        switches.iter().all(|switch| on.iter().any(|known| known == switch))
    };
    (0..MAX_SEEDS).map(plans::seeds_of(plan)).filter(has_switches)
}

/// The names of all plans.
pub fn plan_names() -> impl Iterator<Item = &'static str> {
    plans::all().map(|plan| plan.name)
}

/// Runs one seed, and returns it with its first violation.
pub fn violation_of(seed: u64, protections: Protections) -> Option<(u64, String)> {
    Some((seed, run(seed, protections).outcome.violations.first()?.to_string()))
}
