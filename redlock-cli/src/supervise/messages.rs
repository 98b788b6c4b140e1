//! Messages between front and keeper, one line of text each.

use std::fmt;

use redlock::Instant;

/// From the front to the keeper.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ToKeeper {
    /// Pass this signal on to the command.
    Signal(i32),
    /// Pass this signal on to the command's process group, as the terminal does for the foreground group.
    SignalGroup(i32),
    /// The front was stopped and has been continued.
    Continue,
}

/// From the keeper to the front.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum ToFront {
    /// The command must have ended by then, unless a later time is reported before.
    Until(Instant),
    /// Nothing runs under the lock any more.
    Free,
    /// This signal has stopped the command.
    Stopped(i32),
    /// Print this. The keeper does not print it itself, since a pipe that nobody reads would block it.
    Say(String),
    /// As `Say`, for a problem.
    Warn(String),
}

impl fmt::Display for ToKeeper {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Signal(number) => write!(f, "signal {number}"),
            Self::SignalGroup(number) => write!(f, "signal-group {number}"),
            Self::Continue => f.write_str("continue"),
        }
    }
}

impl fmt::Display for ToFront {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Until(at) => write!(f, "until {}", at.as_nanos()),
            Self::Free => f.write_str("free"),
            Self::Stopped(number) => write!(f, "stopped {number}"),
            Self::Warn(text) => write!(f, "warn {}", text.replace('\n', " ")),
            Self::Say(text) => write!(f, "say {}", text.replace('\n', " ")),
        }
    }
}

impl ToKeeper {
    pub(super) fn parse(line: &str) -> Option<Self> {
        match line.split_once(' ') {
            Some(("signal", number)) => number.parse().ok().map(Self::Signal),
            Some(("signal-group", number)) => number.parse().ok().map(Self::SignalGroup),
            None if line == "continue" => Some(Self::Continue),
            _ => None,
        }
    }
}

impl ToFront {
    pub(super) fn parse(line: &str) -> Option<Self> {
        match line.split_once(' ') {
            Some(("until", nanos)) => nanos.parse().ok().map(|nanos| Self::Until(Instant::from_nanos(nanos))),
            Some(("stopped", number)) => number.parse().ok().map(Self::Stopped),
            Some(("warn", text)) => Some(Self::Warn(text.to_owned())),
            Some(("say", text)) => Some(Self::Say(text.to_owned())),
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
        for message in [ToKeeper::Signal(15), ToKeeper::SignalGroup(2), ToKeeper::Continue] {
            assert_eq!(ToKeeper::parse(&message.to_string()), Some(message));
        }
        for message in [
            ToFront::Until(Instant::from_nanos(u64::MAX)),
            ToFront::Free,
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
