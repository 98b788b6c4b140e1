//! Clients acquire locks while a majority of the nodes is healthy, and after the faults.
//!
//! Each built-in client has an uncontested lock, so only the nodes can keep it waiting. It must
//! acquire that lock within [`PROMPT`] once a [`majority`] has recovered. After the faults, each
//! client must acquire every contested lock.

use std::collections::BTreeSet;
use std::time::Duration;

use super::indexed::{Hold, IndexedHistory, Process};
use super::majority::{self, Span};
use super::{Rule, Violation};
use crate::history::{
    ClientEvent, Event, History, HoldId, IdleLock, IdleState, Run, Workload, is_own_lock, nanos, own_lock,
};
use crate::text::{between, count, locks};

/// The time limit for an uncontested acquire, unless half of the longest TTL is more.
const PROMPT: Duration = Duration::from_secs(1);

/// The round trips that a client may need on top of [`PROMPT`], although a majority is up.
///
/// The marker of a healthy node changes after a backup, after a replica attaches, and when another
/// node returns. The node then refuses each client until it has read the new marker, which takes
/// about seven round trips. Two changes can follow each other, and the client's backoff can double
/// the time.
const MARKER_ROUND_TRIPS: u64 = 28;

/// The longest time for those round trips. Without a limit, nodes that always delay grants would
/// excuse any wait.
const MAX_MARKER_TIME: Duration = Duration::from_secs(4);

pub(super) fn violations(history: &History, indexed: &IndexedHistory<'_>) -> Vec<Violation> {
    if history.run.workload == Workload::BuiltIn {
        let mut violations = slow_waits(history, indexed);
        violations.extend(after_faults(indexed));
        return violations;
    }

    let mut violations = Vec::new();
    for &(lock, span) in &indexed.idle_locks {
        if lock.state != IdleState::Unexplained {
            violations.push(blocked_lock(lock, span));
        }
    }

    // A blocked lock already says why nobody enters.
    if violations.is_empty() {
        violations.extend(nobody_enters(indexed));
    }

    violations.extend(indexed.holds.iter().filter_map(|hold| grown_ttl(indexed, hold)));
    violations.sort_by_key(|violation| violation.span);
    violations
}

fn grown_ttl(indexed: &IndexedHistory<'_>, hold: &Hold<'_>) -> Option<Violation> {
    let &(at, ttl) = indexed.grown_ttls.get(&hold.key())?;

    Some(Violation {
        rule: Rule::Liveness,
        blocked_lock: None,
        open_detail: None,
        detail: format!(
            "the renewals of client {} kept raising the TTL of {}, so a crash would block the lock for {}; a \
             renewal must replace the TTL, and not add to it",
            hold.client,
            hold.name,
            between(0, ttl)
        ),
        span: (at, at),
        holds: vec![hold.key()],
    })
}

/// The end of the faults, if a program reported holds before it and none after it.
pub(super) fn idle_since(indexed: &IndexedHistory<'_>) -> Option<u64> {
    let faults_repaired = indexed.faults_repaired?;
    if indexed.names.is_empty() || indexed.entries_since(faults_repaired) > 0 {
        return None;
    }

    Some(faults_repaired)
}

fn blocked_lock(lock: &IdleLock, (from, to): Span) -> Violation {
    Violation {
        rule: Rule::Liveness,
        blocked_lock: Some(lock.name.clone()),
        open_detail: None,
        detail: format!(
            "the lock {} had {}, but none in the {} after the faults, although clients kept requesting it",
            lock.name,
            count(lock.holds, "hold", "holds"),
            between(from, to)
        ),
        span: (from, to),
        holds: Vec::new(),
    }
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
    let faults_repaired = idle_since(indexed)?;

    // A program that never locks twice may be a job with a long period.
    let holders: BTreeSet<_> = indexed.entries().map(|(client, _)| client).collect();
    let has_locked_twice = indexed.entries().count() > holders.len();
    if !has_locked_twice {
        return None;
    }

    Some(Violation {
        rule: Rule::Liveness,
        blocked_lock: None,
        open_detail: None,
        detail: "no client acquired a lock after the faults had ended".to_owned(),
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

impl Wait {
    fn is_ended_by(&self, client: usize, event: &ClientEvent) -> bool {
        if client != self.client {
            return false;
        }

        match event {
            ClientEvent::Acquired { hold, .. } | ClientEvent::GaveUp { hold, .. } => *hold == self.hold,
            // The process was replaced.
            ClientEvent::Started { .. } => true,
            _ => false,
        }
    }

    /// The longest part of the wait that lies within one of the spans.
    fn longest_part_within(&self, spans: &[Span]) -> Option<Span> {
        let parts = spans.iter().map(|&(from, to)| (from.max(self.from), to.min(self.to)));
        parts.max_by_key(|&(from, to)| to.saturating_sub(from))
    }
}

/// The waits for uncontested locks, sorted by their ends.
pub(super) fn waits(history: &History) -> Vec<Wait> {
    let end = history.events.last().map_or(0, Event::at);
    let mut open = Vec::new();
    let mut waits = Vec::new();

    for event in &history.events {
        let Event::Client { at, client, what } = event else { continue };

        if let ClientEvent::Wants { hold, name, .. } = what
            && is_own_lock(name)
        {
            open.push(Wait { client: *client, hold: *hold, from: *at, to: end });
        }

        for wait in open.extract_if(.., |wait| wait.is_ended_by(*client, what)) {
            waits.push(Wait { to: *at, ..wait });
        }
    }

    waits.extend(open);
    waits
}

/// The longest wait for a free lock that is no violation.
fn wait_limit(history: &History, waits: &[Wait]) -> u64 {
    let mut lengths: Vec<u64> = waits.iter().map(|wait| wait.to.saturating_sub(wait.from)).collect();
    lengths.sort_unstable();

    // Most waits take one round trip, so the median measures it.
    let round_trip = lengths.get(lengths.len() / 2).copied().unwrap_or_default();
    let marker_time = round_trip.saturating_mul(MARKER_ROUND_TRIPS).min(nanos(MAX_MARKER_TIME));

    let max_ttl = Duration::from_millis(history.run.max_ttl_millis);
    nanos(PROMPT.max(max_ttl / 2)).saturating_add(marker_time)
}

/// Clients that wait for their own lock although a majority is up.
fn slow_waits(history: &History, indexed: &IndexedHistory<'_>) -> Vec<Violation> {
    let waits = waits(history);
    let limit = wait_limit(history, &waits);
    let healthy_by_client: Vec<_> =
        (0..history.run.clients).map(|client| majority::healthy_spans(history, indexed, client)).collect();

    let mut violations = Vec::new();
    for wait in &waits {
        let Some(healthy) = healthy_by_client.get(wait.client) else { continue };
        let Some((from, to)) = wait.longest_part_within(healthy) else { continue };

        if to.saturating_sub(from) > limit {
            violations.push(slow_wait(&history.run, wait, (from, to)));
        }
    }

    violations
}

fn slow_wait(run: &Run, wait: &Wait, (from, to): Span) -> Violation {
    Violation {
        rule: Rule::Liveness,
        blocked_lock: None,
        open_detail: None,
        detail: format!(
            "client {} waited for the free lock {} for {}, although a majority of the nodes had been healthy \
             for {}",
            wait.client,
            own_lock(wait.client),
            between(from, to),
            between(0, majority::recovery(run)),
        ),
        span: (from, to),
        holds: vec![(wait.client, wait.hold)],
    }
}

/// Clients that miss a lock or do not exit after the faults.
fn after_faults(indexed: &IndexedHistory<'_>) -> Vec<Violation> {
    let Some(faults_repaired) = indexed.faults_repaired else { return Vec::new() };

    let mut violations = Vec::new();
    for process in indexed.last_processes() {
        for name in &indexed.names {
            violations.extend(missed_lock(process, name, faults_repaired));
        }

        if process.ended_at.is_none() {
            violations.push(violation(process, faults_repaired, "did not exit"));
        }
    }

    violations
}

fn missed_lock(process: &Process<'_>, name: &str, faults_repaired: u64) -> Option<Violation> {
    let belongs_to_other_client = is_own_lock(name) && name != own_lock(process.client);
    if belongs_to_other_client {
        return None;
    }

    if process.acquired.iter().any(|&(acquired, at)| acquired == name && at >= faults_repaired) {
        return None;
    }

    let failure = match process.given_up.get(name) {
        Some(error) => format!("did not acquire {name}: {error}"),
        None => format!("did not acquire {name}"),
    };
    Some(violation(process, faults_repaired, &failure))
}

fn violation(process: &Process<'_>, faults_repaired: u64, what: &str) -> Violation {
    Violation {
        rule: Rule::Liveness,
        blocked_lock: None,
        open_detail: None,
        detail: format!("client {} {what} after the faults had ended", process.client),
        span: (faults_repaired, process.ended_at.unwrap_or(faults_repaired).max(faults_repaired)),
        holds: Vec::new(),
    }
}
