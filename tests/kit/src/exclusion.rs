//! Checks recorded holds for two holders of one lock, and for fencing tokens that do not rise.

use std::error::Error;
use std::fmt;
use std::ops::Range;

/// A time in which somebody worked under a lock.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Hold {
    pub name: String,
    /// All holds of a lock must use the same clock.
    pub time: Range<u64>,
    pub token: Option<u64>,
}

/// A hold that conflicts with an earlier one of the same lock.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Violation {
    Overlap { earlier: Hold, later: Hold },
    StaleToken { earlier: Hold, later: Hold },
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Overlap { earlier, later } => write!(f, "two holders at once: {earlier:?} and {later:?}"),
            Self::StaleToken { earlier, later } => {
                write!(f, "a fencing token did not rise: {earlier:?}, then {later:?}")
            }
        }
    }
}

impl Error for Violation {}

/// Fails with the first of the [`violations`].
pub fn check(holds: &[Hold]) -> Result<(), Box<Violation>> {
    violations(holds).into_iter().next().map_or(Ok(()), |violation| Err(Box::new(violation)))
}

/// Finds each hold that began before an earlier one of its lock had ended, and each whose token
/// does not exceed all earlier ones. The holds may be in any order.
pub fn violations(holds: &[Hold]) -> Vec<Violation> {
    let mut holds: Vec<_> = holds.iter().collect();
    holds.sort_by_key(|hold| (&hold.name, hold.time.start));

    let mut found = Vec::new();
    for of_lock in holds.chunk_by(|first, second| first.name == second.name) {
        let (mut last_to_end, mut highest) = (of_lock[0], of_lock[0]);
        for &hold in &of_lock[1..] {
            if hold.time.start < last_to_end.time.end {
                found.push(Violation::Overlap { earlier: last_to_end.clone(), later: hold.clone() });
            }
            if hold.time.end > last_to_end.time.end {
                last_to_end = hold;
            }

            if hold.token > highest.token {
                highest = hold;
            } else if hold.token.is_some() {
                found.push(Violation::StaleToken { earlier: highest.clone(), later: hold.clone() });
            }
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hold(name: &str, time: Range<u64>, token: impl Into<Option<u64>>) -> Hold {
        Hold { name: name.to_owned(), time, token: token.into() }
    }

    #[test]
    fn holds_in_turn_pass() {
        let holds = [hold("a", 40..60, 3), hold("a", 10..20, 1), hold("b", 35..55, 1), hold("a", 30..40, 2)];
        assert_eq!(check(&holds), Ok(()));
    }

    #[test]
    fn each_hold_within_a_longer_one_overlaps() {
        let holds = [
            hold("a", 0..5, None),
            hold("a", 10..90, None),
            hold("a", 30..40, None),
            hold("a", 50..50, None),
        ];
        let overlap =
            |index: usize| Violation::Overlap { earlier: holds[1].clone(), later: holds[index].clone() };
        assert_eq!(violations(&holds), [overlap(2), overlap(3)]);
    }

    #[test]
    fn smaller_and_repeated_tokens_are_stale() {
        let holds = [hold("a", 0..5, 1), hold("a", 10..20, 5), hold("a", 30..40, 4), hold("a", 50..60, 5)];
        let stale =
            |index: usize| Violation::StaleToken { earlier: holds[1].clone(), later: holds[index].clone() };
        assert_eq!(violations(&holds), [stale(2), stale(3)]);
        assert_eq!(check(&holds), Err(Box::new(stale(2))));
    }
}
