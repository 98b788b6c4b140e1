//! `redlock-chaos mutants`

use std::path::PathBuf;
use std::{env, fs};

use clap::Args;
use redlock::Protections;
use redlock_simulation::ON_REAL_SERVERS;
use redlock_testkit::marked::Marks;

use crate::command::Good;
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

pub(crate) fn run(options: &Options) -> Good {
    let chaos = if options.fast { None } else { Some(env::current_exe()?) };
    let mutants: Vec<Mutant> = Protections::NAMES
        .iter()
        .filter(|safeguard| !(options.fast && ON_REAL_SERVERS.contains(safeguard)))
        .filter_map(|safeguard| Mutant::try_out(safeguard, options.seeds, chaos.as_deref()))
        .inspect(|mutant| eprintln!("{mutant}"))
        .collect();
    let table = to_markdown(&mutants);
    print!("{table}");
    if let Some(document) = &options.write {
        let marks = Marks::new("mutants", "chaos mutants --write");
        fs::write(document, marks.replace(&fs::read_to_string(document)?, &table)?)?;
    }
    let survivors: Vec<_> = mutants.iter().filter(|mutant| !mutant.is_killed()).collect();
    survivors.iter().for_each(|mutant| println!("FAILED: no test fails without {}", mutant.safeguard));
    Ok(survivors.is_empty())
}
