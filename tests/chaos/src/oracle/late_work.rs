//! Finds the work outside a validity that overlapped the work of another holder.

use std::collections::BTreeMap;

use super::indexed::{IndexedHistory, LateWork};
use crate::history::Run;

/// The late work that overlapped a hold or other late work. Readers may overlap each other.
pub(super) fn overlapping<'s, 'h>(indexed: &'s IndexedHistory<'h>) -> Vec<&'s LateWork<'h>> {
    let held =
        indexed.holds.iter().map(|hold| (hold.name, hold.shared, hold.acquired_at, hold.certain_until));
    let late = indexed.late_work.iter().map(|work| (work.name, work.shared, work.from, work.to));
    // The starts and the ends of all work, by name and by mode.
    let mut bounds: BTreeMap<_, [Vec<u64>; 2]> = BTreeMap::new();
    for (name, shared, from, to) in held.chain(late) {
        let [starts, ends] = bounds.entry((name, shared)).or_default();
        starts.push(from);
        ends.push(to);
    }
    bounds.values_mut().flatten().for_each(|times| times.sort_unstable());
    let overlaps_another = |work: &&LateWork<'h>| {
        let count = |shared| {
            bounds.get(&(work.name, shared)).map_or(0, |[starts, ends]| {
                let ended = ends.partition_point(|&end| end <= work.from);
                starts.partition_point(|&start| start <= work.to).saturating_sub(ended)
            })
        };
        let itself = usize::from(work.from < work.to);
        if work.shared { count(false) > 0 } else { count(false) + count(true) > itself }
    };
    indexed.late_work.iter().filter(overlaps_another).collect()
}

/// Counts the late overlaps that no pause, stall or delayed `ok` explains.
pub(super) fn unexplained(run: &Run, indexed: &IndexedHistory<'_>) -> usize {
    let is_explained = |work: &LateWork<'_>| {
        // A pause shortly before `enter` may have begun after the acquire.
        let since = work.entered.saturating_sub(run.ttl_millis.saturating_mul(1_000_000));
        work.was_delayed || indexed.could_run_at(work.client, since, work.to) > since
    };
    overlapping(indexed).into_iter().filter(|work| !is_explained(work)).count()
}
