//! `redlock-chaos scenarios`

use std::env;

use clap::Args;
use redlock::Protections;

use crate::command::Good;
use crate::fleet::FleetError;
use crate::scenarios::{self, Finding, Scenario};
use crate::text::wrap;
use crate::value::{Lenient, one_of};

#[derive(Args)]
pub(crate) struct Options {
    /// The scenarios to run [default: all]
    #[arg(value_parser = Lenient(str::parse::<String>))]
    names: Vec<String>,
    /// List the scenarios
    #[arg(long)]
    list: bool,
    /// The kind of nodes
    #[arg(long, default_value = "process", value_parser = one_of(scenarios::KINDS))]
    fleet: String,
    /// Disable this safeguard
    #[arg(long, value_name = "SWITCH", value_parser = one_of(Protections::NAMES))]
    without: Option<String>,
}

pub(crate) fn run(options: &Options) -> Good {
    let chosen = chosen(&options.names)?;
    if options.list {
        for scenario in chosen {
            println!(
                "{:<28} {}",
                scenario.name,
                wrap(&format!("{} ({})", scenario.about, scenario.source), 29)
            );
        }
        return Ok(true);
    }
    let without = options.without.as_deref().and_then(Protections::without);
    let program = env::current_exe()?;
    let mut is_good = true;
    for scenario in chosen {
        match scenario.play(&options.fleet, &program, without.unwrap_or_default()) {
            Ok(outcome) => {
                let seconds = outcome.took.as_secs_f64();
                match outcome.finding {
                    Finding::Good => println!("passed {seconds:5.1} s  {}", scenario.name),
                    Finding::Bad(what) => {
                        is_good = false;
                        println!("FAILED {seconds:5.1} s  {}: {what}", scenario.name);
                    }
                }
            }
            Err(error) => match error.downcast_ref::<FleetError>() {
                Some(FleetError::Unsupported { .. } | FleetError::NotBuilt { .. }) => {
                    println!("skipped         {}: {error}", scenario.name);
                }
                _ => return Err(format!("{}: {error}", scenario.name).into()),
            },
        }
    }
    Ok(is_good)
}

fn chosen(names: &[String]) -> Result<Vec<&'static Scenario>, String> {
    if names.is_empty() {
        return Ok(scenarios::all().collect());
    }
    let find = |name: &String| {
        scenarios::all().find(|scenario| scenario.name == name).ok_or_else(|| {
            format!("there is no scenario `{name}`; `redlock-chaos scenarios --list` names them all")
        })
    };
    names.iter().map(find).collect()
}
