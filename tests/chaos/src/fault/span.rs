//! Spans of time in which nodes or clients are away.

use std::time::Duration;

/// A span of time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Span {
    pub(super) from: Duration,
    pub(super) to: Duration,
}

impl Span {
    pub(super) const fn new(from: Duration, to: Duration) -> Self {
        Self { from, to }
    }

    pub(super) fn meets(self, other: Self) -> bool {
        self.from <= other.to && other.from <= self.to
    }

    pub(super) fn length(self) -> Duration {
        self.to - self.from
    }
}

/// How many different nodes or clients are in such a span at once, at most.
pub(super) fn most_at_once(spans: &[(usize, Span)]) -> usize {
    let spans: Vec<_> = spans.iter().map(|&(one, span)| (one, span, false)).collect();
    sweep(&spans).into_iter().map(|(_, count, _)| count).max().unwrap_or(0)
}

/// At each moment at which that changes: how many different ones are in a span, and how many of those are marked.
pub(super) fn sweep(spans: &[(usize, Span, bool)]) -> Vec<(Duration, usize, usize)> {
    let size = spans.iter().map(|(one, ..)| one + 1).max().unwrap_or(0);
    // Spans that touch are at once: what begins comes first.
    let begins = spans.iter().map(|&(one, span, marked)| (span.from, false, one, marked));
    let ends = spans.iter().map(|&(one, span, marked)| (span.to, true, one, marked));
    let mut changes: Vec<_> = begins.chain(ends).collect();
    changes.sort_unstable();
    let (mut open, mut marks) = (vec![0_usize; size], vec![0_usize; size]);
    let mut counts = Vec::with_capacity(changes.len());
    for (moment, is_end, one, marked) in changes {
        match is_end {
            true => (open[one], marks[one]) = (open[one] - 1, marks[one] - usize::from(marked)),
            false => (open[one], marks[one]) = (open[one] + 1, marks[one] + usize::from(marked)),
        }
        let some = |of: &[usize]| of.iter().filter(|&&count| count > 0).count();
        counts.push((moment, some(&open), some(&marks)));
    }
    counts
}
