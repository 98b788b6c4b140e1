//! Decides from the rounds of a cell whether the candidate passes. Pure code without I/O.
//!
//! Figures are compared only within a round, where all clients have met the same event and the same noise.
//! The candidate is compared with each baseline, and so with the better one for each figure.

#[cfg(test)]
mod tests;

use crate::cell::Cell;
use crate::exceptions::{PRICES, Price, is_stated_unsafe};
use crate::figures::{Figure, Figures};

/// A figure fails once it was clearly worse in this many rounds.
const ROUNDS_TO_FAIL: usize = 4;
/// A doubtful figure passes once it was not clearly worse in this many rounds.
const ROUNDS_TO_CLEAR: usize = 2;

#[derive(Debug, Clone)]
pub(crate) struct Round {
    pub(crate) candidate: Figures,
    pub(crate) baselines: Vec<Figures>,
}

#[derive(Debug, Default, PartialEq)]
pub(crate) struct Verdict {
    /// The candidate had two holders, and the cell is not stated as unsafe.
    pub(crate) breaks_exclusion: bool,
    /// The figures that are clearly worse, each with the index of its baseline.
    pub(crate) regressions: Vec<(Figure, usize)>,
    /// The figures that need another round.
    pub(crate) doubts: Vec<Figure>,
    /// The indices of the baselines that had two holders, and are not compared.
    pub(crate) unfair_baselines: Vec<usize>,
    /// The prices without which a figure would have been clearly worse.
    pub(crate) prices: Vec<&'static Price>,
}

impl Verdict {
    pub(crate) fn new(cell: Cell, baselines: &[&str], rounds: &[Round]) -> Self {
        let mut verdict = Self {
            breaks_exclusion: rounds.iter().any(|round| breaks_exclusion(cell, &round.candidate)),
            ..Self::default()
        };

        for (index, name) in baselines.iter().enumerate() {
            // A release that keeps serving when it must not has better figures than any safe one.
            if rounds.iter().any(|round| breaks_exclusion(cell, &round.baselines[index])) {
                verdict.unfair_baselines.push(index);
                continue;
            }

            for figure in Figure::ALL {
                verdict.compare(cell, figure, index, name, rounds);
            }
        }
        verdict
    }

    pub(crate) fn has_failed(&self) -> bool {
        self.breaks_exclusion || !self.regressions.is_empty()
    }

    pub(crate) fn is_final(&self) -> bool {
        self.has_failed() || self.doubts.is_empty()
    }

    fn compare(&mut self, cell: Cell, figure: Figure, index: usize, name: &str, rounds: &[Round]) {
        let mut worse_rounds = 0;
        for round in rounds {
            let candidate = round.candidate[figure];
            let baseline = round.baselines[index][figure];
            if candidate <= limit(figure, baseline) {
                continue;
            }

            let price = PRICES.iter().find(|price| {
                price
                    .add_to(baseline, cell, name, figure)
                    .is_some_and(|priced| candidate <= limit(figure, priced))
            });
            match price {
                Some(price) => self.prices.push(price),
                None => worse_rounds += 1,
            }
        }

        if worse_rounds >= ROUNDS_TO_FAIL {
            self.regressions.push((figure, index));
        } else if worse_rounds > 0
            && rounds.len() - worse_rounds < ROUNDS_TO_CLEAR
            && !self.doubts.contains(&figure)
        {
            self.doubts.push(figure);
        }
    }
}

pub(crate) fn breaks_exclusion(cell: Cell, figures: &Figures) -> bool {
    figures[Figure::TwoHolders] > 0.0 && !is_stated_unsafe(cell)
}

/// The greatest value that is not clearly worse than the baseline's. Two clients of one build differ by less.
fn limit(figure: Figure, baseline: f64) -> f64 {
    let margin = match figure {
        // A single loss counts where the baseline has none.
        Figure::LeadersStopped | Figure::LocksLost if baseline == 0.0 => 0.0,
        Figure::TwoHolders | Figure::LeadersStopped | Figure::LocksLost => 2.0,
        Figure::FailedCalls => 3.0,
        Figure::GrantsResume => 0.7,
        // By chance, an unconfirmed release blocks the lock for its TTL.
        Figure::ContendedGap => 3.0,
        Figure::NewClient => 1.5,
        Figure::Latency => 1.0,
    };
    baseline * 1.25 + margin
}
