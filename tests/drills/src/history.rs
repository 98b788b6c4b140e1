//! Reads the holds that the clients have logged, and checks exclusion and the order of tokens.
//!
//! The logs arrive through pipes, and their times come from the kernel's clock. So this check
//! depends on neither the network nor the store.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use redlock_testkit::exclusion::{self, Hold, Violation};

pub(crate) fn violations(log: &str) -> Result<Vec<Violation>> {
    Ok(exclusion::violations(&holds(log)?))
}

/// Adds the holds of another process to a log.
pub(crate) fn merge(log: &str, other_log: &str) -> Result<String> {
    let own_holds = holds(log)?;
    let is_shared = |other: &Hold| own_holds.iter().any(|own| own.name == other.name);
    ensure!(
        holds(other_log)?.iter().any(is_shared),
        "no lock has passed from one process to another, so the round proves nothing"
    );

    let other_holds = other_log.lines().filter(|line| line.starts_with("held "));
    Ok(log.lines().chain(other_holds).collect::<Vec<_>>().join("\n"))
}

/// The seconds from each line `left NAME TIME` of a leader to the successor's hold of that name.
pub(crate) fn takeovers(leader_log: &str, successor_log: &str) -> Result<Vec<f64>> {
    let successions = holds(successor_log)?;

    let mut takeovers = Vec::new();
    for departure in leader_log.lines().filter_map(|line| line.strip_prefix("left ")) {
        let (name, left_at) = departure.split_once(' ').context("a departure has no time")?;
        let succession = successions.iter().find(|hold| hold.name == name);
        let succession = succession.with_context(|| format!("nobody has taken over {name}"))?;
        takeovers
            .push(Duration::from_nanos(succession.time.start.saturating_sub(left_at.parse()?)).as_secs_f64());
    }
    Ok(takeovers)
}

/// Reads the lines `held NAME TOKEN FROM UNTIL`. Each is a time in which a guard claimed to be
/// valid, in nanoseconds.
fn holds(log: &str) -> Result<Vec<Hold>> {
    let texts = log.lines().filter_map(|line| line.strip_prefix("held "));
    texts.map(|text| parse(text).with_context(|| format!("the hold `{text}` is malformed"))).collect()
}

fn parse(text: &str) -> Option<Hold> {
    let fields: Vec<_> = text.split(' ').collect();
    let [name, token, from, until] = fields[..] else { return None };
    let time = from.parse().ok()?..until.parse().ok()?;
    Some(Hold { name: name.to_owned(), time, token: Some(token.parse().ok()?) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn merged_log_has_the_holds_of_both_processes() {
        let merged = merge("held a 1 10 20\n1.5 turn", "2.5 turn\nheld a 2 30 40").unwrap();
        assert_eq!(merged, "held a 1 10 20\n1.5 turn\nheld a 2 30 40");
    }

    #[test]
    fn history_without_a_handover_is_refused() {
        assert!(merge("held a 1 10 20\nheld a 2 30 40", "held b 1 10 20").is_err());
    }

    #[test]
    fn hold_without_a_token_is_refused() {
        assert!(violations("held a 1 10 20\nheld a none 50 60").is_err());
    }

    #[test]
    fn takeover_counts_from_the_departure() {
        let successor = "held b 2 9000000000 9000000000\nheld a 2 3000000000 9000000000";
        assert_eq!(takeovers("left a 1000000000\nleft b 2000000000", successor).unwrap(), [2.0, 7.0]);
        assert!(takeovers("left c 1", successor).is_err());
    }
}
