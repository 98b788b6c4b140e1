//! Keeps every validity within the shortest quarantine that any client may begin.

use std::time::Duration;

use super::{ObservedNode, RestartGuard};
use crate::id::{Incarnation, Instant, MemoryStatus, Ttl};

/// `maxExpiration` is at least this, or the default TTL if that is longer. It allows three times the default TTL.
/// A greater value would lengthen every quarantine.
pub(crate) const DEFAULT_MAX_TTL: Ttl = Ttl::from_const(Duration::from_secs(30));

/// Locks are given up this long before a short quarantine ends. Until then the markers may be repaired, and
/// locks with a short TTL expire in the usual way.
const GIVE_UP_MARGIN: Duration = Duration::from_secs(10);

/// The origin of the longest TTL.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum MaxTtlSource {
    /// This client's configuration, or its default.
    Client,
    /// The markers of the nodes.
    Nodes,
    /// The markers, unless their value is below the default. For `init`, which must not lower it unasked.
    NodesIfLonger,
}

impl MaxTtlSource {
    /// The longest TTL by these markers: that of most admitted nodes, or else the largest. `None` if the client sets it.
    pub(crate) fn read(self, nodes: &[MemoryStatus]) -> Option<Ttl> {
        let values = || nodes.iter().filter_map(|node| Some(node.admitted()?.max_ttl));
        let most_frequent = values().max_by_key(|&one| (values().filter(|&other| other == one).count(), one));
        let stored =
            most_frequent.or_else(|| nodes.iter().filter_map(|node| Some(node.stored()?.max_ttl)).max());
        let stored = stored.and_then(|max| Ttl::new(max).ok()).unwrap_or(DEFAULT_MAX_TTL);
        match self {
            Self::Client => None,
            Self::Nodes => Some(stored),
            Self::NodesIfLonger => Some(stored.max(DEFAULT_MAX_TTL)),
        }
    }

    /// The part of a TTL that a holder may rely on.
    ///
    /// A longest TTL that was read from the nodes is lost with their memory. The next client then begins a
    /// quarantine of the default length, and every validity must end within it.
    pub(crate) fn reliable_part(self, ttl: Ttl) -> Ttl {
        if self == Self::Client { ttl } else { ttl.min(DEFAULT_MAX_TTL) }
    }
}

/// The risk that clients with a smaller `maxExpiration` get a quorum of nodes that have forgotten our locks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Risk {
    None,
    /// All nodes must be asked next, because they may rule it out.
    New,
    Pending,
    /// All locks must be given up.
    Imminent,
}

/// Watches for quarantines that another client has made too short.
#[derive(Debug, Default)]
pub(crate) struct ShortQuarantines {
    /// For each node, its last memory with a sufficient `maxExpiration`. The keys in it stay if `init` lowers the value.
    safe: Vec<Option<Incarnation>>,
    /// The end of the first short quarantine.
    pub(crate) end: Option<Instant>,
}

impl ShortQuarantines {
    /// Assesses one look. `times` has the time of each node, in microseconds.
    ///
    /// One short marker is enough, even if it was replaced since: nodes that do not reply may have one too.
    pub(crate) fn observe(
        &mut self,
        guard: &RestartGuard,
        seen: &[ObservedNode],
        times: &[Option<u64>],
        now: Instant,
    ) -> Risk {
        self.safe.resize(seen.len(), None);
        let (mut ends, mut confirmed) = (Vec::from_iter(self.end), 0);
        for ((safe, seen), time) in self.safe.iter_mut().zip(seen).zip(times) {
            let Some(marker) = seen.status.marker() else { continue };
            if marker.charter.max_ttl >= guard.wanted.max_ttl {
                *safe = Some(marker.incarnation);
                // Only a node that has just replied has a counter bound. Any other marker may be outdated.
                confirmed += usize::from(seen.counter_bound.is_some());
            } else if *safe != Some(marker.incarnation) {
                let left = time
                    .filter(|_| marker.floor.is_none())
                    .map_or(0, |time| marker.until.saturating_sub(time));
                ends.push(now.saturating_add(Duration::from_micros(left)));
            }
        }
        let guarded = seen.iter().filter(|seen| seen.status != MemoryStatus::Unguarded).count();
        let is_safe = guard.quorum.blocked_by(confirmed) || confirmed == guarded;
        let was_known = self.end.is_some();
        self.end = ends.into_iter().min().filter(|_| !is_safe && guard.on.max_ttl_lowered());
        match self.end {
            None => Risk::None,
            Some(_) if !was_known => Risk::New,
            Some(end) if end.saturating_since(now) > GIVE_UP_MARGIN => Risk::Pending,
            Some(_) => Risk::Imminent,
        }
    }
}
