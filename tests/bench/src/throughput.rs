//! Many tasks, each on names of its own, on five nodes.

use redlock::testing::servers::RedisFleet;

use super::Result;
use super::contender::{FRED, OURS, OURS_MULTI, RSLOCK, RSLOCK_MULTI, entry};
use super::figures::{Measured, Metric, counted, extent, lines, table};
use super::peers::Peers;
use super::plot::{Axis, Plot};
use super::section::Section;
use super::yardstick::{self, Entry};

/// How much to measure.
#[derive(Clone, Debug, clap::Args)]
pub struct Effort {
    #[command(flatten)]
    blocks: yardstick::Effort,
    /// Numbers of concurrent tasks
    #[arg(long, value_delimiter = ',', default_value = "4,16,64,256", value_parser = clap::value_parser!(u16).range(1..))]
    tasks: Vec<u16>,
}

pub fn run(effort: &Effort, peers: &Peers) -> Result<Section> {
    let fleet = RedisFleet::start(5)?;
    let urls = fleet.admin_urls();
    let all = yardstick::measure("throughput", entries(peers), &urls, &effort.tasks, &effort.blocks)?;
    let points: Vec<_> = all.iter().map(|measured| (measured.tasks as f64, measured)).collect();
    let plot = |file, title: &str, up, metric| Plot {
        file,
        title: title.to_owned(),
        across: Axis::logarithmic("concurrent tasks"),
        up,
        lines: lines(&points, metric),
    };
    let mut section = Section::new("Many tasks, each its own lock, five nodes").text(format!(
        "Each task acquires and releases locks that nobody else wants. Where a line is flat, client and servers \
         have used up the machine. {}",
        extent(&all)
    ));
    let failures = all.iter().flat_map(Measured::failures).chain(peers.missing());
    section = failures.fold(section, Section::text);
    section = section
        .plot(plot(
            "throughput",
            "Locks taken and given back, five nodes",
            Axis::logarithmic("cycles a second"),
            Metric::Rate,
        ))
        .plot(plot(
            "throughput-cpu",
            "What a cycle costs the client, five nodes",
            Axis::logarithmic("client CPU, us a cycle"),
            Metric::Cpu,
        ));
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

fn entries(peers: &Peers) -> Vec<Entry> {
    let mut entries = vec![entry(OURS), entry(OURS_MULTI), entry(FRED), entry(RSLOCK), entry(RSLOCK_MULTI)];
    entries.extend(peers.entry());
    entries
}
