//! `redlock-chaos soak`

use std::time::Duration;

use clap::Args;

use crate::command::Good;
use crate::soak;
use crate::value::duration;

#[derive(Args)]
pub(crate) struct Options {
    /// The duration of the test
    #[arg(long = "for", default_value = "10m", value_name = "DURATION", value_parser = duration)]
    length: Duration,
}

pub(crate) fn run(options: &Options) -> Good {
    let report = soak::run(options.length, &mut |line| eprintln!("{line}"))?;
    println!("{report}");
    println!(
        "{}",
        if report.is_flat() { "PASSED: nothing grew, and nothing was left" } else { "FAILED: see above" }
    );
    Ok(report.is_flat())
}
