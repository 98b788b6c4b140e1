//! Fixtures for the unit tests of the safety rules. `.ci/run mutation` measures what those tests
//! catch.

use std::time::Duration;

use super::restart::{DEFAULT_MAX_TTL, ObservedNode, RestartGuard};
use crate::id::{Incarnation, Instant, Marker, MemoryStatus, NodeSetConfig, Stage};
use crate::protections::Protections;
use crate::protocol::{Clocks, DriftFactor, Moved, Quorum, Trust};

pub(super) const AWAY: MemoryStatus = MemoryStatus::Unknown;
pub(super) const EMPTY: MemoryStatus = MemoryStatus::Unmarked(None);
pub(super) const UNGUARDED: MemoryStatus = MemoryStatus::Unguarded;

/// The client's configuration. Each of the next ones differs from it in one respect.
pub(super) const OURS: NodeSetConfig = NodeSetConfig {
    fleet: 7,
    epoch: 0,
    nodes: 3,
    quorum: 2,
    max_ttl: DEFAULT_MAX_TTL.get(),
    stage: Stage::Settled,
};
pub(super) const FOREIGN: NodeSetConfig = NodeSetConfig { fleet: 9, ..OURS };
pub(super) const NEXT: NodeSetConfig = NodeSetConfig { epoch: 1, ..OURS };
pub(super) const LARGER: NodeSetConfig = NodeSetConfig { nodes: 5, quorum: 3, ..OURS };
pub(super) const SHORTER: NodeSetConfig = NodeSetConfig { max_ttl: Duration::from_secs(20), ..OURS };
pub(super) const LONGER: NodeSetConfig = NodeSetConfig { max_ttl: Duration::from_secs(60), ..OURS };

/// The end of each marker's quarantine, in microseconds of its node.
pub(super) const UNTIL: u64 = 100_000_000;
/// The floor of each admitted node.
pub(super) const FLOOR: u64 = 10;

pub(super) fn at(millis: u64) -> Instant {
    Instant::from_nanos(millis * 1_000_000)
}

pub(super) fn majority(nodes: usize) -> Quorum {
    Quorum::majority(nodes).unwrap()
}

/// The guard of a client with [`OURS`].
pub(super) fn guard() -> RestartGuard {
    RestartGuard::new(
        OURS.fleet,
        0,
        majority(3),
        DEFAULT_MAX_TTL,
        DriftFactor::DEFAULT,
        Protections::default(),
    )
}

pub(super) fn marker(server: u64, config: NodeSetConfig) -> Marker {
    Marker::new(Incarnation::new(server), config, UNTIL, Some(FLOOR))
}

pub(super) fn admitted(server: u64, config: NodeSetConfig) -> MemoryStatus {
    MemoryStatus::Marked(marker(server, config))
}

pub(super) fn quarantined(server: u64, config: NodeSetConfig) -> MemoryStatus {
    MemoryStatus::Marked(Marker { floor: None, ..marker(server, config) })
}

pub(super) fn provisional(server: u64, config: NodeSetConfig) -> MemoryStatus {
    MemoryStatus::Marked(Marker { provisional: true, ..marker(server, config) })
}

/// Node n has the counter bound 100 + n, if it replies.
pub(super) fn observed(states: &[MemoryStatus]) -> Vec<ObservedNode> {
    let nodes = states.iter().zip(100..);
    nodes
        .map(|(&status, bound)| ObservedNode { status, counter_bound: (status != AWAY).then_some(bound) })
        .collect()
}

/// Three clocks with these offsets, which were read at this time.
pub(super) fn clocks_with(offsets: [i64; 3], taken: Instant) -> Clocks {
    let mut clocks = Clocks::new(majority(3), guard().quarantine, DEFAULT_MAX_TTL, DriftFactor::DEFAULT);
    for (node, offset) in offsets.into_iter().enumerate() {
        clocks.observe(node, offset, offset, taken);
    }
    clocks
}

/// The move of a clock between these offsets.
pub(super) fn clock_move(from: i64, to: i64) -> Moved {
    let mut clocks = clocks_with([from; 3], at(0));
    clocks.observe(0, to, to, at(1));

    let Trust::Moved(moved) = clocks.trust(0, at(1)) else { panic!("the move is too small") };
    moved
}

#[test]
fn client_without_a_max_ttl_adopts_only_one_that_covers_its_validity() {
    use super::restart::MaxTtlSource;

    let read = |node| MaxTtlSource::Unstated.read(&[node, AWAY]).map(|ttl| ttl.get().as_secs());
    let nodes = [EMPTY, admitted(1, SHORTER), admitted(1, OURS), admitted(1, LONGER)];
    assert_eq!(nodes.map(read), [None, None, Some(30), Some(60)]);

    let sources =
        [MaxTtlSource::Client, MaxTtlSource::Unstated, MaxTtlSource::Nodes, MaxTtlSource::NodesIfLonger];
    assert_eq!(sources.map(MaxTtlSource::needs_marker), [false, false, true, true]);
}
