//! `redlock-chaos model`

use clap::Args;
use redlock::Protections;
use redlock_simulation::model::{self, BOUNDS, Bound};

use crate::command::TestResult;
use crate::value::{Lenient, one_of};

#[derive(Args)]
pub(crate) struct Options {
    /// The bounds to check [default: the small ones]
    #[arg(value_parser = Lenient(str::parse::<String>))]
    bounds: Vec<String>,
    /// Check all bounds
    #[arg(long, conflicts_with = "bounds")]
    all: bool,
    /// Disable this safeguard
    #[arg(long, value_name = "SWITCH", value_parser = one_of(Protections::NAMES))]
    without: Option<String>,
}

pub(crate) fn run(options: &Options) -> TestResult {
    let protections = options.without.as_deref().and_then(Protections::without).unwrap_or_default();

    let mut is_good = true;
    for bound in chosen_bounds(options)? {
        let report = model::check(bound, protections);
        println!("{report}");
        is_good &= report.is_good();
    }
    Ok(is_good)
}

fn chosen_bounds(options: &Options) -> Result<Vec<Bound>, String> {
    if options.bounds.is_empty() {
        return Ok(BOUNDS.iter().copied().filter(|bound| options.all || bound.small).collect());
    }

    options.bounds.iter().map(|name| find_bound(name)).collect()
}

fn find_bound(name: &str) -> Result<Bound, String> {
    if let Some(bound) = BOUNDS.iter().find(|bound| bound.name == name) {
        return Ok(*bound);
    }

    let names: Vec<&str> = BOUNDS.iter().map(|bound| bound.name).collect();
    Err(format!("there is no bound `{name}`; expected one of {}", names.join(", ")))
}
