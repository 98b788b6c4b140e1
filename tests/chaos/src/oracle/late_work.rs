//! Finds the work outside a validity that overlapped the work of another holder.

use std::collections::BTreeMap;

use super::indexed::{ALLOWANCE, IndexedHistory, LateWork};
use crate::history::{Run, from_millis, nanos};
use crate::program::time_to_stop;
use crate::text::{between, count};

/// Fewer overlaps within [`ALLOWANCE`] can come from scheduling delays, or from a holder that is stopping.
const MIN_SHORT_OVERLAPS: usize = 5;

/// The late work that overlapped a hold or other late work. Readers may overlap each other.
pub(super) fn overlapping<'s, 'h>(indexed: &'s IndexedHistory<'h>) -> Vec<&'s LateWork<'h>> {
    let all = AllWork::new(indexed, &indexed.late_work);
    indexed.late_work.iter().filter(|work| all.overlaps(work, work.to)).collect()
}

/// The late overlaps that no injected pause or delayed `ok` explains. They prevent a pass.
pub(super) fn unexplained<'h>(run: &Run, indexed: &IndexedHistory<'h>) -> Vec<LateWork<'h>> {
    let mut parts: Vec<_> =
        indexed.late_work.iter().filter_map(|work| unexplained_part(run, indexed, work)).collect();
    let all = AllWork::new(indexed, &parts);
    parts.retain(|work| all.overlaps(work, work.to));
    if parts.len() < MIN_SHORT_OVERLAPS {
        parts.retain(|work| {
            let until = work.to.saturating_sub(ALLOWANCE);
            work.is_whole_hold || until > work.from && all.overlaps(work, until)
        });
    }
    parts
}

/// The reason why late work prevents a pass.
pub(super) fn reason(run: &Run, indexed: &IndexedHistory<'_>) -> Option<String> {
    let (late, ttl) = (unexplained(run, indexed), from_millis(run.ttl_millis));
    let longest = late.iter().max_by_key(|work| work.to - work.from)?;
    let was_starved = |work: &LateWork<'_>| {
        !indexed.kept_reporting(work.client, work.id, work.from)
            && indexed.starved_time(work.client, work.from.saturating_sub(ttl), work.to) > ttl / 2
    };
    let advice = if late.iter().all(was_starved) {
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

/// The first part of the late work that lies outside all excuses.
fn unexplained_part<'h>(
    run: &Run,
    indexed: &IndexedHistory<'h>,
    work: &LateWork<'h>,
) -> Option<LateWork<'h>> {
    let ttl = std::time::Duration::from_millis(run.ttl_millis);
    // A pause during the last TTL of the validity may have prevented a renewal, or have followed the acquire.
    let is_recent = |&(_, to): &(u64, u64)| to.saturating_add(nanos(ttl)) >= work.from;
    let mut pauses: Vec<_> = indexed.pauses(work.client).chain(work.delay).filter(is_recent).collect();
    pauses.sort_unstable();
    let (mut from, mut to) = (work.from, work.to);
    for (start, end) in pauses {
        if start > from {
            to = to.min(start);
            break;
        }
        from = from.max(end.saturating_add(nanos(time_to_stop(ttl))));
    }
    (from < to).then_some(LateWork { from, to, ..*work })
}

/// The sorted starts and ends of all holds and of some late work, by name and by mode.
struct AllWork<'h>(BTreeMap<(&'h str, bool), [Vec<u64>; 2]>);

impl<'h> AllWork<'h> {
    fn new(indexed: &IndexedHistory<'h>, late_work: &[LateWork<'h>]) -> Self {
        let held =
            indexed.holds.iter().map(|hold| (hold.name, hold.shared, hold.acquired_at, hold.certain_until));
        let late = late_work.iter().map(|work| (work.name, work.shared, work.from, work.to));
        let mut bounds: BTreeMap<_, [Vec<u64>; 2]> = BTreeMap::new();
        for (name, shared, from, to) in held.chain(late) {
            let [starts, ends] = bounds.entry((name, shared)).or_default();
            starts.push(from);
            ends.push(to);
        }
        bounds.values_mut().flatten().for_each(|times| times.sort_unstable());
        Self(bounds)
    }

    /// Whether a member overlaps another one, up to the time `until`.
    fn overlaps(&self, work: &LateWork<'h>, until: u64) -> bool {
        let count = |shared| {
            self.0.get(&(work.name, shared)).map_or(0, |[starts, ends]| {
                let ended = ends.partition_point(|&end| end <= work.from);
                starts.partition_point(|&start| start <= until).saturating_sub(ended)
            })
        };
        let itself = usize::from(work.from < work.to);
        if work.shared { count(false) > 0 } else { count(false) + count(true) > itself }
    }
}
