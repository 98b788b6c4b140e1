//! Clients acquire locks while a majority of the nodes is healthy, and after the faults.
//!
//! Each built-in client has an uncontested lock, so only the nodes can keep it waiting. It must acquire that lock
//! within [`PROMPT`] once a [`majority`] has recovered. After the faults, each client must acquire every contested lock.

use std::collections::BTreeSet;
use std::time::Duration;

use super::indexed::{IndexedHistory, Process};
use super::{Rule, Violation, majority};
use crate::history::{
    ClientEvent, Event, History, HoldId, IdleState, Workload, is_own_lock, nanos, own_lock,
};
use crate::text::{between, count, locks};

/// The time limit for an uncontested acquire, unless half of the longest TTL is more.
const PROMPT: Duration = Duration::from_secs(1);

/// The round trips that a client may need on top of [`PROMPT`], although a majority is up.
///
/// The marker of a healthy node changes after a backup, after a replica attaches, and when another node returns. The node
/// then refuses each client until it has read the new marker, which takes about seven round trips. Two changes can follow
/// each other, and the client's backoff can double the time.
const MARKER_ROUND_TRIPS: u64 = 28;
/// The longest time for those round trips. Without a limit, nodes that always delay grants would excuse any wait.
const MAX_MARKER_TIME: Duration = Duration::from_secs(4);

pub(super) fn violations(history: &History, indexed: &IndexedHistory<'_>) -> Vec<Violation> {
    if history.run.workload != Workload::BuiltIn {
        let blocked = blocked_locks(indexed);
        return if blocked.is_empty() { nobody_enters(indexed).into_iter().collect() } else { blocked };
    }
    let mut violations = slow_waits(history, indexed);
    violations.extend(after_faults(indexed));
    violations
}

/// The end of the faults, if a program reported holds before it and none after it.
pub(super) fn idle_since(indexed: &IndexedHistory<'_>) -> Option<u64> {
    indexed
        .faults_repaired
        .filter(|&faults_repaired| !indexed.names.is_empty() && indexed.entries_since(faults_repaired) == 0)
}

fn blocked_locks(indexed: &IndexedHistory<'_>) -> Vec<Violation> {
    let blocked = indexed.idle_locks.iter().filter(|(lock, _)| lock.state != IdleState::Unexplained);
    let violations = blocked.map(|&(lock, span)| Violation {
        rule: Rule::Liveness,
        blocked_lock: Some(lock.name.clone()),
        detail: format!(
            "the lock {} had {}, but none in the {} after the faults, although clients kept requesting it",
            lock.name,
            count(lock.holds, "hold", "holds"),
            between(span.0, span.1)
        ),
        span,
        holds: Vec::new(),
    });
    violations.collect()
}

/// A program does not report its waits, so an idle lock alone is no violation.
pub(super) fn warning(indexed: &IndexedHistory<'_>) -> Option<String> {
    let unexplained = indexed.idle_locks.iter().filter(|(lock, _)| lock.state == IdleState::Unexplained);
    let locks = locks(unexplained.map(|(lock, _)| lock.name.as_str()))?;
    Some(format!(
        "clients acquired {locks} repeatedly, but never after the faults; unless that work was finished, \
         they hang or have given up"
    ))
}

/// A program must acquire some lock after the faults, even if each of its names is rare.
fn nobody_enters(indexed: &IndexedHistory<'_>) -> Option<Violation> {
    // A program that never locks twice may be a job with a long period.
    let mut clients = BTreeSet::new();
    let repeats = indexed.entries().any(|(client, _)| !clients.insert(client));
    let faults_repaired = idle_since(indexed).filter(|_| repeats)?;
    let detail = "no client acquired a lock after the faults had ended".to_owned();
    Some(Violation {
        rule: Rule::Liveness,
        blocked_lock: None,
        detail,
        span: (faults_repaired, faults_repaired),
        holds: Vec::new(),
    })
}

/// A client's wait for its own lock.
pub(super) struct Wait {
    pub(super) client: usize,
    hold: HoldId,
    pub(super) from: u64,
    /// The time of the acquire, the failure or the kill. Otherwise the end of the history.
    pub(super) to: u64,
}

/// The waits for uncontested locks, sorted by their ends.
pub(super) fn waits(history: &History) -> Vec<Wait> {
    let (mut over, mut open) = (Vec::new(), Vec::<Wait>::new());
    for event in &history.events {
        let Event::Client { at, client, what } = event else { continue };
        let which = match what {
            ClientEvent::Wants { hold, name, .. } if is_own_lock(name) => {
                open.push(Wait { client: *client, hold: *hold, from: *at, to: *at });
                continue;
            }
            ClientEvent::Acquired { hold, .. } | ClientEvent::GaveUp { hold, .. } => Some(*hold),
            // The process was replaced.
            ClientEvent::Started { .. } => None,
            _ => continue,
        };
        let ends = |wait: &mut Wait| wait.client == *client && which.is_none_or(|hold| hold == wait.hold);
        over.extend(open.extract_if(.., ends).map(|wait| Wait { to: *at, ..wait }));
    }
    let end = history.events.last().map_or(0, Event::at);
    over.extend(open.into_iter().map(|wait| Wait { to: end, ..wait }));
    over
}

/// The longest wait for a free lock that is no violation.
fn wait_limit(history: &History, waits: &[Wait]) -> u64 {
    let mut lengths: Vec<u64> = waits.iter().map(|wait| wait.to.saturating_sub(wait.from)).collect();
    lengths.sort_unstable();
    // Most waits take one round trip.
    let round_trip = lengths.get(lengths.len() / 2).copied().unwrap_or_default();
    let for_markers = round_trip.saturating_mul(MARKER_ROUND_TRIPS).min(nanos(MAX_MARKER_TIME));
    nanos(PROMPT.max(Duration::from_millis(history.run.max_ttl_millis) / 2)).saturating_add(for_markers)
}

/// Clients that wait for their own lock although a majority is up.
fn slow_waits(history: &History, indexed: &IndexedHistory<'_>) -> Vec<Violation> {
    let waits = waits(history);
    let limit = wait_limit(history, &waits);
    let up: Vec<_> =
        (0..history.run.clients).map(|client| majority::is_up(history, indexed, client)).collect();
    let mut violations = Vec::new();
    for wait in waits {
        let spans = up.get(wait.client).into_iter().flatten();
        let with_majority = spans.map(|&(from, to)| (from.max(wait.from), to.min(wait.to)));
        let longest = with_majority.max_by_key(|(from, to)| to.saturating_sub(*from));
        if let Some((from, to)) = longest.filter(|(from, to)| to.saturating_sub(*from) > limit) {
            violations.push(Violation {
                rule: Rule::Liveness, blocked_lock: None,
                detail: format!(
                    "client {} waited for the free lock {} for {}, although a majority of the nodes had been healthy for {}",
                    wait.client,
                    own_lock(wait.client),
                    between(from, to),
                    between(0, majority::recovery(&history.run)),
                ),
                span: (from, to),
                holds: vec![(wait.client, wait.hold)],
            });
        }
    }
    violations
}

/// Clients that miss a lock or do not exit after the faults.
fn after_faults(indexed: &IndexedHistory<'_>) -> Vec<Violation> {
    let Some(faults_repaired) = indexed.faults_repaired else { return Vec::new() };
    let mut violations = Vec::new();
    for process in indexed.last_processes() {
        let own = own_lock(process.client);
        for name in indexed.names.iter().filter(|name| !is_own_lock(name) || **name == own) {
            if !process.acquired.iter().any(|(acquired, at)| acquired == name && *at >= faults_repaired) {
                let why = process.given_up.get(name).map_or(String::new(), |why| format!(": {why}"));
                violations.push(violation(process, faults_repaired, &format!("did not acquire {name}{why}")));
            }
        }
        if process.ended_at.is_none() {
            violations.push(violation(process, faults_repaired, "did not exit"));
        }
    }
    violations
}

fn violation(process: &Process<'_>, faults_repaired: u64, what: &str) -> Violation {
    Violation {
        rule: Rule::Liveness,
        blocked_lock: None,
        detail: format!("client {} {what} after the faults had ended", process.client),
        span: (faults_repaired, process.ended_at.unwrap_or(faults_repaired).max(faults_repaired)),
        holds: Vec::new(),
    }
}
