//! A burst of readers on one name.
//!
//! It runs in a new process. Otherwise the readers would reuse memory that earlier benchmarks have
//! freed, and seem to need none.

use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use futures::future::join_all;
use redlock::Locks;
use redlock::node::ReaderEntry;

use super::bystander::{Bystanders, NODE_TIMEOUT, QUIET_WAIT};
use crate::Result;
use crate::figures::part_of;
use crate::usage::{peak_resident, resident};

/// The time for which each reader holds the lock.
const READ_TIME: Duration = Duration::from_millis(200);

/// The arguments of the readers' process.
#[derive(Clone, Debug, clap::Args)]
pub struct Options {
    /// The number of readers
    pub readers: u32,
    /// The servers
    pub urls: Vec<String>,
}

/// Runs the burst in a new process, and returns its description of the result.
pub(super) fn describe(readers: u32, urls: &[String]) -> Result<String> {
    let mut command = Command::new(std::env::current_exe()?);
    command.args(["overload-readers", &readers.to_string()]).args(urls).stderr(Stdio::inherit());

    // The readers' wait limit ends the process.
    let output = command.output()?;
    if !output.status.success() {
        return Err(format!("the readers' process has failed ({})", output.status).into());
    }
    Ok(String::from_utf8(output.stdout)?.trim_end().to_owned())
}

/// Lets all readers ask at once, and prints the result.
pub fn run(options: &Options) -> Result<()> {
    let readers = options.readers;
    let runtime = super::start_runtime()?;
    let locks = runtime.block_on(Locks::builder().nodes(&options.urls).node_timeout(NODE_TIMEOUT).build())?;
    let possible = READ_TIME * readers.div_ceil(ReaderEntry::MAX_PER_NAME as u32);
    let lock = locks.lock("burst").shared().wait_at_most(possible * 3 + QUIET_WAIT);
    let bystanders = Bystanders::start(&runtime, &locks, &options.urls)?;

    let memory = resident()?;
    let started = Instant::now();
    let read = |_| runtime.spawn(lock.run(|_| tokio::time::sleep(READ_TIME)));
    let results = runtime.block_on(join_all((0..readers).map(read)));
    let took = started.elapsed();
    let grown = peak_resident()?.saturating_sub(memory);

    let served = results.iter().filter(|result| matches!(result, Ok(Ok(())))).count();
    let [same, other] = bystanders.stop(&runtime)?;
    let leaders = match same.lost + other.lost {
        0 => "no leader lost its lock",
        1 => "one leader lost its lock",
        _ => "both leaders lost their locks",
    };
    println!(
        "**{readers} readers** asked for one name at once, to hold it for {READ_TIME:?} each. {served} were served in {took:.1?}, {:.2} \
         times the possible {possible:?}. They ran in a new process, whose memory grew by {:.1} KB per reader at its peak. \
         Meanwhile, {leaders}, and {} quiet calls failed.",
        took.as_secs_f64() / possible.as_secs_f64(),
        grown as f64 / 1e3 / f64::from(readers),
        part_of(same.failed + other.failed, same.calls + other.calls),
    );
    Ok(())
}
