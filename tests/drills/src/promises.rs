//! The absolute limits. A candidate must keep them, however bad the releases are.

use crate::cell::{Cell, Event, Layout};
use crate::exceptions::is_exempt;
use crate::figures::Figure;

/// A running client gets a lock at most this many seconds after a new one.
const MAX_LAG: f64 = 3.0;
/// Grants have stopped if a call waits for more seconds. A single timeout and the next call take less.
const MAX_WAIT: f64 = 1.5;

/// The greatest value that the manual allows for a figure in this cell, if there is one.
pub(crate) fn limit(cell: Cell, figure: Figure) -> Option<f64> {
    if is_exempt(cell, figure) {
        return None;
    }

    match figure {
        Figure::LeadersStopped if cell.event.outage().is_none() => Some(0.0),
        // The margin of a cautious leader leaves less than a second for a renewal.
        Figure::CautiousStopped if serves_throughout(cell) => Some(0.0),
        Figure::Lag => Some(MAX_LAG),
        Figure::SecondStop => Some(MAX_WAIT),
        _ => None,
    }
}

/// Whether the clients keep their connections to servers that can grant.
fn serves_throughout(cell: Cell) -> bool {
    use Event::*;

    match cell.event {
        Nothing | Distant | ReplicaKilled | ReplicaFrozen | ReplicaDistant | SentinelVanishes
        | SentinelDistant => true,
        // The clients of an ensemble send their requests to that follower.
        ReplicaVanishes => !matches!(cell.layout, Layout::Etcd | Layout::ZooKeeper),
        Killed | Frozen | Restarted => matches!(cell.layout, Layout::ThreeRedis | Layout::Memcached),
        Gateway | Failover | FailoverDistant | MemberFrozen | ShorterOutage | Outage => false,
    }
}
