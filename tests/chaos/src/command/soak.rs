//! `redlock-chaos soak`

use std::time::Duration;

use clap::Args;

use crate::command::TestResult;
use crate::soak;
use crate::value::duration;

#[derive(Args)]
pub(crate) struct Options {
    /// The duration of the test
    #[arg(long = "for", default_value = "10m", value_name = "DURATION", value_parser = duration)]
    length: Duration,
}

pub(crate) fn run(options: &Options) -> TestResult {
    let report = soak::run(options.length, &mut |line| eprintln!("{line}"))?;
    println!("{report}");

    if !report.is_flat() {
        println!("FAILED: see above");
        return Ok(false);
    }

    println!("PASSED: nothing grew, and nothing was left");
    Ok(true)
}
