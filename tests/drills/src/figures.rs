//! The figures of one client in one round, computed from its log.

use std::collections::HashMap;
use std::ops::{Index, IndexMut};

use anyhow::{Context as _, Result};

/// A smaller value is always better.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Figure {
    TwoHolders,
    LeadersStopped,
    LocksLost,
    FailedCalls,
    /// The longest time from a call for a free lock to the next grant on its shard, in seconds.
    GrantsResume,
    /// The longest time between two grants of the contended lock, in seconds.
    ContendedGap,
    /// The time until a client that starts after the event has its first lock, in seconds.
    NewClient,
    /// The time to acquire and release a free lock, in milliseconds. It is the lower quartile, because on a
    /// busy machine the medians of equal clients differ by a factor of two.
    Latency,
}

impl Figure {
    pub(crate) const ALL: [Self; 8] = [
        Self::TwoHolders,
        Self::LeadersStopped,
        Self::LocksLost,
        Self::FailedCalls,
        Self::GrantsResume,
        Self::ContendedGap,
        Self::NewClient,
        Self::Latency,
    ];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::TwoHolders => "two holders",
            Self::LeadersStopped => "leaders stopped",
            Self::LocksLost => "locks lost",
            Self::FailedCalls => "failed calls",
            Self::GrantsResume => "grants resume",
            Self::ContendedGap => "contended gap",
            Self::NewClient => "new client",
            Self::Latency => "free lock",
        }
    }

    pub(crate) fn format(self, value: f64) -> String {
        match self {
            Self::TwoHolders | Self::LeadersStopped | Self::LocksLost | Self::FailedCalls => {
                format!("{value:.0}")
            }
            Self::GrantsResume | Self::ContendedGap | Self::NewClient => format!("{value:.1} s"),
            Self::Latency => format!("{value:.1} ms"),
        }
    }
}

#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(crate) struct Figures([f64; Figure::ALL.len()]);

impl Figures {
    /// Reads lines of the form `SECONDS KIND [DETAIL]`. A wait that has not ended counts until the entry `end`.
    pub(crate) fn from_log(log: &str) -> Result<Self> {
        let entries: Vec<_> = log.lines().filter_map(Entry::parse).collect();
        let end = times(&entries, "end").next().context("the log has no end")?;
        let joining = times(&entries, "joining").next().context("the log has no new client")?;
        let joined = times(&entries, "joined").next().unwrap_or(end);

        let mut figures = Self::default();
        figures[Figure::TwoHolders] = times(&entries, "overlap").count() as f64;
        figures[Figure::LeadersStopped] = times(&entries, "stopped").count() as f64;
        figures[Figure::LocksLost] = times(&entries, "lost").count() as f64;
        figures[Figure::FailedCalls] = times(&entries, "failed").count() as f64;
        figures[Figure::GrantsResume] = longest_wait(&entries, end);
        figures[Figure::ContendedGap] = longest_gap(&entries, end);
        figures[Figure::NewClient] = joined - joining;
        figures[Figure::Latency] = cycle_time(&entries) * 1_000.0;
        Ok(figures)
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

fn longest_wait(entries: &[Entry<'_>], end: f64) -> f64 {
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

    #[test]
    fn log_yields_every_figure() {
        let log = "holding\n1 begin\n1 called a\n2 failed no reply\n2 called a\n2 turn\n3 stopped x\n3 stopped y\n\
                   4 granted a\n4 cycle 0.5\n5 joining\n6 overlap z\n7 joined\n8 turn\n8 lost z\n9 end";
        assert_eq!(Figures::from_log(log).unwrap(), Figures([1.0, 2.0, 1.0, 1.0, 3.0, 6.0, 2.0, 500.0]));
    }

    #[test]
    fn open_waits_count_until_the_end() {
        let log = "0 begin\n1 called a\n2 called b\n2 granted b\n5 joining\n9 end";
        assert_eq!(
            Figures::from_log(log).unwrap(),
            Figures([0.0, 0.0, 0.0, 0.0, 8.0, 9.0, 4.0, f64::INFINITY])
        );
    }
}
