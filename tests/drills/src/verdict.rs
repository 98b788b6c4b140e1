//! Decides from the rounds of a cell whether the candidate passes. Pure code without I/O.
//!
//! Figures are compared only within a round, where all clients have met the same event and the same
//! noise. The candidate must also keep the absolute limits.

#[cfg(test)]
mod tests;

use crate::cell::{Cell, Event};
use crate::exceptions::is_stated_unsafe;
use crate::figures::{Figure, Figures};
use crate::promises;

/// A figure fails once it was clearly worse in this many rounds.
const ROUNDS_TO_FAIL: usize = 4;
/// A figure fails once it has exceeded its absolute limit in this many rounds. One may be a stall
/// of the machine.
const ROUNDS_TO_BREAK: usize = 2;
/// A doubtful figure passes once it was good in this many rounds.
const ROUNDS_TO_CLEAR: usize = 2;

#[derive(Debug, Clone)]
pub(crate) struct Round {
    pub(crate) candidate: Figures,
    pub(crate) baseline: Option<Figures>,
}

impl Round {
    /// A figure that one of the builds has not measured is NaN, and so never worse.
    fn is_clearly_worse(&self, figure: Figure) -> bool {
        self.baseline.is_some_and(|baseline| self.candidate[figure] > limit(figure, baseline[figure]))
    }
}

#[derive(Debug, Default, PartialEq)]
pub(crate) struct Verdict {
    /// The candidate had two holders or a stale token, and the cell is not stated as unsafe.
    pub(crate) breaks_exclusion: bool,
    /// The figures that exceed their absolute limits, each with that limit.
    pub(crate) broken_promises: Vec<(Figure, f64)>,
    /// The figures that are clearly worse than the baseline's.
    pub(crate) regressions: Vec<Figure>,
    /// The figures that need another round.
    pub(crate) doubts: Vec<Figure>,
    /// The baseline had two holders, and is not compared.
    pub(crate) is_baseline_unsafe: bool,
}

impl Verdict {
    pub(crate) fn new(cell: Cell, rounds: &[Round]) -> Self {
        let mut verdict = Self {
            breaks_exclusion: rounds.iter().any(|round| breaks_exclusion(cell, &round.candidate)),
            ..Self::default()
        };

        for figure in Figure::ALL {
            verdict.check_promise(cell, figure, rounds);
        }

        // A build that keeps serving when it must not has better figures than any safe one.
        let mut baselines = rounds.iter().flat_map(|round| &round.baseline);
        verdict.is_baseline_unsafe = baselines.any(|baseline| breaks_exclusion(cell, baseline));
        if verdict.is_baseline_unsafe {
            return verdict;
        }

        for figure in Figure::ALL.into_iter().filter(|&figure| is_compared(cell, figure)) {
            verdict.compare(figure, rounds);
        }
        verdict
    }

    pub(crate) fn has_failed(&self) -> bool {
        self.breaks_exclusion || !self.broken_promises.is_empty() || !self.regressions.is_empty()
    }

    pub(crate) fn is_final(&self) -> bool {
        self.has_failed() || self.doubts.is_empty()
    }

    fn check_promise(&mut self, cell: Cell, figure: Figure, rounds: &[Round]) {
        let Some(limit) = promises::limit(cell, figure) else { return };
        let bad_rounds = rounds.iter().filter(|round| round.candidate[figure] > limit).count();

        if bad_rounds >= ROUNDS_TO_BREAK {
            self.broken_promises.push((figure, limit));
        } else {
            self.note_doubt(figure, bad_rounds, rounds.len());
        }
    }

    fn compare(&mut self, figure: Figure, rounds: &[Round]) {
        let worse_rounds = rounds.iter().filter(|round| round.is_clearly_worse(figure)).count();

        if worse_rounds >= ROUNDS_TO_FAIL {
            self.regressions.push(figure);
        } else {
            self.note_doubt(figure, worse_rounds, rounds.len());
        }
    }

    fn note_doubt(&mut self, figure: Figure, bad_rounds: usize, rounds: usize) {
        if bad_rounds > 0 && rounds - bad_rounds < ROUNDS_TO_CLEAR && !self.doubts.contains(&figure) {
            self.doubts.push(figure);
        }
    }
}

pub(crate) fn breaks_exclusion(cell: Cell, figures: &Figures) -> bool {
    Figure::SAFETY.into_iter().any(|figure| figures[figure] > 0.0) && !is_stated_unsafe(cell)
}

fn is_compared(cell: Cell, figure: Figure) -> bool {
    // Chance decides which calls end just before their timeout, and so how long the gaps are.
    let depends_on_grants =
        matches!(figure, Figure::FailedCalls | Figure::GrantsResume | Figure::ContendedGap);
    if cell.event == Event::SlowDiskDefaults && depends_on_grants {
        return false;
    }

    if !matches!(figure, Figure::Connections | Figure::SessionRequests) {
        return true;
    }

    // Attempts to connect are a load only for servers that run. Elsewhere they are the price of a
    // quick recovery.
    cell.event.slows_disk() || matches!(cell.event, Event::Nothing | Event::Crowd)
}

/// The greatest value that is not clearly worse than the baseline's. Two clients of one build
/// differ by less.
fn limit(figure: Figure, baseline: f64) -> f64 {
    let margin = match figure {
        // A single loss counts where the baseline has none.
        Figure::LeadersStopped | Figure::LocksLost if baseline == 0.0 => 0.0,
        Figure::TwoHolders | Figure::StaleTokens => 2.0,
        Figure::LeadersStopped | Figure::CautiousStopped | Figure::LocksLost => 2.0,
        Figure::FailedCalls => 3.0,
        Figure::WaitersMissing | Figure::ClockWarnings => 0.0,
        Figure::GrantsResume => 0.7,
        // By chance, an unconfirmed release blocks the lock for its TTL.
        Figure::ContendedGap => 3.0,
        Figure::NewClient | Figure::IdleClient => 1.5,
        Figure::Latency => 1.0,
        Figure::MedianTakeover => 0.1,
        Figure::LongestTakeover => 1.0,
        // By chance, a job needs one more attempt to connect.
        Figure::SlowestJob => 3.0,
        Figure::Connections | Figure::SessionRequests => 10.0,
        Figure::LocksStuck | Figure::FailedJobs | Figure::SessionsLeft => 0.0,
        // `GrantsResume` compares these waits. A faster new client must not count as a loss.
        Figure::Lag | Figure::SecondStop => f64::INFINITY,
    };
    baseline * 1.25 + margin
}
