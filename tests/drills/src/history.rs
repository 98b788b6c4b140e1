//! Checks exclusion and the order of tokens across processes, from the holds that they have logged.
//!
//! The logs arrive through pipes, and their times come from the kernel's clock. So this check
//! depends on neither the network nor the store.

use anyhow::{Context as _, Result, ensure};

/// A time in which a client's guard claimed to be valid, in nanoseconds.
struct Hold<'a> {
    process: usize,
    name: &'a str,
    token: u64,
    from: u64,
    until: u64,
}

impl<'a> Hold<'a> {
    fn parse(process: usize, text: &'a str) -> Option<Self> {
        let fields: Vec<_> = text.split(' ').collect();
        let [name, token, from, until] = fields[..] else { return None };
        Some(Self {
            process,
            name,
            token: token.parse().ok()?,
            from: from.parse().ok()?,
            until: until.parse().ok()?,
        })
    }
}

#[derive(Debug, Default, PartialEq)]
pub(crate) struct Violations {
    /// The holds that began before an earlier one of their name had ended.
    pub(crate) overlaps: usize,
    /// The holds whose token is not greater than all earlier ones of their name.
    pub(crate) stale_tokens: usize,
}

/// Reads the lines `held NAME TOKEN FROM UNTIL` in the log of each process.
pub(crate) fn check(logs: &[&str]) -> Result<Violations> {
    let mut holds = Vec::new();
    for (process, log) in logs.iter().enumerate() {
        for text in log.lines().filter_map(|line| line.strip_prefix("held ")) {
            holds
                .push(Hold::parse(process, text).with_context(|| format!("the hold `{text}` is malformed"))?);
        }
    }
    holds.sort_by_key(|hold| hold.from);

    let mut violations = Violations::default();
    let mut has_handover = false;
    for (index, hold) in holds.iter().enumerate() {
        let earlier: Vec<_> = holds[..index].iter().filter(|other| other.name == hold.name).collect();
        violations.overlaps += usize::from(earlier.iter().any(|other| other.until > hold.from));
        violations.stale_tokens += usize::from(earlier.iter().any(|other| other.token >= hold.token));
        has_handover |= earlier.iter().any(|other| other.process != hold.process);
    }

    ensure!(has_handover, "no lock has passed from one machine to another, so the round proves nothing");
    Ok(violations)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn holds_in_turn_pass() {
        let logs = ["held a 3 50 60\nheld a 1 10 20\n1.5 turn", "held a 2 30 40\nheld b 1 35 55"];
        assert_eq!(check(&logs).unwrap(), Violations::default());
    }

    #[test]
    fn each_hold_within_a_longer_one_overlaps() {
        let logs = ["held a 1 10 90", "held a 2 30 40\nheld a 3 50 50"];
        assert_eq!(check(&logs).unwrap(), Violations { overlaps: 2, stale_tokens: 0 });
    }

    #[test]
    fn smaller_and_repeated_tokens_are_stale() {
        let logs = ["held a 5 10 20", "held a 4 30 40\nheld a 5 50 60"];
        assert_eq!(check(&logs).unwrap(), Violations { overlaps: 0, stale_tokens: 2 });
    }

    #[test]
    fn history_without_a_handover_is_refused() {
        assert!(check(&["held a 1 10 20\nheld a 2 30 40", "held b 1 10 20"]).is_err());
    }

    #[test]
    fn hold_without_a_token_is_refused() {
        assert!(check(&["held a 1 10 20\nheld a none 50 60", "held a 2 30 40"]).is_err());
    }
}
