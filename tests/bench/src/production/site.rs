//! The servers of one layout, and the program that they run.

use std::path::Path;

use redlock::testing::servers::{EtcdEnsemble, RedisOptions, RedisServer};
use redlock_testkit::network::Network;
use redlock_testkit::redis_kind::RedisKind;

use super::rows::Layout;
use crate::Result;
use crate::layout::{FLOOR_LEAD, NODES, SyncedFleet, delayed};

/// The versions of Redis that `.ci/redis-servers` installs, the newest first.
const PINNED: [RedisKind; 5] = [
    RedisKind::Redis8_12,
    RedisKind::Redis8_8,
    RedisKind::Redis7_4,
    RedisKind::Redis7_2,
    RedisKind::Redis6_2,
];

/// Runs the chosen program, or else the newest pinned Redis, or else the system's.
pub(super) fn server_options(chosen: Option<&Path>) -> RedisOptions {
    let newest = || PINNED.into_iter().filter_map(RedisKind::pinned_program).find(|path| path.exists());
    match chosen.map(Path::to_owned).or_else(newest) {
        Some(program) => RedisServer::options().program(program),
        None => RedisServer::options(),
    }
}

pub(super) struct Site {
    fleet: SyncedFleet,
    /// The proxy to etcd's leader, and the ensemble.
    etcd: Option<(Network, EtcdEnsemble)>,
}

impl Site {
    pub(super) fn start(layout: Layout, options: &RedisOptions) -> Result<Self> {
        let has_etcd = !layout.is_single();
        let etcd = has_etcd.then(|| start_etcd(layout)).transpose()?;
        let fleet = SyncedFleet::start(options.clone(), layout.round_trips())?;
        std::thread::sleep(FLOOR_LEAD);
        Ok(Self { fleet, etcd })
    }

    /// The addresses for the client of this name.
    pub(super) fn urls(&self, client: &str) -> Vec<String> {
        match &self.etcd {
            Some((proxy, _)) if client == "etcd" => proxy.reached_at(0),
            _ => self.fleet.urls.clone(),
        }
    }

    /// The name and the version of the server program, such as `Redis 8.8.0`.
    pub(super) fn server_name(&self) -> Result<String> {
        // Valkey also reports the version of Redis that it descends from.
        if let Some(version) = self.info("valkey_version")? {
            return Ok(format!("Valkey {version}"));
        }

        Ok(format!("Redis {}", self.info("redis_version")?.ok_or("the server reports no version")?))
    }

    /// Whether the library has written a batch with `MSETEX`. No peer uses that command.
    pub(super) fn has_bulk_writes(&self) -> Result<bool> {
        let statistics = self.info("cmdstat_msetex")?;
        Ok(statistics.is_some_and(|text| !text.starts_with("calls=0,")))
    }

    fn info(&self, field: &str) -> Result<Option<String>> {
        let reply = self.fleet.servers.server(0).command(&["INFO", "everything"])?;
        let text = reply.text().ok_or("INFO is no text")?;
        Ok(text.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(':')).map(str::to_owned))
    }
}

fn start_etcd(layout: Layout) -> Result<(Network, EtcdEnsemble)> {
    // The fixture's timeouts are shorter than etcd's defaults.
    let etcd =
        EtcdEnsemble::options().args(["--heartbeat-interval=100", "--election-timeout=1000"]).start(NODES)?;
    let proxy = delayed(&[etcd.member(etcd.leader()?).address()], layout.round_trips())?;
    Ok((proxy, etcd))
}
