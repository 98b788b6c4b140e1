//! Keeps new locks off a server that evicts keys.
//!
//! An evicted lock leaves no trace: its key is missing, but the server's marker usually stays. The
//! server would grant that lock again while its holder still relies on it. Renewals stay safe,
//! because they count only for an owner who has not lost the lock.

use std::time::Duration;

use crate::id::Instant;

/// The result of the checks of a running server's eviction settings.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Eviction {
    /// No lock that may still be held has been at risk.
    #[default]
    Off,
    /// The latest check found that the server evicts.
    On,
    /// The server has stopped evicting. Any lock that it evicted ends by this time.
    Stopped { safe_at: Instant },
}

/// The reason why a server's grants of new locks do not count.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum EvictionRisk {
    /// The server evicts.
    Current,
    /// A lock that the server has evicted may be held for this much longer.
    Recent(Duration),
}

impl Eviction {
    /// The state after a check that ended at `now`. No lock outlasts its last renewal by more than
    /// `longest_lock`.
    ///
    /// The wait starts with the first check that finds no eviction, because the server may have
    /// evicted a lock at any time until then.
    pub(crate) fn after_check(self, evicts: bool, now: Instant, longest_lock: Duration) -> Self {
        if evicts {
            return Self::On;
        }

        match self {
            Self::On => Self::Stopped { safe_at: now.saturating_add(longest_lock) },
            Self::Stopped { safe_at } if now < safe_at => self,
            Self::Stopped { .. } | Self::Off => Self::Off,
        }
    }

    /// Why the server must not grant a new lock at this time, or `None` if it may.
    pub(crate) fn risk(self, now: Instant) -> Option<EvictionRisk> {
        match self {
            Self::On => Some(EvictionRisk::Current),
            Self::Stopped { safe_at } if now < safe_at => {
                Some(EvictionRisk::Recent(safe_at.saturating_since(now)))
            }
            Self::Stopped { .. } | Self::Off => None,
        }
    }
}

/// Whether a memcached may have dropped a live item since its start, according to its counters.
///
/// Every version counts its `evictions`, so a missing number proves nothing. Moving a page of memory
/// to another item size drops items for which there is no room, and items that stay in use. Their
/// counters depend on the version and on the settings.
#[cfg(feature = "memcached")]
pub(crate) fn may_have_evicted(evictions: Option<u64>, dropped_by_moves: [Option<u64>; 2]) -> bool {
    evictions != Some(0) || dropped_by_moves.into_iter().flatten().any(|count| count > 0)
}

#[cfg(test)]
mod tests {
    use super::super::tests::at;
    use super::*;

    const LONGEST_LOCK: Duration = Duration::from_secs(30);

    /// The state after checks at these times, in milliseconds.
    fn after(checks: &[(u64, bool)]) -> Eviction {
        let check = |state: Eviction, &(time, evicts)| state.after_check(evicts, at(time), LONGEST_LOCK);
        checks.iter().fold(Eviction::default(), check)
    }

    #[test]
    fn eviction_lasts_until_a_check_finds_none() {
        assert_eq!(after(&[(0, false)]).risk(at(0)), None);
        assert_eq!(after(&[(0, true)]).risk(at(999_000)), Some(EvictionRisk::Current));
        assert_eq!(after(&[(0, true), (1, false), (2, true)]), Eviction::On);
    }

    #[test]
    fn evicted_locks_end_before_the_next_grant() {
        let stopped = after(&[(0, true), (5_000, false), (34_999, false)]);

        assert_eq!(stopped.risk(at(34_999)), Some(EvictionRisk::Recent(Duration::from_millis(1))));
        assert_eq!(stopped.risk(at(35_000)), None);
        assert_eq!(stopped.after_check(false, at(35_000), LONGEST_LOCK), Eviction::Off);
    }

    #[test]
    #[cfg(feature = "memcached")]
    fn only_zero_counters_rule_out_an_eviction() {
        assert!(!may_have_evicted(Some(0), [Some(0); 2]));
        assert!(!may_have_evicted(Some(0), [None; 2]));

        assert!(may_have_evicted(Some(1), [Some(0); 2]));
        assert!(may_have_evicted(Some(0), [Some(1), Some(0)]));
        assert!(may_have_evicted(Some(0), [None, Some(1)]));
        assert!(may_have_evicted(None, [Some(0); 2]));
    }
}
