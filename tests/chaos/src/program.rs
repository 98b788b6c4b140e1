//! Runs copies of the user's program as the clients, and turns their reports into a history.

mod container;
mod copies;
mod excerpt;
pub(crate) mod excuses;
mod heartbeats;
pub mod holds;
pub(crate) mod keeper;
mod process;
mod protocol;
mod reporter;
mod reports;
mod server;
mod starvation;
mod tree;
mod usage;

pub(crate) use container::DockerRun;
pub(crate) use copies::Copies;
pub(crate) use excuses::time_to_stop;
pub(crate) use process::{Invocation, Launcher};
pub use reporter::Reporter;
pub(crate) use starvation::Sampler;
pub(crate) use usage::{Demand, Overdue, Recovery};

use std::sync::{Mutex, MutexGuard, PoisonError};

/// The environment variable with the address that a program reports to.
const REPORT_VARIABLE: &str = "CHAOS_REPORT";

/// The time on the clock of the history.
fn now() -> u64 {
    redlock::Instant::now().as_nanos()
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
