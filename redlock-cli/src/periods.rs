//! Parses and shows the periods of `redlock run --once-per`.

use std::time::Duration;

use redlock::{Period, PeriodError, Ttl};
use serde_json::{Value, json};

use crate::duration::{self, millis, readable};
use crate::exit::CliError;
use crate::lock_json::holder;
use crate::table::align;

pub(crate) fn parse(text: &str) -> Result<Duration, String> {
    Ttl::new(duration::parse(text)?).map(Ttl::get).map_err(|_| "expected 10ms to 365d".to_owned())
}

/// A blank line and a table, or nothing if no period is running.
pub(crate) fn table(periods: &[Period]) -> String {
    if periods.is_empty() {
        return String::new();
    }

    let mut rows = vec![["JOB", "STARTED", "DUE IN", "STARTED BY"].map(str::to_owned).to_vec()];
    for period in periods {
        rows.push(vec![
            period.name.to_string(),
            format!("{} ago", readable(period.elapsed)),
            readable(period.remaining),
            period.started_by.as_ref().map_or_else(|| "-".to_owned(), ToString::to_string),
        ]);
    }
    format!("\n{}", align(&rows))
}

pub(crate) fn json(periods: &[Period]) -> Value {
    periods.iter().map(period_json).collect()
}

fn period_json(period: &Period) -> Value {
    let name = period.name.as_bytes();
    json!({
        "name": str::from_utf8(name).map_or_else(|_| period.name.to_string(), str::to_owned),
        "name_hex": hex::encode(name),
        "started_by": period.started_by.as_ref().map(holder),
        "length_ms": millis(period.length),
        "elapsed_ms": millis(period.elapsed),
        "remaining_ms": millis(period.remaining),
    })
}

pub(crate) fn error(error: PeriodError) -> CliError {
    match &error {
        PeriodError::Unavailable { nodes } => CliError::of_nodes(nodes, error.to_string()),
        _ => CliError::Usage(error.to_string()),
    }
}

/// The error of a command that has admitted all nodes, but could not copy the records to them.
pub(crate) fn not_copied(error: &PeriodError) -> CliError {
    CliError::Unavailable(format!(
        "every node can grant, but one may lack a record of --once-per, so do not restart another: {error}"
    ))
}
