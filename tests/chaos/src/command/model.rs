//! `redlock-chaos model`

use clap::Args;
use redlock::Protections;
use redlock_simulation::model::{self, BOUNDS, Bound};

use crate::command::Good;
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

pub(crate) fn run(options: &Options) -> Good {
    let on = options.without.as_deref().and_then(Protections::without).unwrap_or_default();
    let mut is_good = true;
    for bound in chosen(options)? {
        let report = model::check(bound, on);
        println!("{report}");
        is_good &= report.is_good();
    }
    Ok(is_good)
}

fn chosen(options: &Options) -> Result<Vec<Bound>, String> {
    if options.bounds.is_empty() {
        return Ok(BOUNDS.iter().copied().filter(|bound| options.all || bound.small).collect());
    }
    let find = |name: &String| {
        BOUNDS.iter().copied().find(|bound| bound.name == *name).ok_or_else(|| {
            let names: Vec<&str> = BOUNDS.iter().map(|bound| bound.name).collect();
            format!("there is no bound `{name}`; expected one of {}", names.join(", "))
        })
    };
    options.bounds.iter().map(find).collect()
}
