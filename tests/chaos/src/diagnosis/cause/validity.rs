//! Compares the validity that the clients report with the TTL of their keys.

use super::expiry::ttl;
use crate::diagnosis::attempt::Acquisition;
use crate::diagnosis::timeline::Hold;
use crate::diagnosis::trace::{Access, Trace};

/// The time by which the validity exceeds the TTL in most holds of a lock.
///
/// A single hold cannot tell a validity that is too long from one that starts too late.
pub(super) fn usual_excess(trace: &Trace<'_>, holder: &Acquisition<'_>) -> Option<u64> {
    let timeline = &trace.timeline;
    let excess = |hold: &Hold<'_>| {
        let sets_ttl = |access: &&Access<'_>| {
            access.client == hold.client && access.key() == holder.key && access.operation.ttl().is_some()
        };
        let since = hold.entered.saturating_sub(2 * timeline.ttl);
        let write = trace.between(since, hold.ended).iter().rfind(sets_ttl)?;
        // The latest time from which the client can have counted.
        let start = if write.sent <= hold.entered { hold.entered } else { hold.ended };
        Some(hold.valid_until.saturating_sub(start).saturating_sub(ttl(write)?))
    };
    let is_reported = |hold: &&Hold<'_>| hold.name == holder.hold.name && hold.valid_until > hold.ended;
    let mut all: Vec<_> = timeline.holds.iter().filter(is_reported).filter_map(excess).collect();
    all.sort_unstable();
    // The reports themselves take a moment.
    all.get(all.len() / 2).copied().filter(|&excess| excess > timeline.ttl / 200)
}
