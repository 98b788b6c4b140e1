//! Messages between front and keeper, one line of text each.

use std::fmt;

use redlock::Instant;
use rustix::process::Signal;

/// From the front to the keeper: a signal that the front has received.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct ToKeeper(pub(super) Signal);

/// From the keeper to the front.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum ToFront {
    /// The command must have ended by then, unless a later time is reported before.
    Until(Instant),
    /// Nothing runs under the lock any more.
    Free,
    /// The keeper waits for the lock, and its settings are valid.
    Standby,
    /// The command was asked to stop, or has exited.
    Stopping,
    /// This signal has suspended the command.
    Stopped(i32),
    /// Print this. The keeper does not print it itself, so that the messages keep their order.
    Say(String),
    /// As `Say`, for a problem.
    Warn(String),
}

impl fmt::Display for ToKeeper {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "signal {}", self.0.as_raw())
    }
}

impl fmt::Display for ToFront {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Until(at) => write!(f, "until {}", at.as_nanos()),
            Self::Free => f.write_str("free"),
            Self::Stopping => f.write_str("stopping"),
            Self::Standby => f.write_str("standby"),
            Self::Stopped(number) => write!(f, "stopped {number}"),
            Self::Warn(text) => write!(f, "warn {}", text.replace('\n', " ")),
            Self::Say(text) => write!(f, "say {}", text.replace('\n', " ")),
        }
    }
}

impl ToKeeper {
    pub(super) fn parse(line: &str) -> Option<Self> {
        Signal::from_named_raw(line.strip_prefix("signal ")?.parse().ok()?).map(Self)
    }
}

impl ToFront {
    pub(super) fn parse(line: &str) -> Option<Self> {
        match line.split_once(' ') {
            Some(("until", nanos)) => nanos.parse().ok().map(|nanos| Self::Until(Instant::from_nanos(nanos))),
            Some(("stopped", number)) => number.parse().ok().map(Self::Stopped),
            Some(("warn", text)) => Some(Self::Warn(text.to_owned())),
            Some(("say", text)) => Some(Self::Say(text.to_owned())),
            None if line == "standby" => Some(Self::Standby),
            None if line == "stopping" => Some(Self::Stopping),
            None if line == "free" => Some(Self::Free),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_message_survives_being_written_and_read() {
        for message in [Signal::TERM, Signal::CONT].map(ToKeeper) {
            assert_eq!(ToKeeper::parse(&message.to_string()), Some(message));
        }
        for message in [
            ToFront::Until(Instant::from_nanos(u64::MAX)),
            ToFront::Free,
            ToFront::Standby,
            ToFront::Stopping,
            ToFront::Stopped(20),
            ToFront::Warn("lost".to_owned()),
            ToFront::Say("two words".to_owned()),
        ] {
            assert_eq!(ToFront::parse(&message.to_string()), Some(message));
        }
        assert_eq!(ToFront::Say("a\nb".to_owned()).to_string(), "say a b");
        assert_eq!((ToKeeper::parse("signal x"), ToFront::parse("")), (None, None));
    }
}
