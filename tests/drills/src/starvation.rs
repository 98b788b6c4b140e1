//! Notices a round in which the clients lacked CPU time. All builds look equally bad then, so it
//! proves nothing.

use std::time::Duration;
use std::{fmt, fs};

/// The mean time for which a runnable thread has waited for the CPU, if that was too long.
#[derive(Debug)]
pub(crate) struct Starvation {
    wait: Duration,
    limit: Duration,
}

impl Starvation {
    /// Reads the scheduler's statistics of these running processes. Without statistics it finds
    /// nothing.
    pub(crate) fn detect(pids: impl Iterator<Item = i32>, limit: Duration) -> Option<Self> {
        let threads = pids.flat_map(|pid| fs::read_dir(format!("/proc/{pid}/task"))).flatten().flatten();
        let statistics = threads.flat_map(|thread| fs::read_to_string(thread.path().join("schedstat")));
        Self::from_statistics(statistics, limit)
    }

    fn from_statistics(threads: impl Iterator<Item = String>, limit: Duration) -> Option<Self> {
        let mut total_nanos = 0;
        let mut total_slices = 0;
        for line in threads {
            let fields: Vec<u64> = line.split_whitespace().flat_map(str::parse).collect();
            if let [_running_nanos, waiting_nanos, slices] = fields[..] {
                total_nanos += waiting_nanos;
                total_slices += slices;
            }
        }

        let wait = Duration::from_nanos(total_nanos.checked_div(total_slices)?);
        (wait > limit).then_some(Self { wait, limit })
    }
}

impl fmt::Display for Starvation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "the machine is too busy: threads waited {:.1?} for the CPU; the limit is {:?}",
            self.wait, self.limit
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_starved(threads: &[&str]) -> bool {
        Starvation::from_statistics(threads.iter().map(ToString::to_string), Duration::from_millis(3))
            .is_some()
    }

    #[test]
    fn mean_wait_of_all_threads_decides() {
        assert!(is_starved(&["1 90000000 10\n"]));
        assert!(!is_starved(&["1 90000000 10\n", "1 10000000 90\n"]));
        assert!(!is_starved(&["0 0 0\n"]));
    }
}
