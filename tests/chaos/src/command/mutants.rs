//! `redlock-chaos mutants`

use std::path::PathBuf;
use std::{env, fs};

use clap::Args;
use redlock::Protections;
use redlock_simulation::simulation::known_seed;
use redlock_testkit::marked::Marks;

use crate::command::TestResult;
use crate::mutants::{Mutant, to_markdown};
use crate::value::Lenient;

#[derive(Args)]
pub(crate) struct Options {
    /// Skip the scenarios on real servers
    #[arg(long)]
    fast: bool,
    /// How many seeds a mutant must survive in the simulation
    #[arg(long, default_value_t = 10_000, value_parser = Lenient(str::parse::<u64>))]
    seeds: u64,
    /// Write the table into this file, between its markers
    #[arg(long, value_name = "FILE")]
    write: Option<PathBuf>,
}

pub(crate) fn run(options: &Options) -> TestResult {
    let program = if options.fast { None } else { Some(env::current_exe()?) };

    let mut mutants = Vec::new();
    for safeguard in Protections::NAMES.iter() {
        if options.fast && known_seed(safeguard).is_none() {
            continue;
        }
        if let Some(mutant) = Mutant::try_out(safeguard, options.seeds, program.as_deref()) {
            eprintln!("{mutant}");
            mutants.push(mutant);
        }
    }

    let table = to_markdown(&mutants);
    print!("{table}");
    if let Some(document) = &options.write {
        let marks = Marks::new("mutants", "chaos mutants --write");
        let updated = marks.replace(&fs::read_to_string(document)?, &table)?;
        fs::write(document, updated)?;
    }

    let survivors: Vec<_> = mutants.iter().filter(|mutant| !mutant.is_killed()).collect();
    for mutant in &survivors {
        println!("FAILED: no test fails without {}", mutant.safeguard);
    }

    Ok(survivors.is_empty())
}
