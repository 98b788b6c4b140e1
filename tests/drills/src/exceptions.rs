//! The deliberate prices for safety, and the cells that are stated as unsafe.
//!
//! Each entry quotes the page that tells users about it. A test checks the quotes.

use crate::cell::Cell;
use crate::figures::Figure;

/// A bounded loss against older releases, which was accepted for safety.
#[derive(Debug, PartialEq)]
pub(crate) struct Price {
    /// Layouts or cells.
    cells: &'static [&'static str],
    /// The releases that did not pay it. Remove the price when none of them is a baseline any more.
    releases: &'static [&'static str],
    costs: &'static [(Figure, Cost)],
    /// A quote from `CHANGELOG.md`.
    pub(crate) quote: &'static str,
    pub(crate) reason: &'static str,
}

#[derive(Debug, PartialEq)]
enum Cost {
    Plus(f64),
    Times(f64),
}

pub(crate) const PRICES: &[Price] = &[
    Price {
        cells: &["sentinel"],
        releases: &["0.2.2"],
        // An acquire and its release take three round trips instead of two.
        costs: &[(Figure::Latency, Cost::Times(1.5))],
        quote: "Behind Sentinel, an acquire takes one more round trip",
        reason: "A grant counts only after the master has shown that no replica was promoted",
    },
    Price {
        cells: &["sentinel/failover", "sentinel/failover-distant"],
        releases: &["0.2.2"],
        // An outage of 2 s can end every short lock and every leadership.
        costs: &[
            (Figure::GrantsResume, Cost::Plus(2.0)),
            (Figure::ContendedGap, Cost::Plus(2.0)),
            (Figure::FailedCalls, Cost::Plus(10.0)),
            (Figure::LeadersStopped, Cost::Plus(12.0)),
            (Figure::LocksLost, Cost::Plus(60.0)),
        ],
        quote: "A planned failover stops grants until the sentinels name the new master",
        reason: "For those 1 to 2 s, the old master accepts grants and renewals that the new one never gets",
    },
];

/// The cells that may have two holders, each with a quote from `docs/guarantees.md`.
const UNSAFE_CELLS: &[(&str, &str)] = &[
    ("one-redis/killed", "A client without the guard"),
    ("sentinel/killed", LOST_IN_FAILOVER),
    ("sentinel/frozen", LOST_IN_FAILOVER),
    ("cluster/killed", LOST_IN_FAILOVER),
    ("cluster/frozen", LOST_IN_FAILOVER),
];
const LOST_IN_FAILOVER: &str = "a failover can lose a lock that was just granted";

impl Price {
    /// The value that a release would have if it paid this price. `None` if the price does not apply.
    pub(crate) fn add_to(&self, value: f64, cell: Cell, release: &str, figure: Figure) -> Option<f64> {
        if !self.releases.contains(&release) || !self.cells.iter().any(|filter| cell.matches(filter)) {
            return None;
        }

        let (_, cost) = self.costs.iter().find(|(priced, _)| *priced == figure)?;
        match cost {
            Cost::Plus(amount) => Some(value + amount),
            Cost::Times(factor) => Some(value * factor),
        }
    }
}

pub(crate) fn is_stated_unsafe(cell: Cell) -> bool {
    UNSAFE_CELLS.iter().any(|(name, _)| cell.matches(name))
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;

    use super::*;

    fn assert_documented(cell: &str, page: &str, quote: &str) {
        Cell::select(&[cell.to_owned()]).unwrap();

        let text =
            fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(page)).unwrap();
        let words: Vec<_> = text.split_whitespace().collect();
        assert!(words.join(" ").contains(quote), "{page} lacks {quote:?}, on which {cell} relies");
    }

    #[test]
    fn prices_stand_in_the_changelog() {
        for price in PRICES {
            for cell in price.cells {
                assert_documented(cell, "CHANGELOG.md", price.quote);
            }
        }
    }

    #[test]
    fn unsafe_cells_stand_in_the_guarantees() {
        for (cell, quote) in UNSAFE_CELLS {
            assert_documented(cell, "docs/guarantees.md", quote);
        }
    }
}
