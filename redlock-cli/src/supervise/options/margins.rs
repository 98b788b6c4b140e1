//! How long before the end of the lock's validity a command must stop.

use std::time::Duration;

/// The shortest time between SIGKILL and the end of the validity.
const MIN_KILL_MARGIN: Duration = Duration::from_millis(50);

/// The shortest TTL whose second half holds the default grace and the kill margin.
const MIN_TTL: Duration = Duration::from_millis(200);

/// When a command gets SIGTERM and SIGKILL, counted back from the end of the validity.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Margins {
    /// The time between SIGTERM and SIGKILL.
    pub(crate) grace: Duration,
    /// The time between SIGKILL and the end: a killed process takes a moment to disappear.
    pub(crate) kill: Duration,
    ttl: Duration,
}

impl Margins {
    /// The default grace is a quarter of the TTL. Both margins together leave at least half of the
    /// TTL to renewals. These come every third of it, so some may fail.
    pub(crate) fn new(ttl: Duration, grace: Option<Duration>) -> Result<Self, String> {
        if ttl < MIN_TTL {
            return Err(format!(
                "a TTL of {ttl:?} is too short to end a command in time; give --ttl 200ms or more"
            ));
        }

        let max_grace = Self::max_grace(ttl);
        if let Some(grace) = grace
            && grace > max_grace
        {
            return Err(format!(
                "--grace {grace:?} is too long for a TTL of {ttl:?}; it must be at most {max_grace:?}, or --ttl at least {:?} \
                 (with a --max-ttl that allows it)",
                Self::ttl_for(grace)
            ));
        }

        Ok(Self { grace: grace.unwrap_or(ttl / 4), kill: Self::kill(ttl), ttl })
    }

    /// A TTL that allows this grace.
    fn ttl_for(grace: Duration) -> Duration {
        // Half of the TTL must hold the grace and the kill margin. That margin is its minimum, or
        // up to a tenth of the TTL.
        let with_min_margin = grace.saturating_add(MIN_KILL_MARGIN).saturating_mul(2);
        let with_a_tenth = grace.saturating_mul(5) / 2;
        with_min_margin.max(with_a_tenth)
    }

    /// The time between SIGKILL and the end of the validity.
    fn kill(ttl: Duration) -> Duration {
        (ttl / 10).clamp(MIN_KILL_MARGIN, Duration::from_secs(1))
    }

    /// The longest grace that leaves half of the TTL to renewals.
    pub(crate) fn max_grace(ttl: Duration) -> Duration {
        (ttl / 2).saturating_sub(Self::kill(ttl))
    }

    /// The time between SIGTERM and the end.
    pub(crate) fn terminate(&self) -> Duration {
        self.grace + self.kill
    }

    /// The time between the end and the moment when the front kills everything, unless the keeper
    /// has done so.
    pub(crate) fn front_kill(&self) -> Duration {
        self.kill * 3 / 4
    }

    /// How often to check whether a renewal has moved the end.
    pub(crate) fn check_interval(&self) -> Duration {
        (self.ttl / 10).min(Duration::from_secs(1))
    }

    /// Whether this is enough validity to start a command with.
    pub(crate) fn allow_start(&self, remaining: Duration) -> bool {
        remaining > self.terminate() + self.check_interval()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn ms(millis: u64) -> Duration {
        Duration::from_millis(millis)
    }

    #[test]
    fn advised_ttl_allows_the_grace() {
        for grace in [51, 100, 199, 200, 4_000, 60_000].map(ms) {
            assert!(Margins::new(Margins::ttl_for(grace), Some(grace)).is_ok(), "{grace:?}");
        }
    }

    #[test]
    fn half_of_the_ttl_is_left_for_renewals_that_fail() {
        let margins = Margins::new(ms(10_000), None).unwrap();
        assert_eq!((margins.grace, margins.kill, margins.terminate()), (ms(2_500), ms(1_000), ms(3_500)));
        assert_eq!(Margins::new(ms(10_000), Some(ms(4_000))).unwrap().terminate(), ms(5_000));
        let refused = Margins::new(ms(10_000), Some(ms(4_002))).unwrap_err();
        assert!(refused.contains("at most 4s") && refused.contains("at least 10.005s"), "{refused}");
        assert!(Margins::new(ms(10_005), Some(ms(4_002))).is_ok());
        assert_eq!(Margins::new(ms(200), None).unwrap().terminate(), ms(100));
        assert!(Margins::new(ms(199), None).is_err());
        assert!(Margins::new(ms(10), Some(ms(0))).is_err());
    }
}
