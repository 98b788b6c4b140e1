//! Spans of time in which nodes or clients are unavailable.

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

/// The most nodes or clients that are in a span at the same time.
pub(super) fn most_at_once(spans: &[(usize, Span)]) -> usize {
    let spans: Vec<_> = spans.iter().map(|&(target, span)| (target, span, false)).collect();
    sweep(&spans).into_iter().map(|(_, count, _)| count).max().unwrap_or(0)
}

/// Returns the time of each change, the number of targets in a span, and the number of marked ones.
pub(super) fn sweep(spans: &[(usize, Span, bool)]) -> Vec<(Duration, usize, usize)> {
    let size = spans.iter().map(|(target, ..)| target + 1).max().unwrap_or(0);

    // Spans that touch count as overlapping, so a start sorts before an end.
    let begins = spans.iter().map(|&(target, span, marked)| (span.from, false, target, marked));
    let ends = spans.iter().map(|&(target, span, marked)| (span.to, true, target, marked));
    let mut changes: Vec<_> = begins.chain(ends).collect();
    changes.sort_unstable();

    let mut open = vec![0_usize; size];
    let mut marks = vec![0_usize; size];
    let mut counts = Vec::with_capacity(changes.len());
    for (moment, is_end, target, marked) in changes {
        if is_end {
            open[target] -= 1;
            marks[target] -= usize::from(marked);
        } else {
            open[target] += 1;
            marks[target] += usize::from(marked);
        }
        counts.push((moment, count_nonzero(&open), count_nonzero(&marks)));
    }
    counts
}

fn count_nonzero(counts: &[usize]) -> usize {
    counts.iter().filter(|&&count| count > 0).count()
}
