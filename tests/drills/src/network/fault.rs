//! The faults of a real network, and the layouts to which each applies.

use redlock_testkit::servers::Layout;

/// The slowest faults come last, because the schedule starts from the end.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Fault {
    /// The service's machine loses all packets for less than 2 s.
    ShortCut,
    /// The service's open connections stay silent forever, as behind a firewall that has lost its
    /// state.
    ForgottenFlows,
    /// The same while the name server is silent, so that the service must reconnect without it.
    DeadNameServer,
    /// All servers fall silent, and return at new addresses in less than 2 s. Their names do not
    /// resolve meanwhile.
    NewAddresses(FailedLookup),
    /// All links lose 5 % of their packets.
    PacketLoss,
    /// A follower is cut off from its ensemble. The clients still reach every member.
    IsolatedFollower,
    /// The same for the ensemble's leader.
    IsolatedLeader,
    /// The machine of the master, the leader or one node falls silent. Only that of a single server
    /// boots again.
    PowerLoss,
    /// The service's machine loses all packets for longer than any TTL.
    LongCut,
    /// The service's packets arrive, but it receives none for longer than any TTL.
    OneWayCut,
    /// The service stays with the master, the leader or one node, and the standby with all other
    /// servers.
    Partition,
}

/// The name server's reply for a name that has no address.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum FailedLookup {
    NoSuchName,
    /// The client then tries the address that it remembers.
    TemporaryError,
}

impl Fault {
    pub(crate) const ALL: [Self; 12] = [
        Self::ShortCut,
        Self::ForgottenFlows,
        Self::DeadNameServer,
        Self::NewAddresses(FailedLookup::NoSuchName),
        Self::NewAddresses(FailedLookup::TemporaryError),
        Self::PacketLoss,
        Self::IsolatedFollower,
        Self::IsolatedLeader,
        Self::PowerLoss,
        Self::LongCut,
        Self::OneWayCut,
        Self::Partition,
    ];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::ShortCut => "short-cut",
            Self::ForgottenFlows => "forgotten-flows",
            Self::DeadNameServer => "dead-name-server",
            Self::NewAddresses(FailedLookup::NoSuchName) => "moved-no-name",
            Self::NewAddresses(FailedLookup::TemporaryError) => "moved-dns-error",
            Self::PacketLoss => "packet-loss",
            Self::IsolatedFollower => "isolated-follower",
            Self::IsolatedLeader => "isolated-leader",
            Self::PowerLoss => "power-loss",
            Self::LongCut => "long-cut",
            Self::OneWayCut => "one-way-cut",
            Self::Partition => "partition",
        }
    }

    pub(crate) fn applies_to(self, layout: Layout) -> bool {
        match self {
            Self::IsolatedFollower | Self::IsolatedLeader => layout.is_ensemble(),
            Self::Partition => layout != Layout::OneRedis,
            // These announce their masters by IP address.
            Self::NewAddresses(_) => !matches!(layout, Layout::Sentinel | Layout::Cluster),
            _ => true,
        }
    }

    /// Whether the service cannot renew for so long that it must lose its locks.
    pub(crate) fn outlasts_locks(self) -> bool {
        matches!(self, Self::LongCut | Self::OneWayCut | Self::Partition)
    }

    /// Whether a store with a master or a leader must elect another one.
    pub(crate) fn causes_failover(self) -> bool {
        matches!(self, Self::IsolatedLeader | Self::PowerLoss | Self::Partition)
    }
}
