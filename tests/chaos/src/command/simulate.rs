//! `redlock-chaos simulate`

use std::thread;

use clap::Args;
use indicatif::{ProgressBar, ProgressStyle};
use redlock::Protections;
use redlock_simulation::simulation;

use crate::command::TestResult;
use crate::value::{Lenient, one_of};

#[derive(Args)]
pub(crate) struct Options {
    /// The number of seeds
    #[arg(long, default_value_t = 20_000, value_parser = Lenient(str::parse::<u64>))]
    seeds: u64,
    /// The first seed
    #[arg(long, default_value_t = 0, value_parser = Lenient(str::parse::<u64>))]
    from: u64,
    /// Run only this plan
    #[arg(long, value_parser = one_of(simulation::plan_names()))]
    plan: Option<String>,
    /// Disable this safeguard
    #[arg(long, value_name = "SWITCH", value_parser = one_of(Protections::NAMES))]
    without: Option<String>,
}

pub(crate) fn run(options: &Options) -> TestResult {
    let protections = options.without.as_deref().and_then(Protections::without).unwrap_or_default();
    let threads = thread::available_parallelism().map_or(1, usize::from);
    let bar = ProgressBar::new(options.seeds)
        .with_style(ProgressStyle::with_template("{elapsed:>4} [{bar:40}] {pos}/{len} seeds, {per_sec}")?);

    let seeds = options.from..options.from.saturating_add(options.seeds);
    let summary = match &options.plan {
        None => simulation::run_many(seeds, protections, threads, &|runs| bar.set_position(runs)),
        Some(plan) => {
            simulation::run_many_in(plan, seeds, protections, threads, &|runs| bar.set_position(runs))
        }
    };
    bar.finish_and_clear();

    println!("{} runs, {} locks acquired, {:.1?}", summary.runs, summary.acquired, bar.elapsed());
    for (situation, count) in summary.record.counts() {
        println!("{count:>12}  {situation}");
    }

    // A single plan does not reach all situations.
    let complaint = match &options.plan {
        None => summary.complaint(),
        Some(_) => summary.bad.first().and_then(simulation::Outcome::complaint),
    };
    if let Some(complaint) = complaint {
        println!("FAILED: {complaint}");
        return Ok(false);
    }

    if options.plan.is_some() {
        println!("PASSED: no violation");
    } else {
        println!("PASSED: no violation, and every situation came up");
    }
    Ok(true)
}
