//! Many tasks, each on names of its own, on five nodes.

use redlock::testing::servers::RedisFleet;

use super::Result;
use super::contender::{FRED, FRED_FENCED, FRED_MULTI, OURS, OURS_MULTI, RSLOCK, RSLOCK_MULTI, entry};
use super::figures::{Measured, Metric, RATE, by_tasks, lines};
use super::peers::{Library, Peers};
use super::plot::{Axis, Plot};
use super::section::Section;
use super::yardstick::{self, Entry};

/// How much to measure.
#[derive(Clone, Debug, clap::Args)]
pub struct Effort {
    #[command(flatten)]
    blocks: yardstick::Effort,
    /// Numbers of concurrent tasks
    #[arg(long, value_delimiter = ',', default_value = "1,4,16,64,256", value_parser = clap::value_parser!(u16).range(1..))]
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
    let mut section = Section::new("Many tasks, each its own lock, five nodes").text(
        "Each task acquires and releases locks that nobody else wants. The servers run on the same cores: where a line is flat, client and \
         servers together have used up the machine. Tasks are threads in Python.",
    );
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
    for measured in &all {
        section = goals(section, measured);
    }
    let (caption, table) = by_tasks(&all, RATE);
    Ok(section.table(caption, table))
}

fn entries(peers: &Peers) -> Vec<Entry> {
    let mut entries = vec![
        entry(OURS),
        entry(OURS_MULTI),
        entry(FRED),
        entry(FRED_MULTI),
        entry(FRED_FENCED),
        entry(RSLOCK),
        entry(RSLOCK_MULTI),
    ];
    entries.extend(peers.entries(&[Library::NodeRedlock, Library::RedlockPy, Library::Pottery]));
    entries
}

fn goals(section: Section, measured: &Measured) -> Section {
    let figure = |name, metric| measured.median(name, metric).unwrap_or(f64::NAN);
    let beside = |metric, unit| {
        let [ours, theirs] = [OURS, RSLOCK].map(|name| figure(name, metric));
        format!("{}: {ours:.0} beside {theirs:.0} {unit}", measured.ratio(OURS, RSLOCK, metric))
    };
    let rate = |least: f64| {
        let goal = format!("{} tasks: at least {least} times the cycles a second of rslock", measured.tasks);
        (goal, beside(Metric::Rate, "cycles/s"))
    };
    match measured.tasks {
        4 => {
            let (goal, reached) = rate(0.75);
            section.verdict(goal, reached, RSLOCK)
        }
        64 => {
            let (goal, reached) = rate(1.25);
            let cpu = "64 tasks: at most half of rslock's CPU in the client";
            section.verdict(goal, reached, RSLOCK).verdict(cpu, beside(Metric::Cpu, "us a cycle"), RSLOCK)
        }
        _ => section,
    }
}
