//! What one more node costs.

use redlock::testing::servers::RedisFleet;

use super::Result;
use super::contender::{FRED, OURS, RSLOCK, entry};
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
    /// Numbers of nodes; `latency` and `throughput` have five
    #[arg(long, value_delimiter = ',', default_value = "1,3,9", value_parser = clap::value_parser!(u8).range(1..))]
    nodes: Vec<u8>,
    /// Numbers of concurrent tasks
    #[arg(long, value_delimiter = ',', default_value = "1,64", value_parser = clap::value_parser!(u16).range(1..))]
    tasks: Vec<u16>,
}

/// Measures on fleets of every size asked for.
pub fn run(effort: &Effort, peers: &Peers) -> Result<Section> {
    let mut all = Vec::new();
    for &nodes in &effort.nodes {
        let fleet = RedisFleet::start(nodes.into())?;
        let what = format!("{nodes} node(s)");
        let measured =
            yardstick::measure(&what, entries(peers), &fleet.admin_urls(), &effort.tasks, &effort.blocks)?;
        all.extend(measured.into_iter().map(|measured| (nodes, measured)));
    }
    let mut section = Section::new("What a node costs").text(format!(
        "Every node is asked and replies, and all servers share the machine. {}",
        extent(all.iter().map(|(_, measured)| measured))
    ));
    let failures = all.iter().flat_map(|(_, measured)| measured.failures()).chain(peers.missing());
    section = failures.fold(section, Section::text);
    let with = |tasks: usize| {
        let of_tasks = all.iter().filter(move |(_, measured)| measured.tasks == tasks);
        of_tasks.map(|(nodes, measured)| (f64::from(*nodes), measured)).collect::<Vec<(f64, &Measured)>>()
    };
    let plot =
        |file, title: String, up, lines| Plot { file, title, across: Axis::linear("nodes"), up, lines };
    if let (Some(&few), Some(&many)) = (effort.tasks.first(), effort.tasks.last()) {
        let latency = lines(&with(few.into()), Metric::CycleMedian);
        let cpu = lines(&with(many.into()), Metric::Cpu);
        section = section
            .plot(plot(
                "nodes",
                format!("Acquire + release, {}", counted(few.into(), "task")),
                Axis::linear("median, us"),
                latency,
            ))
            .plot(plot(
                "nodes-cpu",
                format!("Client CPU, {}", counted(many.into(), "task")),
                Axis::linear("CPU, us a cycle"),
                cpu,
            ));
    }
    all.sort_by_key(|(_, measured)| measured.tasks);
    let columns = all.iter().map(|(nodes, measured)| {
        let varied = format!("{}, {}", counted(measured.tasks, "task"), counted((*nodes).into(), "node"));
        measured.medians(Metric::Rate).of(&varied)
    });
    Ok(section.table(table(columns)))
}

fn entries(peers: &Peers) -> Vec<Entry> {
    let mut entries = vec![entry(OURS), entry(FRED), entry(RSLOCK)];
    entries.extend(peers.entry());
    entries
}
