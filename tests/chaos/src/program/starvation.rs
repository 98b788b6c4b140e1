//! Measures how long the clients and the tool wait for a CPU, from the kernel's scheduler
//! statistics.

use std::collections::HashMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::Duration;

use rustix::process::Pid;

use super::{now, tree};
use crate::history::{Recorder, RunEvent, nanos};

const SAMPLE_INTERVAL: Duration = Duration::from_millis(200);
/// A shorter wait in one sample is normal scheduling.
const MIN_WAIT: Duration = Duration::from_millis(20);
/// The threads of the tool that each client waits for: those of the proxies and of the report
/// server.
const SERVING_THREADS: [&str; 2] = ["network", "reports"];

/// The nanoseconds that each thread has waited so far, by its folder in `/proc`.
type Waits = HashMap<PathBuf, u64>;

pub(crate) struct Sampler {
    sampled_at: u64,
    waits: Waits,
}

impl Sampler {
    pub(crate) fn start() -> Self {
        let waits = serving_threads().filter_map(|thread| Some((thread.clone(), total_wait(&thread)?)));
        Self { sampled_at: now(), waits: waits.collect() }
    }

    /// Records the waits of the tool's own threads until the sender is dropped.
    pub(crate) fn watch_proxies(mut self, recorder: &Recorder, finished: &Receiver<()>) {
        while finished.recv_timeout(SAMPLE_INTERVAL) == Err(RecvTimeoutError::Timeout) {
            if let [Some((from, to))] = self.sample(&[None])[..] {
                recorder.run_at(redlock::Instant::from_nanos(to), RunEvent::ProxiesStarved { from });
            }
        }
    }

    pub(super) fn is_due(&self) -> bool {
        now() >= self.sampled_at + nanos(SAMPLE_INTERVAL)
    }

    /// Returns an interval for each process tree that was starved since the last sample. The length
    /// of an interval is measured; its position within the sample is unknown.
    pub(super) fn sample(&mut self, roots: &[Option<Pid>]) -> Vec<Option<(u64, u64)>> {
        let at = now();
        let mut waits = Waits::new();
        let tool = self.longest_wait(serving_threads(), &mut waits);

        let mut starved = Vec::new();
        for root in roots {
            let processes = root.iter().flat_map(|&root| tree::descendants(root));
            let folders = processes.map(|pid| format!("/proc/{}", pid.as_raw_nonzero()));
            let each: Vec<_> =
                folders.map(|folder| self.longest_wait(threads(&folder), &mut waits)).chain([tool]).collect();

            // Processes can wait at the same time. The kernel reports a wait only at its end.
            let limit = each.iter().copied().fold(at - self.sampled_at, u64::max);
            let wait = each.iter().sum::<u64>().min(limit);
            starved.push((wait >= nanos(MIN_WAIT)).then_some((at.saturating_sub(wait), at)));
        }

        *self = Self { sampled_at: at, waits };
        starved
    }

    /// The longest wait of one of the threads since the last sample. Adds their totals to `waits`.
    fn longest_wait(&self, threads: impl Iterator<Item = PathBuf>, waits: &mut Waits) -> u64 {
        let mut longest = 0;
        for thread in threads {
            let Some(total) = total_wait(&thread) else { continue };
            let before = self.waits.get(&thread).copied().unwrap_or(0);
            longest = longest.max(total.saturating_sub(before));
            waits.insert(thread, total);
        }

        longest
    }
}

fn serving_threads() -> impl Iterator<Item = PathBuf> {
    threads("/proc/self").filter(|thread| {
        fs::read_to_string(thread.join("comm")).is_ok_and(|name| SERVING_THREADS.contains(&name.trim_end()))
    })
}

/// A process can exit at any time, and then has no threads.
fn threads(process: &str) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(format!("{process}/task")).into_iter().flatten().flatten().map(|thread| thread.path())
}

fn total_wait(thread: &Path) -> Option<u64> {
    fs::read_to_string(thread.join("schedstat")).ok()?.split(' ').nth(1)?.parse().ok()
}
