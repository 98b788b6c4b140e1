//! Computes the statistics of a run.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::indexed::{Added, Fault, Hold, IndexedHistory, Sets};
use super::{Figures, OwnLocks, Percentiles, Terms, Updates, evidence, late_work, liveness, majority};
use crate::history::{ELECTION, Event, History, Write, is_own_lock};
use crate::text::loss_reason;

pub(super) fn figures(history: &History, indexed: &IndexedHistory<'_>) -> Figures {
    let losses = indexed.holds.iter().filter_map(|hold| hold.lost);
    let seen_faults = indexed.effective_faults();

    Figures {
        acquired: indexed.entries().count(),
        handovers: evidence::handovers(&history.run, indexed).len(),
        late_overlaps: late_work::overlapping(indexed).len(),
        unexplained_overlaps: late_work::unexplained(&history.run, indexed).len(),
        given_up: indexed.given_up,
        lost: count_each(losses.map(|loss| loss_reason(loss.why))),
        faults: count_each(seen_faults.map(|fault| fault.kind)),
        faults_without_effect: indexed.faults.iter().filter(|fault| !fault.failed && !fault.counts()).count(),
        faults_failed: indexed.faults_failed,
        waits: percentiles(contested_holds(indexed).map(|hold| between(hold.wanted_at, hold.acquired_at))),
        holds: hold_times(indexed),
        own: own_locks(history, indexed),
        fenced: updates(indexed, |added| added.fenced, Sets::miss_fenced),
        unfenced: updates(indexed, |added| added.unfenced, Sets::miss_unfenced),
        recovery: recovery(indexed),
        terms: terms(indexed),
    }
}

fn contested_holds<'a, 'h>(indexed: &'a IndexedHistory<'h>) -> impl Iterator<Item = &'a Hold<'h>> {
    indexed.holds.iter().filter(|hold| !is_own_lock(hold.name))
}

/// The lengths of the contested holds, including their late work.
fn hold_times(indexed: &IndexedHistory<'_>) -> Percentiles {
    let covered = contested_holds(indexed)
        .map(|hold| between(hold.acquired_at, hold.late_until.unwrap_or(hold.certain_until)));
    let uncovered = indexed.uncovered_holds().map(|work| between(work.from, work.to));

    percentiles(covered.chain(uncovered))
}

fn own_locks(history: &History, indexed: &IndexedHistory<'_>) -> Option<OwnLocks> {
    let waits = liveness::waits(history);
    let start = waits.iter().map(|wait| wait.from).min()?;
    let end = history.events.last().map_or(0, Event::at);

    // Each client has its own view of the nodes, so both times are sums over the clients.
    let total_time = end.saturating_sub(start).max(1) as f64 * history.run.clients as f64;
    let mut healthy_time = 0;
    for client in 0..history.run.clients {
        for (from, to) in majority::healthy_spans(history, indexed, client) {
            healthy_time += to.min(end).saturating_sub(from.max(start));
        }
    }

    Some(OwnLocks {
        waits: percentiles(waits.iter().map(|wait| between(wait.from, wait.to))),
        healthy_share: healthy_time as f64 / total_time,
    })
}

fn terms(indexed: &IndexedHistory<'_>) -> Option<Terms> {
    let holds_by_name = indexed.by_name();
    let terms = holds_by_name.get(ELECTION)?;

    let leaders: BTreeSet<usize> = terms.iter().map(|term| term.client).collect();
    let lengths = terms.iter().map(|term| between(term.acquired_at, term.certain_until));
    let gaps = terms.windows(2).map(|pair| between(pair[0].certain_until, pair[1].acquired_at));

    Some(Terms {
        count: terms.len(),
        clients: leaders.len(),
        lost: terms.iter().filter(|term| term.lost.is_some()).count(),
        lasted: percentiles(lengths),
        between: percentiles(gaps),
    })
}

fn between(from: u64, to: u64) -> Duration {
    Duration::from_nanos(to.saturating_sub(from))
}

/// How often each label occurs, in alphabetical order.
fn count_each<'a>(labels: impl Iterator<Item = &'a str>) -> Vec<(String, usize)> {
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for label in labels {
        *counts.entry(label).or_default() += 1;
    }

    counts.into_iter().map(|(label, count)| (label.to_owned(), count)).collect()
}

fn percentiles(durations: impl Iterator<Item = Duration>) -> Percentiles {
    let mut sorted: Vec<Duration> = durations.collect();
    sorted.sort_unstable();

    Percentiles {
        p50: percentile(&sorted, 50),
        p90: percentile(&sorted, 90),
        p99: percentile(&sorted, 99),
        max: percentile(&sorted, 100),
    }
}

/// Uses the nearest-rank method.
fn percentile(sorted: &[Duration], percent: usize) -> Duration {
    let rank = (sorted.len() * percent).div_ceil(100);
    sorted.get(rank.saturating_sub(1)).copied().unwrap_or_default()
}

/// Counts the updates of one of the two sets.
fn updates<'h>(
    indexed: &IndexedHistory<'h>,
    outcome: fn(&Added<'_>) -> Write,
    is_missing: fn(&Sets<'h>, &Added<'_>) -> bool,
) -> Updates {
    let mut updates = Updates::default();

    for added in indexed.holds.iter().flat_map(|hold| &hold.added) {
        match outcome(added) {
            Write::Done => updates.done += 1,
            Write::Refused => updates.refused += 1,
            Write::NotTried => {}
        }

        // Lost updates are known only at the end of the run.
        if let Some(sets) = &indexed.sets
            && is_missing(sets, added)
        {
            updates.lost += 1;
        }
    }

    updates
}

/// The time from the end of the last fault until every client has acquired a lock.
fn recovery(indexed: &IndexedHistory<'_>) -> Option<Duration> {
    let faults_end = indexed.faults.iter().map(Fault::recorded_end).max()?;

    let mut recovered_at = faults_end;
    for process in indexed.last_processes() {
        let &(_, acquired_at) = process.acquired.iter().find(|&&(_, at)| at >= faults_end)?;
        recovered_at = recovered_at.max(acquired_at);
    }

    Some(between(faults_end, recovered_at))
}
