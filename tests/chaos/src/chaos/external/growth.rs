//! Finds a renewal that adds to the remaining TTL. After a crash, such a key blocks its lock for
//! long.
//!
//! A long TTL alone shows nothing, because the program may have its own. So the TTL must also keep
//! rising.

use std::collections::BTreeMap;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::Duration;

use super::Program;
use crate::chaos::session::direct_urls;
use crate::fleet::ask;

/// A constant TTL seems to rise at its first renewal, and perhaps once more after a late sample.
const MIN_RISES: usize = 3;
/// The number of keys that are sampled at a time.
const MAX_KEYS: usize = 4;
const MIN_INTERVAL: Duration = Duration::from_millis(100);
const TIMEOUT: Duration = Duration::from_secs(1);

/// The remaining TTL of one key during one hold.
struct Growth {
    level: Duration,
    rises: usize,
}

impl Growth {
    fn record(&mut self, remaining: Duration, ttl: Duration) {
        if remaining > self.level + ttl / 2 {
            self.level = remaining;
            self.rises += 1;
        }
    }

    fn exceeds(&self, longest_ttl: Duration) -> bool {
        self.rises >= MIN_RISES && self.level / 2 > longest_ttl
    }
}

impl Program<'_> {
    /// Samples the keys of long holds until the phase has finished.
    pub(super) fn watch_ttls(&self, finished: &Receiver<()>) {
        // A wrong clock changes the remaining TTL too.
        let plan = &self.session.plan;
        if plan.kinds.iter().any(|kind| kind.moves_clock()) {
            return;
        }

        let interval = (plan.ttl / 4).max(MIN_INTERVAL);
        let mut growths = BTreeMap::new();
        while finished.recv_timeout(interval) == Err(RecvTimeoutError::Timeout) {
            let keys = self.copies.held_keys(interval);
            growths.retain(|key, _| keys.contains(key));

            for key in keys.into_iter().take(MAX_KEYS) {
                let Some(remaining) = self.remaining_ttl(key.node, &key.name) else { continue };
                let hold = key.hold;
                let growth = growths.entry(key).or_insert(Growth { level: remaining, rises: 0 });

                growth.record(remaining, plan.ttl);
                if growth.exceeds(plan.max_ttl.max(self.copies.max_validity())) {
                    self.copies.record_grown_ttl(hold, growth.level);
                }
            }
        }
    }

    fn remaining_ttl(&self, node: usize, key: &str) -> Option<Duration> {
        let urls = direct_urls(&*self.session.fleet);
        let millis = ask(urls.get(node)?, &["PTTL", key], TIMEOUT).ok()?.as_i64()?;

        u64::try_from(millis).ok().map(Duration::from_millis)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The samples and the longest TTL are seconds. The TTL of the run is 2 s.
    fn has_grown(samples: &[u64], longest_ttl: u64) -> bool {
        let mut growth = Growth { level: Duration::from_secs(samples[0]), rises: 0 };
        for &sample in samples {
            growth.record(Duration::from_secs(sample), Duration::from_secs(2));
        }
        growth.exceeds(Duration::from_secs(longest_ttl))
    }

    #[test]
    fn rising_ttl_must_stay_near_the_validity() {
        assert!(has_grown(&[2, 3, 4, 5, 6, 7, 8], 2));
        assert!(!has_grown(&[2, 3, 4, 5, 6, 7, 8], 8));
    }

    #[test]
    fn constant_long_ttl_is_no_growth() {
        assert!(!has_grown(&[21, 27, 22, 30, 25, 20, 30, 20, 30], 2));
    }
}
