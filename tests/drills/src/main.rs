//! Runs a candidate and a baseline through the same everyday events, and judges their figures.
//!
//! `run.sh` builds the clients and starts this program. `tests/drills/README.md` describes the
//! drills.

mod cell;
mod drill;
mod exceptions;
mod figures;
mod history;
mod network;
mod process;
mod promises;
mod schedule;
mod site;
mod starvation;
mod table;
mod testbed;
mod verdict;

use std::fs;
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Instant;

use anyhow::{Context as _, Result};
use clap::Parser;

use cell::Cell;
use drill::Drill;
use process::Build;

#[derive(Parser)]
struct Options {
    /// The client to judge, as NAME=PROGRAM.
    #[arg(long)]
    candidate: Option<Build>,
    /// The client to compare with, as NAME=PROGRAM.
    #[arg(long)]
    baseline: Option<Build>,
    /// The number of cells that run side by side.
    #[arg(long, default_value = "5")]
    jobs: NonZeroUsize,
    /// The folder for the logs of the clients.
    #[arg(long, default_value = "target/drills/logs")]
    logs: PathBuf,
    /// Selects the cells on a real network. They must run inside `sandbox.sh`.
    #[arg(long)]
    network: bool,
    /// Lists the cells, and runs nothing.
    #[arg(long)]
    list: bool,
    /// Layouts, events or cells.
    filters: Vec<String>,
}

fn main() -> ExitCode {
    run(Options::parse()).unwrap_or_else(|error| {
        eprintln!("error: {error:#}");
        ExitCode::from(2)
    })
}

fn run(options: Options) -> Result<ExitCode> {
    let all = if options.network { Cell::on_network() } else { Cell::on_loopback() };
    let cells = Cell::select(all, &options.filters)?;
    if options.list {
        cells.iter().for_each(|cell| println!("{cell}"));
        return Ok(ExitCode::SUCCESS);
    }

    let candidate = options.candidate.context("--candidate is missing")?;
    let drill = Drill { candidate, baseline: options.baseline, logs: options.logs };
    fs::create_dir_all(&drill.logs).with_context(|| format!("cannot create {}", drill.logs.display()))?;

    let start = Instant::now();
    let outcomes = schedule::run(&drill, &cells, options.jobs.get());
    table::print(&drill, &outcomes);

    let passed = outcomes.iter().filter(|outcome| outcome.has_passed()).count();
    let seconds = start.elapsed().as_secs();
    println!(
        "{passed} of {} cells passed in {seconds} s. The logs are in {}.",
        cells.len(),
        drill.logs.display()
    );
    Ok(if passed == cells.len() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
