//! Finds the work outside a validity that overlapped the work of another holder.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::indexed::{ALLOWANCE, IndexedHistory, LateWork};
use crate::history::{Run, from_millis};
use crate::program::excuses::{Work, excuses};
use crate::text::{between, count};

/// Fewer overlaps within [`ALLOWANCE`] can come from scheduling delays, or from a holder that is
/// stopping.
const MIN_SHORT_OVERLAPS: usize = 5;

/// The late work that overlapped a hold or other late work. Readers may overlap each other.
pub(super) fn overlapping<'s, 'h>(indexed: &'s IndexedHistory<'h>) -> Vec<&'s LateWork<'h>> {
    let all = AllWork::new(indexed, &indexed.late_work);
    indexed.late_work.iter().filter(|work| all.overlaps(work, work.to)).collect()
}

/// The late overlaps that no injected pause or delayed `ok` explains. They prevent a pass.
pub(super) fn unexplained<'h>(run: &Run, indexed: &IndexedHistory<'h>) -> Vec<LateWork<'h>> {
    let mut parts: Vec<_> =
        indexed.late_work.iter().flat_map(|work| unexplained_parts(run, indexed, work)).collect();

    let all = AllWork::new(indexed, &parts);
    parts.retain(|work| all.overlaps(work, work.to));

    let holds: BTreeSet<_> = parts.iter().map(|work| (work.client, work.id)).collect();
    if holds.len() < MIN_SHORT_OVERLAPS {
        parts.retain(|work| work.is_whole_hold || all.overlaps_beyond_allowance(work));
    }

    parts.dedup_by_key(|work| (work.client, work.id));
    parts
}

/// The reason why late work prevents a pass.
pub(super) fn reason(run: &Run, indexed: &IndexedHistory<'_>) -> Option<String> {
    let late = unexplained(run, indexed);
    let longest = late.iter().max_by_key(|work| work.to - work.from)?;

    let advice = if late.iter().all(|work| was_starved(run, indexed, work)) {
        "the machine was overloaded; use a quieter machine or raise --ttl"
    } else if late.iter().all(|work| work.is_whole_hold) {
        "the work begins after the lock's validity; check the validity after the acquire"
    } else {
        "the work outlasts the lock's validity; renew the lock, stop in time, or raise the TTL"
    };

    Some(format!(
        "{} overlapped another one without a pause, and client {} was {} late: {advice}",
        count(late.len(), "hold", "holds"),
        longest.client,
        between(longest.from, longest.to)
    ))
}

/// Whether the client waited so long for a CPU that it may have missed a renewal.
fn was_starved(run: &Run, indexed: &IndexedHistory<'_>, work: &LateWork<'_>) -> bool {
    if indexed.kept_reporting(work.client, work.id, work.from) {
        return false;
    }

    let ttl = from_millis(run.ttl_millis);
    indexed.starved_time(work.client, work.from.saturating_sub(ttl), work.to) > ttl / 2
}

/// The parts of the late work that lie outside all excuses.
fn unexplained_parts<'h>(run: &Run, indexed: &IndexedHistory<'h>, late: &LateWork<'h>) -> Vec<LateWork<'h>> {
    let ttl = Duration::from_millis(run.ttl_millis);
    let work = Work { from: late.from, to: late.to, delay: late.delay, survived_until: late.from };

    let mut parts = Vec::new();
    let mut from = late.from;
    for (start, end) in excuses(&work, indexed.pauses(late.client), ttl) {
        parts.push(LateWork { from, to: start.min(late.to), ..*late });
        from = from.max(end);
    }
    parts.push(LateWork { from, ..*late });

    parts.retain(|part| part.from < part.to);
    parts
}

/// The intervals of all holds and of some late work, by the name of their lock.
#[derive(Default)]
struct AllWork<'h> {
    readers: BTreeMap<&'h str, Bounds>,
    writers: BTreeMap<&'h str, Bounds>,
}

impl<'h> AllWork<'h> {
    fn new(indexed: &IndexedHistory<'h>, late_work: &[LateWork<'h>]) -> Self {
        let mut all = Self::default();
        for hold in &indexed.holds {
            all.add(hold.name, hold.shared, hold.acquired_at, hold.certain_until);
        }
        for work in late_work {
            all.add(work.name, work.shared, work.from, work.to);
        }

        for bounds in all.readers.values_mut().chain(all.writers.values_mut()) {
            bounds.starts.sort_unstable();
            bounds.ends.sort_unstable();
        }

        all
    }

    fn add(&mut self, name: &'h str, shared: bool, from: u64, to: u64) {
        let by_name = if shared { &mut self.readers } else { &mut self.writers };
        let bounds = by_name.entry(name).or_default();
        bounds.starts.push(from);
        bounds.ends.push(to);
    }

    /// Whether a member overlaps another one, up to the time `until`.
    fn overlaps(&self, work: &LateWork<'h>, until: u64) -> bool {
        let writers = self.writers.get(work.name).map_or(0, |bounds| bounds.overlapping(work.from, until));
        if work.shared {
            return writers > 0;
        }

        let readers = self.readers.get(work.name).map_or(0, |bounds| bounds.overlapping(work.from, until));

        // The work itself is among the writers, unless it has no duration.
        let itself = usize::from(work.from < work.to);
        writers + readers > itself
    }

    /// Whether a member would overlap another one even if it had ended [`ALLOWANCE`] earlier.
    fn overlaps_beyond_allowance(&self, work: &LateWork<'h>) -> bool {
        let until = work.to.saturating_sub(ALLOWANCE);
        until > work.from && self.overlaps(work, until)
    }
}

/// The starts and the ends of intervals. Each list is sorted by itself, which is enough to count
/// overlaps.
#[derive(Default)]
struct Bounds {
    starts: Vec<u64>,
    ends: Vec<u64>,
}

impl Bounds {
    fn overlapping(&self, from: u64, to: u64) -> usize {
        let started = self.starts.partition_point(|&start| start <= to);
        let ended = self.ends.partition_point(|&end| end <= from);
        started.saturating_sub(ended)
    }
}
