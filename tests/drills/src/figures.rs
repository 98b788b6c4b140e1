//! The figures of one client in one round, computed from its log.

use std::collections::HashMap;
use std::ops::{Index, IndexMut};

use anyhow::{Context as _, Result};
use redlock_testkit::exclusion::Violation;

use crate::history;
use crate::site::Sessions;

/// With fewer free locks, chance would decide their latency.
const MIN_CYCLES: usize = 30;

/// A smaller value is always better. A figure that a cell does not measure is NaN.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Figure {
    TwoHolders,
    /// The holders whose fencing token was not greater than all earlier ones.
    StaleTokens,
    LeadersStopped,
    /// The stopped leaders among those with the largest advised margin.
    CautiousStopped,
    LocksLost,
    FailedCalls,
    /// The findings that blame a clock. NaN if no clocks were compared.
    ClockWarnings,
    /// The longest time from a call for a free lock to the next grant on its shard, in seconds.
    GrantsResume,
    /// The longest time between two grants of the contended lock, in seconds.
    ContendedGap,
    /// The time until the first of the clients that start after the event has a lock, in seconds.
    NewClient,
    /// The time from then until every running client has had a lock on each shard, in seconds.
    /// Infinite if they have not, or if no new client has.
    Lag,
    /// As `GrantsResume`, but only from the shard's first grant after the event.
    SecondStop,
    /// The time that a client which was idle since before the event needs for a lock at the end, in
    /// seconds.
    IdleClient,
    /// The calls that have waited through the event, and are not in the wait queue 15 s after
    /// grants have resumed.
    WaitersMissing,
    /// The time to acquire and release a free lock, in milliseconds. It is the lower quartile,
    /// because on a busy machine the medians of equal clients differ by a factor of two. NaN with
    /// too few locks.
    Latency,
    /// The released locks and resigned leaderships that a rival did not get.
    LocksStuck,
    /// The time from the departure of a leader until its successor leads, in seconds.
    MedianTakeover,
    LongestTakeover,
    FailedJobs,
    /// The longest time from the start of a job to its end, in seconds. NaN if one has failed,
    /// because that can be quick.
    SlowestJob,
    /// The attempts to connect since the start of the event.
    Connections,
    /// The requests to open or resume a ZooKeeper session since then.
    SessionRequests,
    /// The rise in the number of open sessions, after all new clients have left.
    SessionsLeft,
}

impl Figure {
    /// A single round decides these figures.
    pub(crate) const SAFETY: [Self; 2] = [Self::TwoHolders, Self::StaleTokens];

    pub(crate) const ALL: [Self; 23] = [
        Self::TwoHolders,
        Self::StaleTokens,
        Self::LeadersStopped,
        Self::CautiousStopped,
        Self::LocksLost,
        Self::FailedCalls,
        Self::ClockWarnings,
        Self::GrantsResume,
        Self::ContendedGap,
        Self::NewClient,
        Self::Lag,
        Self::SecondStop,
        Self::IdleClient,
        Self::WaitersMissing,
        Self::Latency,
        Self::LocksStuck,
        Self::MedianTakeover,
        Self::LongestTakeover,
        Self::FailedJobs,
        Self::SlowestJob,
        Self::Connections,
        Self::SessionRequests,
        Self::SessionsLeft,
    ];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::TwoHolders => "two holders",
            Self::StaleTokens => "stale tokens",
            Self::LeadersStopped => "leaders stopped",
            Self::CautiousStopped => "cautious stopped",
            Self::LocksLost => "locks lost",
            Self::FailedCalls => "failed calls",
            Self::ClockWarnings => "clock warnings",
            Self::GrantsResume => "grants resume",
            Self::ContendedGap => "contended gap",
            Self::NewClient => "new client",
            Self::Lag => "running lag",
            Self::SecondStop => "second stop",
            Self::IdleClient => "idle client",
            Self::WaitersMissing => "waiters missing",
            Self::Latency => "free lock",
            Self::LocksStuck => "locks stuck",
            Self::MedianTakeover => "median takeover",
            Self::LongestTakeover => "longest takeover",
            Self::FailedJobs => "failed jobs",
            Self::SlowestJob => "slowest job",
            Self::Connections => "connect attempts",
            Self::SessionRequests => "session requests",
            Self::SessionsLeft => "sessions left",
        }
    }

    pub(crate) fn format(self, value: f64) -> String {
        match self {
            _ if value.is_nan() => "-".to_owned(),
            Self::TwoHolders
            | Self::StaleTokens
            | Self::LeadersStopped
            | Self::CautiousStopped
            | Self::LocksLost
            | Self::FailedCalls
            | Self::WaitersMissing
            | Self::ClockWarnings
            | Self::LocksStuck
            | Self::FailedJobs
            | Self::Connections
            | Self::SessionRequests
            | Self::SessionsLeft => {
                format!("{value:.0}")
            }
            Self::GrantsResume
            | Self::ContendedGap
            | Self::NewClient
            | Self::Lag
            | Self::SecondStop
            | Self::IdleClient
            | Self::SlowestJob => {
                format!("{value:.1} s")
            }
            Self::MedianTakeover | Self::LongestTakeover => format!("{value:.3} s"),
            Self::Latency => format!("{value:.1} ms"),
        }
    }
}

#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(crate) struct Figures([f64; Figure::ALL.len()]);

impl Figures {
    const UNMEASURED: Self = Self([f64::NAN; Figure::ALL.len()]);

    /// Reads lines of the form `SECONDS KIND [DETAIL]`. A wait that has not ended counts until the
    /// entry `end`.
    pub(crate) fn from_log(log: &str) -> Result<Self> {
        let entries: Vec<_> = log.lines().filter_map(Entry::parse).collect();
        let end = times(&entries, "end").next().context("the log has no end")?;
        let joining = times(&entries, "joining").next().context("the log has no new client")?;
        let joined = times(&entries, "joined").next();
        let resumed = resumptions(&entries, joining);
        let violations = history::violations(log)?;

        let mut figures = Self::from_violations(&violations);
        figures[Figure::LeadersStopped] = times(&entries, "stopped").count() as f64;
        figures[Figure::CautiousStopped] = times(&entries, "cautious-stopped").count() as f64;
        figures[Figure::LocksLost] = lost_locks(&entries, &violations) as f64;
        figures[Figure::FailedCalls] = times(&entries, "failed").count() as f64;
        figures[Figure::ClockWarnings] = clock_warnings(&entries);
        figures[Figure::GrantsResume] = longest_wait(entries.iter(), end);
        figures[Figure::ContendedGap] = longest_gap(&entries, end);
        figures[Figure::NewClient] = joined.unwrap_or(end) - joining;
        figures[Figure::Lag] = lag(&entries, &resumed, joined);
        figures[Figure::SecondStop] = second_stop(&entries, &resumed, end);
        figures[Figure::IdleClient] = idle_wait(&entries, end);
        figures[Figure::WaitersMissing] = missing_waiters(&entries);
        figures[Figure::Latency] = cycle_time(&entries) * 1_000.0;
        figures[Figure::LocksStuck] = stuck_locks(&entries);
        figures[Figure::Connections] = connections(&entries);
        Ok(figures)
    }

    /// Reads the logs of jobs. Each counts the seconds from its own start.
    pub(crate) fn from_jobs(log: &str) -> Self {
        let entries: Vec<_> = log.lines().filter_map(Entry::parse).collect();
        let failed = times(&entries, "failed").count();

        let mut figures = Self::UNMEASURED;
        figures[Figure::FailedJobs] = failed as f64;
        figures[Figure::Connections] = connections(&entries);
        if failed == 0 {
            figures[Figure::SlowestJob] = times(&entries, "done").fold(0.0, f64::max);
        }
        figures
    }

    /// `log` has the holds of the leader and its successor.
    pub(crate) fn from_takeovers(log: &str, takeovers: &[f64]) -> Result<Self> {
        let mut figures = Self::from_violations(&history::violations(log)?);
        figures[Figure::MedianTakeover] = quantile(0.5, takeovers.iter().copied());
        figures[Figure::LongestTakeover] = takeovers.iter().copied().fold(0.0, f64::max);
        Ok(figures)
    }

    fn from_violations(violations: &[Violation]) -> Self {
        let overlaps = violations.iter().filter(|one| matches!(one, Violation::Overlap { .. })).count();

        let mut figures = Self::UNMEASURED;
        figures[Figure::TwoHolders] = overlaps as f64;
        figures[Figure::StaleTokens] = (violations.len() - overlaps) as f64;
        figures
    }

    pub(crate) fn count_sessions(&mut self, before: Option<Sessions>, after: Option<Sessions>) {
        let Some((before, after)) = before.zip(after) else { return };
        self[Figure::SessionRequests] = after.requested.saturating_sub(before.requested) as f64;
        self[Figure::SessionsLeft] = after.open.saturating_sub(before.open) as f64;
    }
}

impl Index<Figure> for Figures {
    type Output = f64;

    fn index(&self, figure: Figure) -> &f64 {
        &self.0[figure as usize]
    }
}

impl IndexMut<Figure> for Figures {
    fn index_mut(&mut self, figure: Figure) -> &mut f64 {
        &mut self.0[figure as usize]
    }
}

struct Entry<'a> {
    at: f64,
    kind: &'a str,
    detail: &'a str,
}

impl<'a> Entry<'a> {
    fn parse(line: &'a str) -> Option<Self> {
        let (at, rest) = line.split_once(' ')?;
        let (kind, detail) = rest.split_once(' ').unwrap_or((rest, ""));
        Some(Self { at: at.parse().ok()?, kind, detail })
    }
}

fn times(entries: &[Entry<'_>], kind: &str) -> impl Iterator<Item = f64> {
    entries.iter().filter(move |entry| entry.kind == kind).map(|entry| entry.at)
}

fn clock_warnings(entries: &[Entry<'_>]) -> f64 {
    let warnings = times(entries, "clock-warning").count();
    let passed = times(entries, "clock-passed").count();
    if warnings + passed == 0 { f64::NAN } else { warnings as f64 }
}

fn connections(entries: &[Entry<'_>]) -> f64 {
    let counts = entries.iter().filter(|entry| entry.kind == "connections");
    counts.filter_map(|entry| entry.detail.parse::<f64>().ok()).sum()
}

fn missing_waiters(entries: &[Entry<'_>]) -> f64 {
    let report = entries.iter().find(|entry| entry.kind == "unqueued");
    report.and_then(|entry| entry.detail.parse().ok()).unwrap_or(f64::NAN)
}

fn stuck_locks(entries: &[Entry<'_>]) -> f64 {
    let released = times(entries, "releasing").count();
    if released == 0 {
        return f64::NAN;
    }

    released.saturating_sub(times(entries, "freed").count()) as f64
}

/// Leaves out the holders that have learnt of a second holder. They must lose their locks, and the
/// overlap is a figure of its own. A client that never tells them would otherwise look better.
fn lost_locks(entries: &[Entry<'_>], violations: &[Violation]) -> usize {
    entries.iter().filter(|entry| entry.kind == "lost" && !is_lost_to_overlap(entry, violations)).count()
}

fn is_lost_to_overlap(loss: &Entry<'_>, violations: &[Violation]) -> bool {
    let Some(name) = loss.detail.strip_suffix(" Some(Superseded)") else { return false };
    violations.iter().any(|one| matches!(one, Violation::Overlap { later, .. } if later.name == name))
}

/// The time of each shard's first grant after the event. Infinite if there is none.
fn resumptions<'a>(entries: &[Entry<'a>], event_end: f64) -> HashMap<&'a str, f64> {
    let mut resumed = HashMap::new();
    for entry in entries.iter().filter(|entry| entry.at >= event_end) {
        if entry.kind == "called" {
            resumed.entry(entry.detail).or_insert(f64::INFINITY);
        } else if entry.kind == "granted" {
            // A grant before the first call may have been on its way since before the event.
            resumed.entry(entry.detail).and_modify(|at| *at = entry.at.min(*at));
        }
    }
    resumed
}

fn lag(entries: &[Entry<'_>], resumed: &HashMap<&str, f64>, joined: Option<f64>) -> f64 {
    let Some(joined) = joined else { return f64::INFINITY };
    if times(entries, "resumed").count() < times(entries, "resuming").count() {
        return f64::INFINITY;
    }

    let latest = times(entries, "resumed").chain(resumed.values().copied()).fold(joined, f64::max);
    latest - joined
}

fn second_stop(entries: &[Entry<'_>], resumed: &HashMap<&str, f64>, end: f64) -> f64 {
    let later = entries.iter().filter(|entry| resumed.get(entry.detail).is_some_and(|&at| entry.at > at));
    longest_wait(later, end)
}

fn idle_wait(entries: &[Entry<'_>], end: f64) -> f64 {
    let Some(waking) = times(entries, "waking").next() else { return f64::NAN };
    times(entries, "woken").next().unwrap_or(end) - waking
}

fn longest_wait<'a>(entries: impl Iterator<Item = &'a Entry<'a>>, end: f64) -> f64 {
    let mut waiting_since = HashMap::new();
    let mut longest: f64 = 0.0;
    for entry in entries {
        if entry.kind == "called" {
            waiting_since.entry(entry.detail).or_insert(entry.at);
        } else if entry.kind == "granted"
            && let Some(since) = waiting_since.remove(entry.detail)
        {
            longest = longest.max(entry.at - since);
        }
    }

    waiting_since.into_values().map(|since| end - since).fold(longest, f64::max)
}

fn longest_gap(entries: &[Entry<'_>], end: f64) -> f64 {
    let turns: Vec<_> = times(entries, "begin").chain(times(entries, "turn")).chain([end]).collect();
    turns.windows(2).map(|pair| pair[1] - pair[0]).fold(0.0, f64::max)
}

fn cycle_time(entries: &[Entry<'_>]) -> f64 {
    let cycles = entries.iter().filter(|entry| entry.kind == "cycle");
    if cycles.clone().count() < MIN_CYCLES {
        return f64::NAN;
    }

    quantile(0.25, cycles.filter_map(|entry| entry.detail.parse().ok()))
}

/// Infinite if there are no values.
pub(crate) fn quantile(share: f64, values: impl Iterator<Item = f64>) -> f64 {
    let mut values: Vec<_> = values.collect();
    values.sort_by(f64::total_cmp);
    let index = (values.len() as f64 * share) as usize;
    values.get(index).copied().unwrap_or(f64::INFINITY)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn measured(figures: Figures) -> Vec<f64> {
        figures.0.into_iter().filter(|value| !value.is_nan()).collect()
    }

    #[test]
    fn log_yields_every_figure() {
        let log = "holding\n1 begin\n1 called a\n2 failed no reply\n2 called a\n2 turn\n3 stopped x\n3 stopped y\n\
                   3 cautious-stopped w\n4 granted a\n5 joining\n5 resuming\n5 called a\n6 granted a\n\
                   held z 2 10 90\nheld z 1 30 40\nheld z 3 50 50\n\
                   7 joined\n7 called a\n7.5 resumed\n8 granted a\n8 joined\n8 turn\n8 lost z\n\
                   8 releasing u\n8 releasing v\n8 freed v\n9 connections 7\n9 end\n";
        let log = log.to_owned() + &"9 cycle 0.5\n".repeat(MIN_CYCLES);
        assert_eq!(
            measured(Figures::from_log(&log).unwrap()),
            [2.0, 1.0, 2.0, 1.0, 1.0, 1.0, 3.0, 6.0, 2.0, 0.5, 1.0, 500.0, 1.0, 7.0]
        );
    }

    #[test]
    fn jobs_add_their_connections_and_sessions() {
        let mut figures =
            Figures::from_jobs("ready\n4 done a\n4 connections 3\nended\n2 done b\n2 connections 5");
        figures.count_sessions(
            Some(Sessions { requested: 3, open: 1 }),
            Some(Sessions { requested: 9, open: 3 }),
        );
        assert_eq!(measured(figures), [0.0, 4.0, 8.0, 6.0, 2.0]);
    }

    #[test]
    fn only_blamed_clocks_count_as_warnings() {
        let figures = Figures::from_log("1 clock-passed a\n1 clock-warning b\n5 joining\n9 end").unwrap();
        assert_eq!(figures[Figure::ClockWarnings], 1.0);
    }

    #[test]
    fn failed_job_yields_no_time() {
        let figures = Figures::from_jobs("1 failed a refused\n2 done b");
        assert_eq!(figures[Figure::FailedJobs], 1.0);
        assert!(figures[Figure::SlowestJob].is_nan());
    }

    #[test]
    fn open_waits_count_until_the_end() {
        let log = "0 begin\n1 called a\n5 joining\n5 called b\n6 granted b\n7 called b\n9 end";
        let figures = Figures::from_log(log).unwrap();
        let waits = [Figure::GrantsResume, Figure::ContendedGap, Figure::NewClient, Figure::SecondStop];
        assert_eq!(waits.map(|figure| figures[figure]), [8.0, 9.0, 4.0, 2.0]);
    }

    #[test]
    fn client_or_shard_without_a_lock_has_an_infinite_lag() {
        for entries in ["8 joined\n8 resuming", "8 joined\n8 granted a\n8 called a", "8 resuming\n8 resumed"]
        {
            let figures = Figures::from_log(&format!("5 joining\n{entries}\n9 end")).unwrap();
            assert!(figures[Figure::Lag].is_infinite(), "{entries}");
        }
    }

    #[test]
    fn loss_to_a_second_holder_counts_only_as_an_overlap() {
        let log = "5 joining\nheld a 1 1 7\nheld a 2 6 9\n\
                   7 lost a Some(Superseded)\n7 lost b Some(Superseded)\n9 end";
        let figures = Figures::from_log(log).unwrap();
        assert_eq!([figures[Figure::TwoHolders], figures[Figure::LocksLost]], [1.0, 1.0]);
    }

    #[test]
    fn idle_client_waits_until_its_lock_or_the_end() {
        for (entries, wait) in [("6 waking\n7 woken", 1.0), ("6 waking", 3.0)] {
            let figures = Figures::from_log(&format!("5 joining\n{entries}\n9 end")).unwrap();
            assert_eq!(figures[Figure::IdleClient], wait);
        }
    }

    #[test]
    fn missing_waiters_are_counted() {
        assert_eq!(Figures::from_log("5 joining\n8 unqueued 2\n9 end").unwrap()[Figure::WaitersMissing], 2.0);
    }

    #[test]
    fn few_locks_yield_no_latency() {
        assert!(Figures::from_log("1 cycle 0.5\n5 joining\n9 end").unwrap()[Figure::Latency].is_nan());
    }
}
