//! Checks exclusion and the order of tokens across processes, from the holds that they have logged.
//!
//! The logs arrive through pipes, and their times come from the kernel's clock. So this check
//! depends on neither the network nor the store.

use std::collections::HashMap;

use anyhow::{Context as _, Result, ensure};
use redlock_testkit::exclusion::{self, Hold, Violation};

/// Parses a time in which a client's guard claimed to be valid, in nanoseconds.
fn parse(text: &str) -> Option<Hold> {
    let fields: Vec<_> = text.split(' ').collect();
    let [name, token, from, until] = fields[..] else { return None };
    let time = from.parse().ok()?..until.parse().ok()?;
    Some(Hold { name: name.to_owned(), time, token: Some(token.parse().ok()?) })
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
    let mut first_holders = HashMap::new();
    let mut has_handover = false;
    for (process, log) in logs.iter().enumerate() {
        for text in log.lines().filter_map(|line| line.strip_prefix("held ")) {
            let hold = parse(text).with_context(|| format!("the hold `{text}` is malformed"))?;
            let first_holder = *first_holders.entry(hold.name.clone()).or_insert(process);
            has_handover |= first_holder != process;
            holds.push(hold);
        }
    }
    ensure!(has_handover, "no lock has passed from one machine to another, so the round proves nothing");

    let found = exclusion::violations(&holds);
    let overlaps = found.iter().filter(|one| matches!(one, Violation::Overlap { .. })).count();
    Ok(Violations { overlaps, stale_tokens: found.len() - overlaps })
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
    fn overlaps_and_stale_tokens_are_counted_apart() {
        let logs = ["held a 2 10 90", "held a 1 30 40\nheld a 3 50 50"];
        assert_eq!(check(&logs).unwrap(), Violations { overlaps: 2, stale_tokens: 1 });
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
