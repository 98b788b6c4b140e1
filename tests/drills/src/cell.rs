//! The cells of the table: each is one event in one layout.

use std::fmt;
use std::time::Duration;

use anyhow::{Result, ensure};
use redlock_testkit::servers::Layout;

use crate::network::Fault;
use crate::site::Maintenance;

/// The number of jobs that start together.
pub(crate) const CROWD_SIZE: usize = 20;
/// The number of connections that each server accepts from them.
pub(crate) const CONNECTION_LIMIT: usize = CROWD_SIZE / 2;
/// A request that waits for two flushes looks like a silent connection.
pub(crate) const SLOW_FLUSH_TIME: Duration = Duration::from_millis(800);
/// The manual advises a timeout of this many flushes for ZooKeeper.
const FLUSHES_PER_TIMEOUT: u32 = 6;

const LAYOUTS: [Layout; 8] = [
    Layout::ThreeRedis,
    Layout::OneRedis,
    Layout::Sentinel,
    Layout::Cluster,
    Layout::ThreeMemcached,
    Layout::OneMemcached,
    Layout::Etcd,
    Layout::ZooKeeper,
];

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Event {
    Nothing,
    /// All servers are some milliseconds away, so each further round trip shows.
    Distant,
    /// The master, the leader or one node gets SIGKILL. Only a single Redis or memcached returns,
    /// and is empty.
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
    /// The clients release locks and resign throughout a planned failover. The leader of an
    /// ensemble gets SIGTERM.
    FailoverRelease,
    /// The clients list all members of ZooKeeper. They use one follower, which gets SIGSTOP.
    MemberFrozen,
    /// The leader of etcd gets SIGKILL, and the election takes as long as it does by default.
    /// Several renewals fall into that time.
    ElectionKilled,
    /// The same with SIGSTOP.
    ElectionFrozen,
    /// A process that leads several elections resigns, and another one waits for them.
    LeaderResigns,
    /// That process ends without a release.
    LeaderDies,
    /// That process reaches no server any more.
    LeaderCutOff,
    /// Many jobs start together, and each server accepts connections from half of them. etcd has no
    /// such limit.
    Crowd,
    /// Jobs start while the store is created.
    Created,
    /// One flush takes seconds, on all members.
    StalledDisk,
    /// All servers flush each write, and for a while each flush takes most of a second.
    SlowDisk,
    /// The same, but the clients of ZooKeeper keep their default timeout, which most calls exceed.
    SlowDiskDefaults,
    /// All masters or members are killed, and return without their data. For a single server, that
    /// is `Killed`.
    Emptied,
    /// All members restart. They keep their data, unless `redlock wait` paces the restarts.
    Maintenance(Maintenance),
    ShorterOutage,
    /// All connections are closed, and new ones fail for longer than any leadership lasts.
    Outage,
    /// Servers and clients have machines of their own, and packets between them are lost.
    Network(Fault),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Cell {
    pub(crate) layout: Layout,
    pub(crate) event: Event,
    pub(crate) has_tls: bool,
}

/// The leaders whose stop margin is larger than the default.
pub(crate) struct CautiousLeaders {
    pub(crate) count: usize,
    pub(crate) ttl: Duration,
    pub(crate) margin: Duration,
}

fn name_of(layout: Layout) -> &'static str {
    match layout {
        Layout::ThreeRedis => "three-redis",
        Layout::OneRedis => "one-redis",
        Layout::Sentinel => "sentinel",
        Layout::Cluster => "cluster",
        Layout::ThreeMemcached => "memcached",
        Layout::OneMemcached => "one-memcached",
        Layout::Etcd => "etcd",
        Layout::ZooKeeper => "zookeeper",
        Layout::Directory => "directory",
    }
}

fn cells_of(layout: Layout) -> impl Iterator<Item = Cell> {
    use Event::*;

    let common: &[Event] = &[Nothing, Distant, Killed, Frozen, Restarted, Gateway, Outage, Crowd, Created];
    let special: &[Event] = match layout {
        Layout::ThreeRedis => &[LeaderResigns, LeaderDies, LeaderCutOff, SlowDisk, Emptied],
        Layout::OneRedis => &[SlowDisk],
        Layout::Sentinel => &[
            ReplicaKilled,
            ReplicaFrozen,
            ReplicaVanishes,
            ReplicaDistant,
            SentinelVanishes,
            SentinelDistant,
            Failover,
            FailoverDistant,
            FailoverRelease,
            SlowDisk,
            Emptied,
        ],
        Layout::Cluster => &[ReplicaVanishes, ReplicaDistant, Failover, FailoverRelease, SlowDisk, Emptied],
        Layout::ThreeMemcached => &[Emptied],
        Layout::OneMemcached | Layout::Directory => &[],
        Layout::Etcd => &[
            ReplicaVanishes,
            Failover,
            FailoverRelease,
            ElectionKilled,
            ElectionFrozen,
            StalledDisk,
            SlowDisk,
            Emptied,
        ],
        Layout::ZooKeeper => &[
            ReplicaVanishes,
            MemberFrozen,
            ShorterOutage,
            FailoverRelease,
            StalledDisk,
            SlowDisk,
            SlowDiskDefaults,
            Emptied,
        ],
    };
    let maintenance = maintenance_of(layout).iter().copied().map(Event::Maintenance);
    let events = common.iter().chain(special).copied().chain(maintenance);
    events.map(move |event| Cell { layout, event, has_tls: false })
}

fn maintenance_of(layout: Layout) -> &'static [Maintenance] {
    use Maintenance::*;

    match layout {
        Layout::ThreeRedis => &[Rolling, RollingSlow, RollingPaced, SecondDown, AllDown],
        Layout::Etcd => &[Rolling, RollingSlow, SecondDown, AllDown],
        _ => &[],
    }
}

fn network_cells_of(layout: Layout, has_tls: bool) -> impl Iterator<Item = Cell> {
    let faults = Fault::ALL.into_iter().filter(move |fault| fault.applies_to(layout));
    faults.map(move |fault| Cell { layout, event: Event::Network(fault), has_tls })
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
            Self::FailoverRelease => "failover-release",
            Self::MemberFrozen => "member-frozen",
            Self::ElectionKilled => "election-killed",
            Self::ElectionFrozen => "election-frozen",
            Self::LeaderResigns => "leader-resigns",
            Self::LeaderDies => "leader-dies",
            Self::LeaderCutOff => "leader-cut-off",
            Self::Crowd => "crowd",
            Self::Created => "created",
            Self::StalledDisk => "stalled-disk",
            Self::SlowDisk => "slow-disk",
            Self::SlowDiskDefaults => "slow-disk-defaults",
            Self::Emptied => "emptied",
            Self::Maintenance(kind) => kind.name(),
            Self::ShorterOutage => "shorter-outage",
            Self::Outage => "outage",
            Self::Network(fault) => fault.name(),
        }
    }

    pub(crate) fn is_on_network(self) -> bool {
        matches!(self, Self::Network(_))
    }

    /// Whether all connections of the clients lead through a proxy.
    pub(crate) fn needs_gateway(self) -> bool {
        matches!(
            self,
            Self::Distant
                | Self::Gateway
                | Self::MemberFrozen
                | Self::LeaderCutOff
                | Self::ShorterOutage
                | Self::Outage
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

    pub(crate) fn is_election(self) -> bool {
        matches!(self, Self::ElectionKilled | Self::ElectionFrozen)
    }

    pub(crate) fn is_takeover(self) -> bool {
        matches!(self, Self::LeaderResigns | Self::LeaderDies | Self::LeaderCutOff)
    }

    /// Whether the servers flush each write and restart with their data. Clients of Redis then have
    /// `trustAof`.
    pub(crate) fn restarts_from_disk(self) -> bool {
        matches!(self, Self::Maintenance(kind) if kind != Maintenance::RollingPaced)
    }

    pub(crate) fn slows_disk(self) -> bool {
        self == Self::StalledDisk || self.slows_each_flush()
    }

    pub(crate) fn slows_each_flush(self) -> bool {
        matches!(self, Self::SlowDisk | Self::SlowDiskDefaults)
    }

    /// Whether the clients are short jobs instead of services.
    pub(crate) fn has_jobs(self) -> bool {
        matches!(self, Self::Crowd | Self::Created)
    }
}

impl Cell {
    pub(crate) fn on_loopback() -> Vec<Self> {
        LAYOUTS.into_iter().flat_map(cells_of).collect()
    }

    pub(crate) fn on_network() -> Vec<Self> {
        let layouts = LAYOUTS.into_iter().filter(|&layout| layout != Layout::OneMemcached);
        let without_tls = layouts.flat_map(|layout| network_cells_of(layout, false));
        network_cells_of(Layout::ThreeRedis, true).chain(without_tls).collect()
    }

    #[cfg(test)]
    pub(crate) fn named(filter: &str) -> Self {
        Self::select([Self::on_loopback(), Self::on_network()].concat(), &[filter.to_owned()]).unwrap()[0]
    }

    /// The cells that match any filter, or all cells without a filter.
    pub(crate) fn select(mut cells: Vec<Self>, filters: &[String]) -> Result<Vec<Self>> {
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
        filter == self.layout_name() || filter == self.event.name() || filter == self.to_string()
    }

    fn layout_name(self) -> String {
        let suffix = if self.has_tls { "-tls" } else { "" };
        format!("{}{suffix}", name_of(self.layout))
    }

    /// Whether the servers need several times the CPU time of Redis.
    pub(crate) fn is_costly(self) -> bool {
        self.layout.is_ensemble()
    }

    /// Whether the clients lose their locks, and then wait for most of the round.
    pub(crate) fn is_long(self) -> bool {
        let has_quarantine = self.layout.is_fleet() || self.layout.is_ensemble();
        self.event.outage().is_some() || (self.event == Event::Emptied && has_quarantine)
    }

    /// The time after the event. A leader that cannot renew any more is stopped within it.
    pub(crate) fn observation_time(self) -> Duration {
        Duration::from_secs(match self.event {
            // This covers the quarantine of a new master, and the late packets of abandoned
            // connections.
            Event::Network(fault) if fault.outlasts_locks() || fault.causes_failover() => 16,
            // The follower stops serving after 10 s, which must not stop the grants again.
            Event::Network(Fault::IsolatedFollower) => 16,
            _ if self.is_long() => 30,
            _ => 9,
        })
    }

    /// Whether each build has its own servers. One that floods a slow store would stop the leaders
    /// of the others.
    pub(crate) fn separates_builds(self) -> bool {
        self.event.slows_disk()
    }

    /// Whether jobs wait for their store. An ensemble has room for a whole crowd, because a job
    /// needs only one member.
    pub(crate) fn jobs_wait(self) -> bool {
        self.event == Event::Created || !self.layout.is_ensemble()
    }

    pub(crate) fn new_client_asks_for_held_names(self) -> bool {
        // The check for two holders would keep a handle of that client, and so its session.
        self.layout != Layout::ZooKeeper || !self.event.slows_disk()
    }

    /// Whether the clients have the restart guard. A quarantine would hide how soon the clients of
    /// a single node recover, so an ensemble has it only if it returns empty.
    pub(crate) fn has_restart_guard(self) -> bool {
        self.layout.is_fleet() || (self.layout.is_ensemble() && self.event == Event::Emptied)
    }

    /// The number of locks, and of leaderships, that each client gives up during the event.
    pub(crate) fn releases(self) -> u32 {
        if self.event == Event::FailoverRelease { 12 } else { 0 }
    }

    /// The longest mean wait for the CPU with which a round still counts. A lock takes about ten
    /// such waits.
    pub(crate) fn max_cpu_wait(self) -> Duration {
        match (self.layout, self.event) {
            // Longer waits would hide a call that waits 16 ms for the replicas.
            (Layout::Sentinel, Event::ReplicaDistant) => Duration::from_millis(1),
            _ => Duration::from_millis(3),
        }
    }

    pub(crate) fn has_wait_queue(self) -> bool {
        matches!(self.layout, Layout::ThreeRedis | Layout::OneRedis | Layout::Sentinel | Layout::Cluster)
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

    /// The number of `Locks` of each build that live through the event, apart from the rival for
    /// the contended lock.
    pub(crate) fn running_clients(self) -> usize {
        match self.event {
            // Only a client's first renewal waits for the replica, and each client picks its next
            // member by chance.
            Event::ReplicaFrozen => 20,
            Event::MemberFrozen => 12,
            Event::Network(Fault::IsolatedFollower) if self.layout == Layout::ZooKeeper => 12,
            Event::StalledDisk | Event::SlowDisk | Event::SlowDiskDefaults => 7,
            _ => 1,
        }
    }

    /// Whether the leaders are spread over the running clients, except for the one that takes the
    /// free locks.
    pub(crate) fn spreads_leaders(self) -> bool {
        self.event.slows_disk() || (self.event.is_on_network() && self.running_clients() > 1)
    }

    /// The `nodeTimeout` that the manual advises for this cell, if the default is too short.
    pub(crate) fn advised_timeout(self) -> Option<Duration> {
        let is_advised = self.layout == Layout::ZooKeeper && self.event == Event::SlowDisk;
        is_advised.then(|| SLOW_FLUSH_TIME * FLUSHES_PER_TIMEOUT)
    }

    /// The TTL of leaders, and `expiration`.
    pub(crate) fn leader_ttl(self) -> Duration {
        // With the default, a slow disk stops most leaders of every release. That would hide a
        // difference.
        Duration::from_secs(if self.event.slows_each_flush() { 20 } else { 10 })
    }

    pub(crate) fn cautious_leaders(self) -> CautiousLeaders {
        if self.event.is_election() {
            // The manual advises this TTL for the command, whose default margin this is. Its other
            // advice for a large margin leaves more time for a renewal.
            return CautiousLeaders {
                count: 24,
                ttl: Duration::from_secs(15),
                margin: Duration::from_millis(4_750),
            };
        }

        // Half of the TTL is the largest margin that the manual allows.
        CautiousLeaders { count: 4, ttl: Duration::from_secs(6), margin: Duration::from_secs(3) }
    }

    /// The TTL of the long lock, and `maxExpiration`.
    pub(crate) fn long_ttl(self) -> Duration {
        let is_paced = self.event == Event::Maintenance(Maintenance::RollingPaced);
        if self.event.has_jobs() || self.event.is_on_network() || is_paced {
            // The round includes the quarantine of new servers, or of a new master.
            return Duration::from_secs(10);
        }

        // The recovery depends on a quarantine, or on the length of a ZooKeeper session. This TTL
        // fits its default.
        Duration::from_secs(if self.is_long() { 20 } else { 120 })
    }

    pub(crate) fn short_ttl(self) -> Duration {
        match self.event {
            // A key that lacks its last renewal then expires just when the sentinels name the new
            // master.
            Event::FailoverDistant => Duration::from_millis(1_700),
            _ => Duration::from_secs(3),
        }
    }
}

impl fmt::Display for Cell {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.layout_name(), self.event.name())
    }
}
