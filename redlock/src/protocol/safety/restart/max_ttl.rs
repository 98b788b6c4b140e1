//! Ensures that a lock's validity never outlasts the shortest quarantine that another client could
//! start.

#[cfg(test)]
mod tests;

use std::time::Duration;

use super::{ObservedNode, RestartGuard};
use crate::id::{Incarnation, Instant, Marker, MemoryStatus, Ttl};

/// The default `maxExpiration`, unless the client's default TTL is longer. It is three times the
/// built-in default TTL. A greater value would lengthen every quarantine.
pub(crate) const DEFAULT_MAX_TTL: Ttl = Ttl::from_const(Duration::from_secs(30));

/// If another client has started too short a quarantine, we give up our locks this long before it
/// ends. Waiting until then leaves time for the markers to be repaired.
const GIVE_UP_MARGIN: Duration = Duration::from_secs(10);

/// The origin of the longest TTL.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum MaxTtlSource {
    /// This client's configuration.
    Client,
    /// The markers of the nodes, because the configuration has no value. Programs with different
    /// TTLs can then share nodes.
    ///
    /// New nodes get the client's default TTL, if that exceeds [`DEFAULT_MAX_TTL`]. They look like
    /// nodes that have lost their data, and a holder of version 0.3 with the same configuration
    /// relies on that whole TTL.
    Unstated,
    /// The markers of the nodes.
    Nodes,
    /// The markers of the nodes, but never less than the default. `init` uses this, because it must
    /// not lower `maxExpiration` unless asked to.
    NodesIfLonger,
}

impl MaxTtlSource {
    /// Reads the longest TTL from the markers. It takes the most common value among admitted nodes
    /// or, if none is admitted, the largest in any marker. Returns `None` if the client's own
    /// value applies.
    pub(crate) fn read(self, nodes: &[MemoryStatus]) -> Option<Ttl> {
        match self {
            Self::Client => None,
            Self::Unstated => adoptable_max_ttl(nodes),
            Self::Nodes => Some(stored_max_ttl(nodes)),
            Self::NodesIfLonger => Some(stored_max_ttl(nodes).max(DEFAULT_MAX_TTL)),
        }
    }

    /// Whether the client's own configuration has the value.
    pub(crate) fn is_stated(self) -> bool {
        self == Self::Client
    }

    /// Whether the client has asked for the value of the markers, and so should wait for one.
    pub(crate) fn needs_marker(self) -> bool {
        matches!(self, Self::Nodes | Self::NodesIfLonger)
    }

    /// The part of a TTL that a holder may rely on.
    ///
    /// A `maxExpiration` that is only stored on the nodes is lost with their data. The next client
    /// then starts a quarantine of the default length, so a holder must not rely on more than that.
    /// For example, only 30 s of a 60 s TTL are reliable.
    pub(crate) fn reliable_part(self, ttl: Ttl) -> Ttl {
        if self.is_stated() { ttl } else { ttl.min(DEFAULT_MAX_TTL) }
    }
}

/// The risk from a quarantine that is too short. A client with a smaller `maxExpiration` can start
/// one, and could then get a quorum from nodes that have forgotten our locks while we still hold
/// them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Risk {
    /// No short quarantine is known, or enough nodes have a sufficient `maxExpiration`.
    None,
    /// A short quarantine was just found. All nodes must be probed next, because they may rule the
    /// risk out.
    New,
    /// A short quarantine runs, and there is still time to repair the markers.
    Pending,
    /// All locks must be given up.
    Imminent,
}

/// Watches for quarantines that another client has made too short.
#[derive(Debug, Default)]
pub(crate) struct ShortQuarantines {
    /// For each node, the last incarnation that we saw with a `maxExpiration` at least as long as
    /// ours. While the node has that incarnation, it has not lost our keys, even if `init` lowers
    /// its `maxExpiration`.
    safe: Vec<Option<Incarnation>>,
    /// The end of the first short quarantine.
    pub(crate) end: Option<Instant>,
}

impl ShortQuarantines {
    /// Assesses one round of probes. `times` has the time of each node, in microseconds.
    ///
    /// A single marker with a smaller `maxExpiration` is enough to raise the risk. Replacing that
    /// marker does not by itself end the risk, because nodes that do not reply may have such a
    /// marker too.
    pub(crate) fn observe(
        &mut self,
        guard: &RestartGuard,
        seen: &[ObservedNode],
        times: &[Option<u64>],
        now: Instant,
    ) -> Risk {
        self.safe.resize(seen.len(), None);

        let mut short_ends = Vec::from_iter(self.end);
        let mut confirmed_safe = 0;
        for (index, (node, &time)) in seen.iter().zip(times).enumerate() {
            let Some(marker) = node.status.marker() else { continue };

            if marker.node_set.max_ttl >= guard.wanted.max_ttl {
                self.safe[index] = Some(marker.incarnation);

                // Count the node only if it has just replied, because its marker may otherwise be
                // outdated. Only a fresh reply has a counter bound.
                if node.counter_bound.is_some() {
                    confirmed_safe += 1;
                }
            } else if self.safe[index] != Some(marker.incarnation) {
                // We never saw this incarnation with a long enough `maxExpiration`. The node may
                // have lost our keys, so record when its short quarantine ends.
                short_ends.push(now.saturating_add(remaining_quarantine(marker, time)));
            }
        }

        // There is no risk if every quorum includes a safe node, or if all nodes that keep markers
        // are safe.
        let guarded = seen.iter().filter(|node| node.status != MemoryStatus::Unguarded).count();
        let is_safe = guard.quorum.blocked_by(confirmed_safe) || confirmed_safe == guarded;
        if is_safe || !guard.protections.max_ttl_lowered() {
            self.end = None;
            return Risk::None;
        }

        let Some(first_end) = short_ends.into_iter().min() else { return Risk::None };
        let is_new = self.end.is_none();
        self.end = Some(first_end);

        if is_new {
            return Risk::New;
        }
        if first_end.saturating_since(now) > GIVE_UP_MARGIN {
            return Risk::Pending;
        }

        Risk::Imminent
    }
}

/// The time for which a node certainly stays in quarantine. Zero if it is admitted, or if its time
/// is unknown.
fn remaining_quarantine(marker: Marker, node_time: Option<u64>) -> Duration {
    if marker.floor.is_some() {
        return Duration::ZERO;
    }
    let Some(node_time) = node_time else { return Duration::ZERO };

    Duration::from_micros(marker.until.saturating_sub(node_time))
}

/// The stored `maxExpiration`, if there is one and it covers the validity of a client that states
/// none.
fn adoptable_max_ttl(nodes: &[MemoryStatus]) -> Option<Ttl> {
    let has_marker = nodes.iter().any(|node| node.stored().is_some());
    let stored = stored_max_ttl(nodes);

    (has_marker && stored >= DEFAULT_MAX_TTL).then_some(stored)
}

/// The most common `maxExpiration` among admitted nodes. If no node is admitted, this is the
/// largest value in any marker. Without markers, it is the default.
fn stored_max_ttl(nodes: &[MemoryStatus]) -> Ttl {
    // The longer value wins a tie, because a quarantine that is too long is safe.
    let admitted: Vec<_> = nodes.iter().filter_map(|node| Some(node.admitted()?.max_ttl)).collect();
    let most_frequent = admitted.iter().copied().max_by_key(|&value| {
        let count = admitted.iter().filter(|&&other| other == value).count();
        (count, value)
    });
    let largest = nodes.iter().filter_map(|node| Some(node.stored()?.max_ttl)).max();

    let Some(stored) = most_frequent.or(largest) else { return DEFAULT_MAX_TTL };
    Ttl::new(stored).unwrap_or(DEFAULT_MAX_TTL)
}
