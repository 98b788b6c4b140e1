//! Derives the TTL that sizes the faults from the validity that a program reports.

use std::time::Duration;

/// A shorter run has no room for the longest faults.
pub(crate) const MIN_RUN_TTLS: u32 = 4;
/// A random schedule of this length has room for each kind of fault.
pub(crate) const FULL_RUN_TTLS: u32 = 30;
/// The length of a fault that need not outlast a lock, unless the TTL is shorter.
pub(crate) const SHORT_FAULT: Duration = Duration::from_secs(2);
/// The tool waits for no longer validity unless its options say so. A program may report an endless
/// one.
pub(crate) const MAX_AWAITED_VALIDITY: Duration = Duration::from_secs(300);

/// The TTL that fits `validity`, unless the faults for `ttl` already outlast it.
pub(crate) fn longer_ttl(ttl: Duration, validity: Duration) -> Option<Duration> {
    // Long pauses and late grants exceed the TTL by at least a tenth.
    if validity <= ttl + ttl / 10 {
        return None;
    }

    // A validity is a little below its TTL, and varies. Rounding gives a seed the same schedule in
    // each run.
    let has_fraction = validity.subsec_nanos() > 0;
    Some(Duration::from_secs(validity.as_secs() + u64::from(has_fraction)))
}
