//! The absolute limits. A candidate must keep them, however bad the baseline is.

use redlock_testkit::servers::Layout;

use crate::cell::{CROWD_SIZE, Cell, Event};
use crate::exceptions::is_exempt;
use crate::figures::{Figure, Figures};
use crate::network::Fault;

/// A running client gets a lock at most this many seconds after a new one.
const MAX_LAG: f64 = 3.0;
/// The same after the servers have moved. A client that waits out its timeout at an old address
/// needs longer.
const MAX_LAG_AFTER_MOVE: f64 = 1.0;
/// Grants have stopped if a call waits for more seconds. A single timeout and the next call take
/// less.
const MAX_WAIT: f64 = 1.5;
/// A leader is replaced at most this many seconds after it has resigned, or its lock has expired.
const MAX_TAKEOVER: f64 = 1.0;
/// During a rolling restart of Redis, a call that waits for this many seconds gets its lock.
const MAX_ROLLING_WAIT: f64 = 1.0;
/// A client opens one session at each member, to check that they are one ensemble.
const SESSIONS_OF_A_START: usize = 3;
/// A service has a rival, an idle client and three new clients beside its running ones.
const FURTHER_CLIENTS: usize = 5;
/// An idle client checks its store after at most this many seconds.
const CHECK_INTERVAL: f64 = 15.0;

/// The greatest value that the manual allows for a figure in this cell, if there is one.
pub(crate) fn limit(cell: Cell, figure: Figure) -> Option<f64> {
    if is_exempt(cell, figure) {
        return None;
    }

    match figure {
        Figure::ClockWarnings => Some(0.0),
        Figure::LeadersStopped if serves_again_soon(cell) => Some(0.0),
        // Only further sessions make this ensemble too slow for a renewal.
        Figure::LeadersStopped if cell.layout == Layout::ZooKeeper && cell.event.slows_each_flush() => {
            Some(0.0)
        }
        Figure::GrantsResume if rolls_over_redis(cell) => Some(MAX_ROLLING_WAIT),
        // With the advised timeout, a slow disk delays calls, but does not stop the grants.
        Figure::GrantsResume => cell.advised_timeout().map(|timeout| timeout.as_secs_f64()),
        // The margin of a cautious leader leaves less than a second for a renewal.
        Figure::CautiousStopped if serves_throughout(cell) => Some(0.0),
        Figure::CautiousStopped if cell.event.is_election() => Some(0.0),
        // A running client counts the quarantine of an empty ensemble from when it notices the
        // loss, and a new one from when the first client did.
        Figure::Lag if cell.event == Event::Emptied && cell.layout.is_ensemble() => {
            Some(cell.long_ttl().as_secs_f64() + MAX_LAG)
        }
        // An idle client begins that wait at its next check, so a part of it can be left.
        Figure::IdleClient if cell.event == Event::Emptied && cell.layout.is_ensemble() => {
            let quarantine_end = CHECK_INTERVAL + cell.long_ttl().as_secs_f64();
            Some(quarantine_end - cell.observation_time().as_secs_f64() + MAX_LAG)
        }
        // A ZooKeeper client tests a silent member only once a second, and then needs a new
        // session.
        Figure::Lag if moves_servers(cell) && cell.layout != Layout::ZooKeeper => Some(MAX_LAG_AFTER_MOVE),
        Figure::Lag | Figure::IdleClient => Some(MAX_LAG),
        Figure::LongestTakeover if cell.event == Event::LeaderResigns => Some(MAX_TAKEOVER),
        Figure::LongestTakeover => Some(cell.leader_ttl().as_secs_f64() + MAX_TAKEOVER),
        Figure::WaitersMissing => Some(0.0),
        Figure::SecondStop => Some(MAX_WAIT),
        Figure::LocksStuck | Figure::FailedJobs | Figure::SessionsLeft => Some(0.0),
        Figure::SessionRequests => Some((clients(cell) * SESSIONS_OF_A_START) as f64),
        _ => None,
    }
}

pub(crate) fn are_kept(cell: Cell, figures: &Figures) -> bool {
    !Figure::ALL.into_iter().any(|figure| limit(cell, figure).is_some_and(|limit| figures[figure] > limit))
}

fn rolls_over_redis(cell: Cell) -> bool {
    cell.layout.is_fleet() && matches!(cell.event, Event::Maintenance(kind) if kind.keeps_majority())
}

fn moves_servers(cell: Cell) -> bool {
    matches!(cell.event, Event::Network(Fault::NewAddresses(_)))
}

fn clients(cell: Cell) -> usize {
    if cell.event == Event::Crowd { CROWD_SIZE } else { cell.running_clients() + FURTHER_CLIENTS }
}

/// Whether the store keeps its locks, and can renew them again within 2 s.
fn serves_again_soon(cell: Cell) -> bool {
    if let Event::Network(fault) = cell.event {
        return !fault.outlasts_locks();
    }

    // After the loss of its majority, etcd also needs an election.
    if let Event::Maintenance(kind) = cell.event {
        return kind.keeps_majority() || cell.layout.is_fleet();
    }

    cell.event.outage().is_none() && !cell.event.slows_disk() && cell.event != Event::Emptied
}

/// Whether the clients keep their connections to servers that can grant.
fn serves_throughout(cell: Cell) -> bool {
    use Event::*;

    match cell.event {
        Nothing | Distant | ReplicaKilled | ReplicaFrozen | ReplicaDistant | SentinelVanishes
        | SentinelDistant => true,
        // The clients of an ensemble send their requests to that follower.
        ReplicaVanishes => !cell.layout.is_ensemble(),
        Killed | Frozen | Restarted | Network(Fault::PowerLoss) => cell.layout.is_fleet(),
        Gateway | Failover | FailoverDistant | FailoverRelease | MemberFrozen | ElectionKilled
        | ElectionFrozen | Crowd | Created | StalledDisk | SlowDisk | SlowDiskDefaults | Emptied
        | ShorterOutage | Outage | Maintenance(_) | LeaderResigns | LeaderDies | LeaderCutOff
        | Network(_) => false,
    }
}
