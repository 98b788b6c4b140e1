//! Compares the validity that the clients report with the TTL of their keys.

use crate::diagnosis::attempt::Acquisition;
use crate::diagnosis::timeline::Hold;
use crate::diagnosis::trace::{Key, Trace};

/// The time by which the validity exceeds the TTL in most holds of a lock.
///
/// A single hold cannot tell a validity that is too long from one that starts too late.
pub(super) fn usual_excess(trace: &Trace<'_>, holder: &Acquisition<'_>) -> Option<u64> {
    let timeline = &trace.timeline;
    let holds =
        timeline.holds.iter().filter(|hold| hold.name == holder.hold.name && hold.has_reported_validity());

    let mut excesses: Vec<_> = holds.filter_map(|hold| excess(trace, hold, holder.key)).collect();
    excesses.sort_unstable();
    let median = *excesses.get(excesses.len() / 2)?;

    // The reports themselves take a moment.
    if median <= timeline.ttl / 200 {
        return None;
    }

    Some(median)
}

/// The least time by which the validity of one hold exceeds its last TTL.
fn excess(trace: &Trace<'_>, hold: &Hold<'_>, key: Key<'_>) -> Option<u64> {
    let since = hold.entered.saturating_sub(2 * trace.timeline.ttl);
    let mut accesses = trace.on_key(hold.client, key, since, hold.ended);
    let write = accesses.rfind(|access| access.operation.ttl().is_some())?;
    let ttl = write.operation.ttl_nanos()?;

    // The latest time from which the client can have counted.
    let start = if write.sent <= hold.entered { hold.entered } else { hold.ended };
    let validity = hold.valid_until.saturating_sub(start);

    Some(validity.saturating_sub(ttl))
}
