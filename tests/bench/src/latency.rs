//! Acquire and release when nobody else wants the lock, one task, five nodes: ours, bare fred, and others.

use redlock::testing::servers::RedisFleet;

use super::Result;
use super::contender::{FRED, OURS, OURS_MULTI, RSLOCK, RSLOCK_MULTI, SHARED, UNFENCED, entry};
use super::figures::extent;
use super::peers::Peers;
use super::plot::{Axis, Plot};
use super::section::Section;
use super::yardstick::{self, Effort, Entry};

pub fn run(effort: &Effort, peers: &Peers) -> Result<Section> {
    let fleet = RedisFleet::start(5)?;
    let all = yardstick::measure("latency", entries(peers), &fleet.admin_urls(), &[1], effort)?;
    let mut section = Section::new("One task, free locks, five nodes").text(format!(
        "Each library has its defaults and a TTL of 30 s. rslock waits for all nodes, and the rest wait \
         for a majority. {}",
        extent(&all)
    ));
    for measured in &all {
        section = measured.failures().into_iter().chain(peers.missing()).fold(section, Section::text);
        section = section.table(measured.in_full()).plot(Plot {
            file: "latency",
            title: "Acquire + release of a free lock: one task, five nodes".to_owned(),
            across: Axis::percentile("share of the cycles"),
            up: Axis::logarithmic("time, us"),
            lines: measured.percentiles(),
        });
    }
    Ok(section)
}

fn entries(peers: &Peers) -> Vec<Entry> {
    let mut entries = vec![
        entry(OURS),
        entry(OURS_MULTI),
        entry(UNFENCED),
        entry(SHARED),
        entry(FRED),
        entry(RSLOCK),
        entry(RSLOCK_MULTI),
    ];
    entries.extend(peers.entry());
    entries
}
