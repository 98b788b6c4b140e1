//! The events that contenders report. A worker process writes each event as one line.

use std::fmt;
use std::str::{FromStr, SplitAsciiWhitespace};
use std::time::Duration;

use redlock::Instant;

use super::votes::Votes;

/// Something that happened in a client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Event {
    /// The client is connected. Its contenders have not begun.
    Ready,
    /// A contender has the lock from now on.
    Holding {
        /// The contender's number, from 1.
        contender: u32,
        /// The fencing token, or 0 without a lock.
        token: u64,
    },
    /// A contender has made an increment and released the lock.
    Hold(Hold),
    /// A contender has given up, for this reason.
    Failed(String),
    /// How a node has voted. Nodes are counted from 0.
    Votes(usize, Votes),
    /// All contenders have ended, and all votes were reported.
    Done,
}

/// The time for which a contender had the lock. All processes of a machine share the clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Hold {
    /// The contender's number, from 1.
    pub(super) contender: u32,
    /// The time between the request and the grant.
    pub(super) waited: Duration,
    /// Read right after the grant.
    pub(super) start: Instant,
    /// Read right before the release.
    pub(super) end: Instant,
    /// The fencing token, or 0 without a lock.
    pub(super) token: u64,
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Ready => f.write_str("ready"),
            Self::Holding { contender, token } => write!(f, "holding {contender} {token}"),
            Self::Hold(Hold { contender, waited, start, end, token }) => {
                let waited = waited.as_nanos();
                let start = start.as_nanos();
                let end = end.as_nanos();
                write!(f, "hold {contender} {waited} {start} {end} {token}")
            }
            // An error may have several lines, but an event must be one.
            Self::Failed(why) => write!(f, "failed {}", why.lines().collect::<Vec<_>>().join(" ")),
            Self::Votes(node, Votes { granted, refused, failed }) => {
                write!(f, "votes {node} {granted} {refused} {failed}")
            }
            Self::Done => f.write_str("done"),
        }
    }
}

/// A line that is no event.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("said {line:?}; expected `ready`, `holding`, `hold`, `failed`, `votes` or `done` with its numbers")]
pub(super) struct InvalidEvent {
    line: String,
}

impl FromStr for Event {
    type Err = InvalidEvent;

    fn from_str(line: &str) -> Result<Self, InvalidEvent> {
        parse(line.trim()).ok_or_else(|| InvalidEvent { line: line.to_owned() })
    }
}

fn parse(line: &str) -> Option<Event> {
    let (word, rest) = line.split_once(' ').unwrap_or((line, ""));
    if word == "failed" {
        return Some(Event::Failed(rest.to_owned()));
    }
    let mut numbers = rest.split_ascii_whitespace();
    let event = match word {
        "ready" => Event::Ready,
        "holding" => {
            Event::Holding { contender: number(&mut numbers)?.try_into().ok()?, token: number(&mut numbers)? }
        }
        "hold" => Event::Hold(Hold {
            contender: number(&mut numbers)?.try_into().ok()?,
            waited: Duration::from_nanos(number(&mut numbers)?),
            start: Instant::from_nanos(number(&mut numbers)?),
            end: Instant::from_nanos(number(&mut numbers)?),
            token: number(&mut numbers)?,
        }),
        "votes" => {
            let node = number(&mut numbers)?.try_into().ok()?;
            let granted = number(&mut numbers)?;
            let refused = number(&mut numbers)?;
            let failed = number(&mut numbers)?;
            Event::Votes(node, Votes { granted, refused, failed })
        }
        "done" => Event::Done,
        _ => return None,
    };

    if numbers.next().is_some() {
        return None;
    }
    Some(event)
}

fn number(numbers: &mut SplitAsciiWhitespace<'_>) -> Option<u64> {
    numbers.next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_event_survives_being_written_and_read() {
        let hold = Hold {
            contender: u32::MAX,
            waited: Duration::from_nanos(7),
            start: Instant::from_nanos(u64::MAX - 1),
            end: Instant::from_nanos(u64::MAX),
            token: 9,
        };
        let votes = Votes { granted: 1, refused: 2, failed: 3 };

        let why = "a\nb".to_owned();
        assert_eq!(Event::Failed(why).to_string(), "failed a b", "an error of several lines becomes one");

        let why = "no quorum: 3 of 5".to_owned();
        for event in [
            Event::Ready,
            Event::Holding { contender: 1, token: u64::MAX },
            Event::Hold(hold),
            Event::Failed(why),
            Event::Votes(4, votes),
            Event::Done,
        ] {
            assert_eq!(event.to_string().parse(), Ok(event));
        }
    }

    #[test]
    fn malformed_line_is_quoted() {
        for line in [
            "",
            "hol",
            "hold 1 2",
            "hold 1 2 3 4 5 6",
            "hold 1 2 3 4 -5",
            "hold 4294967296 2 3 4 5",
            "holding 1",
            "votes 0 1 2",
            "done 1",
        ] {
            let error = line.parse::<Event>().unwrap_err();
            assert!(error.to_string().contains(&format!("{line:?}")), "{error}");
        }
    }
}
