//! Acquire and release on nodes that are as far away as another machine of the same data centre.

use std::time::Duration;

use redlock::testing::servers::RedisFleet;
use redlock_testkit::network::Network;

use super::Result;
use super::contender::{FRED, OURS, RSLOCK, entry};
use super::figures::{Measured, extent};
use super::section::Section;
use super::yardstick::{self, Effort};

/// The delay of every message, in each direction.
pub(super) const WAY: Duration = Duration::from_micros(500);

/// Measures these contenders behind proxies.
pub(super) fn measure(names: &[&'static str], effort: &Effort) -> Result<Vec<Measured>> {
    let fleet = RedisFleet::start(5)?;
    let mut urls = Vec::new();
    // A network for each node, since so short a delay blocks its thread.
    let mut networks = Vec::new();
    for server in &fleet {
        let network = Network::start(&[server.address()], 1)?;
        let way = network.way(0, 0);
        way.delay(Some(WAY..WAY), 0);
        urls.push(server.admin_url().replace(&server.address(), &way.reached_at()));
        networks.push(network);
    }
    yardstick::measure("distance", names.iter().copied().map(entry).collect(), &urls, &[1], effort)
}

pub fn run(effort: &Effort) -> Result<Section> {
    let all = measure(&[OURS, FRED, RSLOCK], effort)?;
    let section = Section::new("Nodes on other machines").text(format!(
        "One task, free locks, five nodes. Every message passes a proxy that holds it for {} ms, as a network would. Each library has its \
         defaults; only redlock's locks have fencing tokens. The CPU is that of the proxies, too. {}",
        WAY.as_secs_f64() * 1e3, extent(&all)
    ));
    let Some(measured) = all.first() else { return Ok(section) };
    Ok(section.table(measured.in_full()))
}
