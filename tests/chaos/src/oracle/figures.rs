//! Computes the statistics of a run.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::indexed::{Added, Effect, IndexedHistory, Sets};
use super::{Figures, OwnLocks, Percentiles, Terms, Updates, evidence, late_work, liveness, majority};
use crate::history::{ELECTION, Event, History, Write, is_own_lock};
use crate::text::loss_reason;

pub(super) fn figures(history: &History, indexed: &IndexedHistory<'_>) -> Figures {
    let added = || indexed.holds.iter().flat_map(|hold| &hold.added);
    let shared = || indexed.holds.iter().filter(|hold| !is_own_lock(hold.name));
    let lengths =
        shared().map(|hold| between(hold.acquired_at, hold.late_until.unwrap_or(hold.certain_until)));
    let uncovered = indexed.late_work.iter().filter(|work| work.is_whole_hold);
    let effective = || indexed.faults.iter().filter(|fault| fault.effect == Effect::Seen);
    Figures {
        acquired: indexed.entries().count(),
        handovers: evidence::handovers(&history.run, indexed).len(),
        late_overlaps: late_work::overlapping(indexed).len(),
        unexplained_overlaps: late_work::unexplained(&history.run, indexed).len(),
        given_up: indexed.given_up,
        lost: count(indexed.holds.iter().filter_map(|hold| hold.lost.map(|loss| loss_reason(loss.why)))),
        faults: count(effective().map(|fault| fault.kind)),
        faults_without_effect: indexed.faults.iter().filter(|fault| !fault.failed && !fault.counts()).count(),
        faults_failed: indexed.faults_failed,
        waits: percentiles(shared().map(|hold| between(hold.wanted_at, hold.acquired_at))),
        holds: percentiles(lengths.chain(uncovered.map(|work| between(work.from, work.to)))),
        own: own_locks(history, indexed),
        fenced: updates(indexed, added(), |added| added.fenced, |sets, added| sets.miss_fenced(added)),
        unfenced: updates(indexed, added(), |added| added.unfenced, |sets, added| sets.miss_unfenced(added)),
        recovery: recovery(indexed),
        terms: terms(indexed),
    }
}

fn own_locks(history: &History, indexed: &IndexedHistory<'_>) -> Option<OwnLocks> {
    let waits = liveness::waits(history);
    let (first, last) =
        (waits.iter().map(|wait| wait.from).min()?, history.events.last().map_or(0, Event::at));
    let healthy_time = |client| {
        let spans = majority::is_up(history, indexed, client).into_iter();
        spans.map(|(from, to)| to.min(last).saturating_sub(from.max(first))).sum::<u64>()
    };
    let whole = last.saturating_sub(first).max(1) as f64 * history.run.clients as f64;
    Some(OwnLocks {
        waits: percentiles(waits.iter().map(|wait| between(wait.from, wait.to))),
        healthy_share: (0..history.run.clients).map(healthy_time).sum::<u64>() as f64 / whole,
    })
}

fn terms(indexed: &IndexedHistory<'_>) -> Option<Terms> {
    let names = indexed.by_name();
    let terms = names.get(ELECTION)?;
    let clients: BTreeSet<usize> = terms.iter().map(|term| term.client).collect();
    let lasted = terms.iter().map(|term| between(term.acquired_at, term.certain_until));
    let pairs = terms.iter().zip(terms.iter().skip(1));
    Some(Terms {
        count: terms.len(),
        clients: clients.len(),
        lost: terms.iter().filter(|term| term.lost.is_some()).count(),
        lasted: percentiles(lasted),
        between: percentiles(pairs.map(|(one, next)| between(one.certain_until, next.acquired_at))),
    })
}

fn between(from: u64, to: u64) -> Duration {
    Duration::from_nanos(to.saturating_sub(from))
}

fn count<'a>(what: impl Iterator<Item = &'a str>) -> Vec<(String, usize)> {
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for one in what {
        *counts.entry(one).or_default() += 1;
    }
    counts.into_iter().map(|(one, count)| (one.to_owned(), count)).collect()
}

/// Uses the nearest-rank method.
fn percentiles(durations: impl Iterator<Item = Duration>) -> Percentiles {
    let mut sorted: Vec<Duration> = durations.collect();
    sorted.sort_unstable();
    let at = |percent: usize| {
        let rank = (sorted.len() * percent).div_ceil(100);
        sorted.get(rank.saturating_sub(1)).copied().unwrap_or_default()
    };
    Percentiles { p50: at(50), p90: at(90), p99: at(99), max: at(100) }
}

fn updates<'a>(
    indexed: &IndexedHistory<'_>,
    added: impl Iterator<Item = &'a Added<'a>>,
    write: fn(&Added<'_>) -> Write,
    miss: fn(&Sets<'_>, &Added<'_>) -> bool,
) -> Updates {
    let mut updates = Updates::default();
    for added in added {
        match write(added) {
            Write::Done => updates.done += 1,
            Write::Refused => updates.refused += 1,
            Write::NotTried => {}
        }
        // Lost updates are known only at the end of the run.
        updates.lost += usize::from(indexed.sets.as_ref().is_some_and(|sets| miss(sets, added)));
    }
    updates
}

/// The time from the end of the last fault until every client has acquired a lock.
fn recovery(indexed: &IndexedHistory<'_>) -> Option<Duration> {
    let end = indexed.faults.iter().map(|fault| fault.healed_at.unwrap_or(fault.at)).max()?;
    let first_after = |acquired: &[(&str, u64)]| acquired.iter().map(|(_, at)| *at).find(|at| *at >= end);
    let mut last = end;
    for process in indexed.last_processes() {
        last = last.max(first_after(&process.acquired)?);
    }
    Some(Duration::from_nanos(last - end))
}
