//! Is a thread of our own for the I/O worth it? Bare fred on the caller's runtime against fred on its own thread.

use redlock::testing::servers::RedisFleet;

use super::figures::{Metric, counted, extent, table};
use super::place::{Caller, Io};
use super::section::Section;
use super::yardstick::{self, Entry};
use super::{Result, bare_fred, starvation};

/// How much to measure.
#[derive(Clone, Debug, clap::Args)]
pub struct Effort {
    #[command(flatten)]
    blocks: yardstick::Effort,
    #[command(flatten)]
    starvation: starvation::Effort,
}

/// Measures one task and 64 on five nodes, and how late renewals are while the caller's runtime is blocked.
pub fn run(effort: &Effort) -> Result<Section> {
    let fleet = RedisFleet::start(5)?;
    let urls = fleet.admin_urls();
    let all = yardstick::measure("I/O thread", entries(), &urls, &[1, 64], &effort.blocks)?;
    let columns = all.iter().flat_map(|measured| {
        [measured.medians(Metric::CycleMedian), measured.ratios("caller's / this", Metric::CycleMedian)]
            .map(|column| column.of(&counted(measured.tasks, "task")))
    });
    Ok(Section::new("A thread of its own for the I/O")
        .text(format!(
            "Bare fred runs the library's scripts. Its sockets are polled by the caller's runtime, or by a thread of their own. \
             \"With the round\" means that this thread also counts the votes. {}",
            extent(&all)
        ))
        .text(starvation::measure(&urls, effort.starvation)?)
        .table(table(columns)))
}

fn entries() -> Vec<Entry> {
    use Caller::{CurrentThread, MultiThread, PlainThreads};
    use Io::{Callers, OwnThread};
    use bare_fred::{scripts, scripts_spawned};

    let current = "caller's, current-thread";
    let multi = "caller's, multi-thread";
    vec![
        Entry::here(current, CurrentThread, Callers, scripts),
        Entry::here(multi, MultiThread, Callers, scripts),
        Entry::here("caller's, multi-thread, spawned round", MultiThread, Callers, scripts_spawned)
            .beside(multi),
        Entry::here("own, multi-thread", MultiThread, OwnThread, scripts).beside(multi),
        Entry::here("own with the round, multi-thread", MultiThread, OwnThread, scripts_spawned)
            .beside(multi),
        Entry::here("own, current-thread", CurrentThread, OwnThread, scripts).beside(current),
        Entry::here("own with the round, current-thread", CurrentThread, OwnThread, scripts_spawned)
            .beside(current),
        Entry::here("own, plain threads", PlainThreads, OwnThread, scripts).beside(current),
        Entry::here("own with the round, plain threads", PlainThreads, OwnThread, scripts_spawned)
            .beside(current),
    ]
}
