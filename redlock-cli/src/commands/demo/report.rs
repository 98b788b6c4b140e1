//! The result of a run, for people and as JSON.

use std::time::Duration;

use serde_json::{Value, json};

use super::contest::Contest;
use super::event::Hold;
use super::screen::{Screen, Tone, count, readable};
use super::view::UP;
use super::votes::Votes;

/// The result of a run.
#[derive(Debug)]
pub(super) struct Report {
    pub(super) expected: u64,
    /// The number in the file, or why it could not be read.
    pub(super) counter: Result<u64, String>,
    pub(super) contest: Contest,
    pub(super) addresses: Vec<String>,
    /// The state of killed nodes.
    pub(super) killed_state: &'static str,
}

struct Figures {
    time: Duration,
    /// Holds per second.
    rate: f64,
    overlaps: usize,
    /// How many fencing tokens were not greater than all earlier ones.
    repeats: usize,
    mean_wait: Duration,
    max_wait: Duration,
}

impl Report {
    pub(super) fn is_success(&self) -> bool {
        self.faults().is_empty()
    }

    pub(super) fn print(&self, screen: &mut Screen) {
        self.print_figures(screen);
        self.print_votes(screen);
        let faults = self.faults();
        if faults.is_empty() {
            let summary = format!(
                "OK: the counter is exact, no two holders overlapped, tokens rose, {} of {} {} during the run",
                self.contest.killed,
                count(self.addresses.len(), "node"),
                self.killed_state
            );
            screen.line(screen.paint(Tone::Good, summary));
        } else {
            screen.line(screen.paint(Tone::Bad, format!("FAILED: {}", faults.join(", "))));
        }
    }

    /// Times are in seconds.
    pub(super) fn to_json(&self) -> Value {
        let Figures { time, rate, overlaps, repeats, mean_wait, max_wait } = self.figures();

        let mut nodes = Vec::new();
        for (index, (address, votes)) in self.addresses.iter().zip(&self.contest.votes).enumerate() {
            let Votes { granted, refused, failed } = votes;
            let state = if index < self.contest.killed { self.killed_state } else { UP };
            nodes.push(json!({
                "address": address,
                "granted": granted,
                "refused": refused,
                "failed": failed,
                "state": state,
            }));
        }

        json!({
            "ok": self.is_success(),
            "faults": self.faults(),
            "expected": self.expected,
            "counter": self.counter.as_ref().ok(),
            "holds": self.contest.holds.len(),
            "overlaps": overlaps,
            "repeatedTokens": repeats,
            "problems": self.contest.problems,
            "time": time.as_secs_f64(),
            "cyclesPerSecond": rate,
            "meanWait": mean_wait.as_secs_f64(),
            "longestWait": max_wait.as_secs_f64(),
            "nodes": nodes,
        })
    }

    fn figures(&self) -> Figures {
        let holds = &self.contest.holds;
        let time = self.contest.duration();
        let waits = || holds.iter().map(|hold| hold.waited);
        Figures {
            time,
            rate: if time.is_zero() { 0.0 } else { holds.len() as f64 / time.as_secs_f64() },
            overlaps: overlaps(holds),
            repeats: repeats(holds),
            mean_wait: waits().sum::<Duration>() / u32::try_from(holds.len().max(1)).unwrap_or(u32::MAX),
            max_wait: waits().max().unwrap_or_default(),
        }
    }

    fn print_figures(&self, screen: &mut Screen) {
        let Figures { time, rate, overlaps, repeats, mean_wait, max_wait } = self.figures();
        let time = readable(time);
        let mean = readable(mean_wait);
        let longest = readable(max_wait);
        let counter = match &self.counter {
            Ok(value) => format!("{value}, expected {}", self.expected),
            Err(why) => why.clone(),
        };
        screen.line("");
        screen.line(format_args!("counter  {counter}"));
        screen.line(format_args!("time     {time}, {rate:.1} cycles per second"));
        screen.line(format_args!("holds    {}, {overlaps} of them overlapping", self.contest.holds.len()));
        let order = match repeats {
            0 => "rising with each holder".to_owned(),
            repeats => format!("{repeats} of them did not rise"),
        };
        screen.line(format_args!("tokens   {order}"));
        screen.line(format_args!("wait     {mean} on average, {longest} at most"));
    }

    fn print_votes(&self, screen: &mut Screen) {
        let width = self.addresses.iter().map(String::len).max().unwrap_or_default().max("address".len());
        let heading = format!("node  {:width$}  granted  refused   failed  state", "address");
        screen.line("");
        let whose = if self.contest.has_all_votes() { "" } else { ", from the clients that finished" };
        screen.line(format_args!("Votes on lock requests{whose}; handoffs within a process need no vote:"));
        screen.line(screen.paint(Tone::Heading, heading));
        for (index, (address, votes)) in self.addresses.iter().zip(&self.contest.votes).enumerate() {
            let Votes { granted, refused, failed } = votes;
            let is_killed = index < self.contest.killed;
            let state = if is_killed { screen.paint(Tone::Warning, self.killed_state) } else { UP.into() };
            let row = format!(
                "{:>4}  {address:width$}  {granted:>7}  {refused:>7}  {failed:>7}  {state}",
                index + 1
            );
            screen.line(row);
        }
        screen.line("");
    }

    /// Everything that went wrong.
    fn faults(&self) -> Vec<String> {
        let mut faults = Vec::new();
        match &self.counter {
            Ok(value) if *value == self.expected => {}
            Ok(value) => faults.push(format!("the counter is {value} instead of {}", self.expected)),
            Err(_) => faults.push("the counter cannot be read".to_owned()),
        }

        let overlaps = overlaps(&self.contest.holds);
        if overlaps > 0 {
            faults.push(format!("{} overlapped with an earlier one", count(overlaps, "hold")));
        }

        let repeats = repeats(&self.contest.holds);
        if repeats > 0 {
            faults.push(format!("{} did not rise", count(repeats, "fencing token")));
        }

        let made = self.contest.holds.len() as u64;
        if made != self.expected {
            faults.push(format!("{made} of {} were made", count(self.expected, "increment")));
        }
        if self.contest.problems > 0 {
            faults.push(count(self.contest.problems, "problem"));
        }
        faults
    }
}

/// How many holds began before an earlier one had ended.
fn overlaps(holds: &[Hold]) -> usize {
    let mut sorted: Vec<&Hold> = holds.iter().collect();
    sorted.sort_by_key(|hold| hold.start);
    let mut free_from = None;
    let mut overlaps = 0;
    for hold in sorted {
        if free_from.is_some_and(|free_from| hold.start < free_from) {
            overlaps += 1;
        }
        free_from = free_from.max(Some(hold.end));
    }
    overlaps
}

/// How many holds have a fencing token that is not greater than those of all earlier holds.
fn repeats(holds: &[Hold]) -> usize {
    let mut sorted: Vec<&Hold> = holds.iter().collect();
    sorted.sort_by_key(|hold| hold.start);
    let mut largest = 0;
    let mut repeats = 0;
    for hold in sorted {
        if hold.token <= largest {
            repeats += 1;
        }
        largest = largest.max(hold.token);
    }
    repeats
}

#[cfg(test)]
mod tests {
    use redlock::Instant;

    use super::*;

    fn holds<const N: usize>(times: [(u64, u64); N]) -> [Hold; N] {
        times.map(|(start, end)| Hold {
            contender: 1,
            waited: Duration::ZERO,
            start: Instant::from_nanos(start),
            end: Instant::from_nanos(end),
            token: start + 1,
        })
    }

    #[test]
    fn tokens_are_checked_in_hold_order() {
        let mut holds = holds([(20, 30), (0, 10), (10, 20)]);
        assert_eq!(repeats(&holds), 0);
        holds[0].token = 11;
        assert_eq!(repeats(&holds), 1, "a token that stands still");
        holds[2].token = 0;
        assert_eq!(repeats(&holds), 1, "no token at all");
    }

    #[test]
    fn consecutive_holds_never_count_as_overlapping() {
        assert_eq!(overlaps(&holds([(20, 30), (0, 10), (10, 20)])), 0);
    }

    #[test]
    fn nested_holds_count_as_overlapping() {
        assert_eq!(overlaps(&holds([(0, 100), (10, 20), (30, 40)])), 2);
        assert_eq!(overlaps(&holds([(0, 100), (100, 101), (99, 102)])), 2);
    }
}
