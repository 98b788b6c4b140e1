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
    OneMemcached,
    Etcd,
    ZooKeeper,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Event {
    Nothing,
    /// All servers are some milliseconds away, so each further round trip shows.
    Distant,
    /// The master, the leader or one node gets SIGKILL. Only a single Redis or memcached returns, and is empty.
    Killed,
    /// That server gets SIGSTOP. Only a single Redis or memcached resumes.
    Frozen,
    /// That server stops, and soon starts again. Only memcached loses its data.
    Restarted,
    /// A gateway restarts. Old connections stay silent, and new ones fail briefly.
    Gateway,
    ReplicaKilled,
    ReplicaFrozen,
    /// A replica or follower leaves, and its address still accepts connections.
    ReplicaVanishes,
    /// The replicas are distant from their master. That of a Cluster is distant from the clients.
    ReplicaDistant,
    /// The first sentinel is silent.
    SentinelVanishes,
    /// The first sentinel is in another region.
    SentinelDistant,
    /// `SENTINEL FAILOVER`, `CLUSTER FAILOVER`, or SIGTERM for the leader of etcd.
    Failover,
    /// `SENTINEL FAILOVER` with replicas in another region, and a short TTL.
    FailoverDistant,
    /// The clients list all members of ZooKeeper. They use one follower, which gets SIGSTOP.
    MemberFrozen,
    ShorterOutage,
    /// All connections are closed, and new ones fail for longer than any leadership lasts.
    Outage,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Cell {
    pub(crate) layout: Layout,
    pub(crate) event: Event,
}

impl Layout {
    const ALL: [Self; 8] = [
        Self::ThreeRedis,
        Self::OneRedis,
        Self::Sentinel,
        Self::Cluster,
        Self::Memcached,
        Self::OneMemcached,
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
            Self::OneMemcached => "one-memcached",
            Self::Etcd => "etcd",
            Self::ZooKeeper => "zookeeper",
        }
    }

    fn cells(self) -> impl Iterator<Item = Cell> {
        use Event::*;

        let common: &[Event] = &[Nothing, Distant, Killed, Frozen, Restarted, Gateway, Outage];
        let special: &[Event] = match self {
            Self::ThreeRedis | Self::OneRedis | Self::Memcached | Self::OneMemcached => &[],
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
            Self::ZooKeeper => &[ReplicaVanishes, MemberFrozen, ShorterOutage],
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
            Self::MemberFrozen => "member-frozen",
            Self::ShorterOutage => "shorter-outage",
            Self::Outage => "outage",
        }
    }

    /// Whether all connections of the clients lead through a proxy.
    pub(crate) fn needs_gateway(self) -> bool {
        matches!(
            self,
            Self::Distant | Self::Gateway | Self::MemberFrozen | Self::ShorterOutage | Self::Outage
        )
    }

    /// The time for which no server can be reached, if that outlasts every leadership.
    pub(crate) fn outage(self) -> Option<Duration> {
        match self {
            // A ZooKeeper client returns to a session that has missed many heartbeats.
            Self::ShorterOutage => Some(Duration::from_secs(18)),
            Self::Outage => Some(Duration::from_secs(22)),
            _ => None,
        }
    }

    /// The time after the event. A leader that cannot renew any more is stopped within it.
    pub(crate) fn observation_time(self) -> Duration {
        Duration::from_secs(if self.outage().is_some() { 30 } else { 9 })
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

    /// The number of `Locks` of each build that live through the event, apart from the rival for the contended lock.
    pub(crate) fn running_clients(self) -> usize {
        match self.event {
            // Only a client's first renewal waits for the replica, and each client picks its next member by chance.
            Event::ReplicaFrozen => 20,
            Event::MemberFrozen => 12,
            _ => 1,
        }
    }

    /// The TTL of the long lock, and `maxExpiration`.
    pub(crate) fn long_ttl(self) -> Duration {
        // The recovery from an outage depends on the length of a ZooKeeper session. This TTL fits its default.
        Duration::from_secs(if self.event.outage().is_some() { 20 } else { 120 })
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
