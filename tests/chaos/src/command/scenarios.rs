//! `redlock-chaos scenarios`

use std::env;

use clap::Args;
use redlock::Protections;

use crate::command::TestResult;
use crate::fleet::FleetError;
use crate::scenarios::{self, Finding, Outcome, Scenario, SceneError};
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

pub(crate) fn run(options: &Options) -> TestResult {
    let chosen = chosen(&options.names)?;
    if options.list {
        for scenario in chosen {
            let description = format!("{} ({})", scenario.about, scenario.source);
            println!("{:<28} {}", scenario.name, wrap(&description, 29));
        }

        return Ok(true);
    }

    let protections = options.without.as_deref().and_then(Protections::without).unwrap_or_default();
    let program = env::current_exe()?;

    let mut is_good = true;
    for scenario in chosen {
        match scenario.play(&options.fleet, &program, protections) {
            Ok(outcome) => {
                print_outcome(scenario, &outcome);
                is_good &= outcome.finding.is_good();
            }
            Err(error) if is_unsupported(&error) => println!("skipped         {}: {error}", scenario.name),
            Err(error) => return Err(format!("{}: {error}", scenario.name).into()),
        }
    }
    Ok(is_good)
}

fn print_outcome(scenario: &Scenario, outcome: &Outcome) {
    let seconds = outcome.took.as_secs_f64();
    match &outcome.finding {
        Finding::Good => println!("passed {seconds:5.1} s  {}", scenario.name),
        Finding::Bad(description) => println!("FAILED {seconds:5.1} s  {}: {description}", scenario.name),
    }
}

/// Whether the scenario needs something that this fleet or this build lacks. A missing Docker client
/// is an error, because the user has asked for that fleet.
fn is_unsupported(error: &SceneError) -> bool {
    matches!(
        error.downcast_ref(),
        Some(FleetError::Unsupported { .. } | FleetError::NotBuilt { feature: "etcd", .. })
    )
}

fn chosen(names: &[String]) -> Result<Vec<&'static Scenario>, String> {
    if names.is_empty() {
        return Ok(scenarios::all().collect());
    }

    names.iter().map(|name| find_scenario(name)).collect()
}

fn find_scenario(name: &str) -> Result<&'static Scenario, String> {
    scenarios::all().find(|scenario| scenario.name == name).ok_or_else(|| {
        format!("there is no scenario `{name}`; `redlock-chaos scenarios --list` names them all")
    })
}
