//! The exemptions from absolute limits, and the cells that are stated as unsafe.
//!
//! `docs/internals/protocol.md` states each of them.

use crate::cell::Cell;
use crate::figures::Figure;

/// The absolute limits that a cell need not keep. The cause must lie in the store itself, or in
/// safety.
const EXEMPTIONS: &[(&str, Figure)] = &[
    // Sentinel and Cluster need more than 2 s to replace a master that has died or hangs.
    ("sentinel/killed", Figure::LeadersStopped),
    ("sentinel/frozen", Figure::LeadersStopped),
    ("sentinel/power-loss", Figure::LeadersStopped),
    ("cluster/killed", Figure::LeadersStopped),
    ("cluster/frozen", Figure::LeadersStopped),
    ("cluster/power-loss", Figure::LeadersStopped),
    // ZooKeeper takes 10 s by default to replace a leader that has fallen silent.
    ("zookeeper/power-loss", Figure::LeadersStopped),
    ("zookeeper/isolated-leader", Figure::LeadersStopped),
];

/// The cells that may have two holders.
const UNSAFE_CELLS: &[&str] = &[
    // These lose their data, and their clients run without the restart guard.
    "one-redis/killed",
    "one-memcached/killed",
    "one-memcached/restarted",
    "sentinel/emptied",
    "cluster/emptied",
    // A failover can lose a lock that was just granted.
    "sentinel/killed",
    "sentinel/frozen",
    "cluster/killed",
    "cluster/frozen",
    "cluster/power-loss",
    // The former master is cut off, and keeps granting.
    "cluster/partition",
];

pub(crate) fn is_exempt(cell: Cell, figure: Figure) -> bool {
    EXEMPTIONS.iter().any(|&(name, exempt)| exempt == figure && cell.matches(name))
}

pub(crate) fn is_stated_unsafe(cell: Cell) -> bool {
    UNSAFE_CELLS.iter().any(|name| cell.matches(name))
}
