//! The cells of the table: each is one event in one layout.

use std::fmt;
use std::time::Duration;

use anyhow::{Result, ensure};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Layout {
    ThreeRedis,
    OneRedis,
    Sentinel,
    Cluster,
    Memcached,
    Etcd,
    ZooKeeper,
}

/// `docs/testing.md` describes each event.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Event {
    Nothing,
    Distant,
    Killed,
    Frozen,
    Restarted,
    Gateway,
    ReplicaKilled,
    ReplicaFrozen,
    ReplicaVanishes,
    ReplicaDistant,
    SentinelVanishes,
    SentinelDistant,
    Failover,
    FailoverDistant,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Cell {
    pub(crate) layout: Layout,
    pub(crate) event: Event,
}

impl Layout {
    const ALL: [Self; 7] = [
        Self::ThreeRedis,
        Self::OneRedis,
        Self::Sentinel,
        Self::Cluster,
        Self::Memcached,
        Self::Etcd,
        Self::ZooKeeper,
    ];

    fn name(self) -> &'static str {
        match self {
            Self::ThreeRedis => "three-redis",
            Self::OneRedis => "one-redis",
            Self::Sentinel => "sentinel",
            Self::Cluster => "cluster",
            Self::Memcached => "memcached",
            Self::Etcd => "etcd",
            Self::ZooKeeper => "zookeeper",
        }
    }

    fn cells(self) -> impl Iterator<Item = Cell> {
        use Event::*;

        let common: &[Event] = &[Nothing, Distant, Killed, Frozen, Restarted, Gateway];
        let special: &[Event] = match self {
            Self::ThreeRedis | Self::OneRedis | Self::Memcached => &[],
            Self::Sentinel => &[
                ReplicaKilled,
                ReplicaFrozen,
                ReplicaVanishes,
                ReplicaDistant,
                SentinelVanishes,
                SentinelDistant,
                Failover,
                FailoverDistant,
            ],
            Self::Cluster => &[ReplicaVanishes, ReplicaDistant, Failover],
            Self::Etcd => &[ReplicaVanishes, Failover],
            Self::ZooKeeper => &[ReplicaVanishes],
        };
        common.iter().chain(special).map(move |&event| Cell { layout: self, event })
    }
}

impl Event {
    fn name(self) -> &'static str {
        match self {
            Self::Nothing => "nothing",
            Self::Distant => "distant",
            Self::Killed => "killed",
            Self::Frozen => "frozen",
            Self::Restarted => "restarted",
            Self::Gateway => "gateway",
            Self::ReplicaKilled => "replica-killed",
            Self::ReplicaFrozen => "replica-frozen",
            Self::ReplicaVanishes => "replica-vanishes",
            Self::ReplicaDistant => "replica-distant",
            Self::SentinelVanishes => "sentinel-vanishes",
            Self::SentinelDistant => "sentinel-distant",
            Self::Failover => "failover",
            Self::FailoverDistant => "failover-distant",
        }
    }

    /// Whether all connections of the clients lead through a proxy.
    pub(crate) fn needs_gateway(self) -> bool {
        matches!(self, Self::Distant | Self::Gateway)
    }
}

impl Cell {
    /// The cells that match any filter, or all cells without a filter.
    pub(crate) fn select(filters: &[String]) -> Result<Vec<Self>> {
        let mut cells: Vec<Self> = Layout::ALL.into_iter().flat_map(Layout::cells).collect();
        if filters.is_empty() {
            return Ok(cells);
        }

        for filter in filters {
            let is_known = cells.iter().any(|cell| cell.matches(filter));
            ensure!(is_known, "`{filter}` is no layout, event or cell; --list names them");
        }
        cells.retain(|cell| filters.iter().any(|filter| cell.matches(filter)));
        Ok(cells)
    }

    pub(crate) fn matches(self, filter: &str) -> bool {
        filter == self.layout.name() || filter == self.event.name() || filter == self.to_string()
    }

    /// Whether the servers need several times the CPU time of Redis.
    pub(crate) fn is_costly(self) -> bool {
        matches!(self.layout, Layout::Etcd | Layout::ZooKeeper)
    }

    /// The longest mean wait for the CPU with which a round still counts. A lock takes about ten such waits.
    pub(crate) fn max_cpu_wait(self) -> Duration {
        match (self.layout, self.event) {
            // Longer waits would hide a call that waits 16 ms for the replicas.
            (Layout::Sentinel, Event::ReplicaDistant) => Duration::from_millis(1),
            _ => Duration::from_millis(3),
        }
    }

    pub(crate) fn shards(self) -> usize {
        if self.layout == Layout::Cluster { 3 } else { 1 }
    }

    /// Standbys cost CPU time, but they find even a short overlap while two masters accept writes.
    pub(crate) fn has_standbys(self) -> bool {
        self.layout == Layout::Sentinel && matches!(self.event, Event::Failover | Event::FailoverDistant)
    }

    /// The number of short locks that each client holds.
    pub(crate) fn short_locks(self) -> u32 {
        match (self.layout, self.event) {
            // A renewal must be on its way to the replicas at any moment.
            (Layout::Sentinel, Event::ReplicaDistant | Event::FailoverDistant) => 60,
            _ => 6,
        }
    }

    pub(crate) fn short_ttl(self) -> Duration {
        match self.event {
            // A key that lacks its last renewal then expires just when the sentinels name the new master.
            Event::FailoverDistant => Duration::from_millis(1_700),
            _ => Duration::from_secs(3),
        }
    }
}

impl fmt::Display for Cell {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.layout.name(), self.event.name())
    }
}
