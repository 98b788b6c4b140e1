//! Findings and diagnoses are true. Each is tested with its fault, and with the harmless situation
//! that looks most like it.

mod clocks;
mod connections;
mod disks;
mod logins;
mod members;
mod memory;

use crate::support::{Finished, configured, finish};

/// Runs the command without the restart guard, so that new servers grant locks at once.
fn run(url: &str, settings: &str, arguments: &[&str]) -> Finished {
    finish(configured(&[url.to_owned()], &format!("restartGuard = false\n{settings}"), arguments))
}

/// Checks that a job runs, and that `wait` and `doctor` agree. Returns the report.
#[track_caller]
fn assert_locks_work(url: &str, settings: &str) -> Finished {
    run(url, settings, &["run", "job", "true"]).exits(0);
    run(url, settings, &["wait", "--timeout", "0"]).exits(0);
    run(url, settings, &["doctor", "--fail-on", "error"]).exits(0).prints("Locks work")
}

/// Checks that `wait` and `doctor` fail, and name this cause.
#[track_caller]
fn assert_outage_is_reported(url: &str, settings: &str, cause: &str) {
    run(url, settings, &["wait", "--timeout", "0"]).exits(69).reports(cause);
    run(url, settings, &["doctor", "--fail-on", "error"]).exits(1).prints("No lock can be").prints(cause);
}
