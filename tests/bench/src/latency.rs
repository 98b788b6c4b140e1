//! Acquire and release when nobody else wants the lock, one task, five nodes: ours, bare fred, and
//! rslock.

use redlock::testing::servers::RedisFleet;

use super::Result;
use super::contender::{FRED, OURS, OURS_MULTI, RSLOCK, RSLOCK_MULTI, SHARED, UNFENCED, entry};
use super::figures::extent;
use super::harness::{self, Effort};
use super::section::Section;

pub fn run(effort: &Effort) -> Result<Section> {
    let fleet = RedisFleet::start(5)?;
    let entries = [OURS, OURS_MULTI, UNFENCED, SHARED, FRED, RSLOCK, RSLOCK_MULTI].map(entry).into();
    let all = harness::measure("latency", entries, &fleet.admin_urls(), &[1], effort)?;
    let mut section = Section::new("One task, free locks, five nodes").text(format!(
        "Each library has its defaults and a TTL of 30 s. rslock waits for all nodes, and the rest wait \
         for a majority. {}",
        extent(&all)
    ));
    for measured in &all {
        section = measured.failures().into_iter().fold(section, Section::text);
        section = section.table(measured.in_full());
    }
    Ok(section)
}
