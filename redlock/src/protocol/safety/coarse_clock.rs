//! Keeps fencing tokens rising on a node that has neither a precise clock nor the restart guard.
//!
//! A node that loses a fencing counter restarts it from the current time. But memcached reports its
//! time in whole seconds, and each process rounds differently. Our estimate of its time can
//! therefore go back by seconds across a quick restart or flush, and tokens would go back with it.
//! To avoid that, tokens follow the client's wall clock, which is more precise. The node's time is
//! used only if the two are far apart.

use crate::protections::Protections;

/// How far the client's wall clock may be from the estimated node time and still be used, in
/// microseconds. The estimate is off by less than 3 s, and the machines' clocks may differ by
/// another 1 s.
const MAX_DISTANCE_MICROS: u64 = 4_000_000;

/// The time from which fencing tokens are derived. All times are microseconds since 1970.
pub(crate) fn token_time(node_time: u64, wall_time: u64, protections: &Protections) -> u64 {
    if !protections.fence_coarse_clock() || wall_time.abs_diff(node_time) > MAX_DISTANCE_MICROS {
        return node_time;
    }

    wall_time
}

/// The microseconds to add to [`token_time`]: one second if the fencing counter is missing
/// (`counter` is 0), and otherwise none.
///
/// The extra second is needed because a client whose clock is up to a second ahead of ours may have
/// set the lost counter. Nothing is added for an existing counter, so that the clock can catch up
/// with it before the next data loss.
#[cfg(feature = "memcached")]
pub(crate) fn lead(counter: u64, protections: &Protections) -> u64 {
    if counter == 0 && protections.fence_coarse_clock() { 1_000_000 } else { 0 }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: u64 = 1_700_000_000_000_000;

    #[test]
    fn error_of_the_estimate_moves_no_token() {
        for estimate in [NOW - 3_750_000, NOW, NOW + 2_750_000] {
            assert_eq!(token_time(estimate, NOW, &Protections::default()), NOW);
        }
    }

    #[test]
    fn distant_wall_clock_is_ignored() {
        for wall_time in [0, NOW - 4_000_001, NOW + 4_000_001, u64::MAX] {
            assert_eq!(token_time(NOW, wall_time, &Protections::default()), NOW);
        }
    }

    #[test]
    fn wall_clock_counts_up_to_four_seconds_away() {
        for wall_time in [NOW - 4_000_000, NOW + 4_000_000] {
            assert_eq!(token_time(NOW, wall_time, &Protections::default()), wall_time);
        }
    }

    #[test]
    #[cfg(feature = "memcached")]
    fn only_a_missing_counter_starts_a_second_ahead() {
        assert_eq!(lead(0, &Protections::default()), 1_000_000);
        assert_eq!(lead(NOW, &Protections::default()), 0);
    }
}
