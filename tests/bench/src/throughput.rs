//! Free locks on five nodes, for one task and for many.

use redlock::testing::servers::RedisFleet;

use super::Result;
use super::contender::{OURS, OURS_MULTI, RSLOCK, RSLOCK_MULTI, entry};
use super::figures::{Measured, Metric, counted, extent, table};
use super::harness;
use super::section::Section;

/// How much to measure.
#[derive(Clone, Debug, clap::Args)]
pub struct Effort {
    #[command(flatten)]
    blocks: harness::Effort,
    /// Numbers of concurrent tasks
    #[arg(long, value_delimiter = ',', default_value = "1,4,16,64,256", value_parser = clap::value_parser!(u16).range(1..))]
    tasks: Vec<u16>,
}

pub fn run(effort: &Effort) -> Result<Section> {
    let fleet = RedisFleet::start(5)?;
    let urls = fleet.admin_urls();
    let entries = [OURS, OURS_MULTI, RSLOCK, RSLOCK_MULTI].map(entry).into();
    let all = harness::measure("throughput", entries, &urls, &effort.tasks, &effort.blocks)?;
    let mut section = Section::new("Free locks, five nodes").text(format!(
        "Each task acquires and releases locks that nobody else wants. Where the rate stops rising, client and servers \
         have used up the machine. {}",
        extent(&all)
    ));
    let failures = all.iter().flat_map(Measured::failures);
    section = failures.fold(section, Section::text);
    let columns = all.iter().flat_map(|measured| {
        let mut columns = vec![measured.medians(Metric::Rate).of(&counted(measured.tasks, "task"))];
        if measured.tasks == 64 {
            let more = [measured.ratios("redlock's / this", Metric::Rate), measured.medians(Metric::Cpu)];
            columns.extend(more.map(|column| column.of("64 tasks")));
        }
        columns
    });
    Ok(section.table(table(columns)))
}
