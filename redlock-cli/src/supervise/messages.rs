//! Messages between front and keeper, one line of text each.

use std::fmt;

use redlock::Instant;
use rustix::process::Signal;

/// From the front to the keeper: a signal that the front has received.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct ToKeeper {
    pub(super) signal: Signal,
    /// The signal went to the whole process group, which the command shares.
    pub(super) has_reached_command: bool,
    /// The terminal that the front was started on has closed.
    pub(super) has_hung_up: bool,
}

/// From the keeper to the front.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum ToFront {
    /// The command has started with this process id.
    Started(i32),
    /// The command must have ended by then, unless a later time is reported before.
    Until(Instant),
    /// Nothing runs under the lock any more.
    Free,
    /// The keeper waits for the lock, and its settings are valid.
    Standby,
    /// The command was asked to stop, or has exited.
    Stopping,
    /// This signal has suspended the command, after the keeper had got so many SIGCONT from the front.
    Stopped { number: i32, resumes: u64 },
    /// The command had the terminal in the place of the front, and died of this signal of a key.
    Typed(i32),
    /// Print this. The keeper does not print it itself, so that the messages keep their order.
    Say(String),
    /// As `Say`, for a problem.
    Warn(String),
}

impl fmt::Display for ToKeeper {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "signal {} {} {}", self.signal.as_raw(), self.has_reached_command, self.has_hung_up)
    }
}

impl fmt::Display for ToFront {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Until(at) => write!(f, "until {}", at.as_nanos()),
            Self::Free => f.write_str("free"),
            Self::Stopping => f.write_str("stopping"),
            Self::Standby => f.write_str("standby"),
            Self::Started(pid) => write!(f, "started {pid}"),
            Self::Stopped { number, resumes } => write!(f, "stopped {number} {resumes}"),
            Self::Typed(number) => write!(f, "typed {number}"),
            Self::Warn(text) => write!(f, "warn {}", text.replace('\n', " ")),
            Self::Say(text) => write!(f, "say {}", text.replace('\n', " ")),
        }
    }
}

impl ToKeeper {
    pub(super) fn parse(line: &str) -> Option<Self> {
        let mut words = line.strip_prefix("signal ")?.split(' ');
        Some(Self {
            signal: Signal::from_named_raw(words.next()?.parse().ok()?)?,
            has_reached_command: words.next()?.parse().ok()?,
            has_hung_up: words.next()?.parse().ok()?,
        })
    }
}

impl ToFront {
    pub(super) fn parse(line: &str) -> Option<Self> {
        match line.split_once(' ') {
            Some(("until", nanos)) => nanos.parse().ok().map(|nanos| Self::Until(Instant::from_nanos(nanos))),
            Some(("started", pid)) => pid.parse().ok().map(Self::Started),
            Some(("stopped", numbers)) => {
                let (number, resumes) = numbers.split_once(' ')?;
                Some(Self::Stopped { number: number.parse().ok()?, resumes: resumes.parse().ok()? })
            }
            Some(("typed", number)) => number.parse().ok().map(Self::Typed),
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
        for (signal, flag) in [(Signal::TERM, true), (Signal::CONT, false)] {
            let message = ToKeeper { signal, has_reached_command: flag, has_hung_up: !flag };
            assert_eq!(ToKeeper::parse(&message.to_string()), Some(message));
        }
        for message in [
            ToFront::Until(Instant::from_nanos(u64::MAX)),
            ToFront::Free,
            ToFront::Standby,
            ToFront::Stopping,
            ToFront::Started(7),
            ToFront::Stopped { number: 20, resumes: 3 },
            ToFront::Typed(2),
            ToFront::Warn("lost".to_owned()),
            ToFront::Say("two words".to_owned()),
        ] {
            assert_eq!(ToFront::parse(&message.to_string()), Some(message));
        }
        assert_eq!(ToFront::Say("a\nb".to_owned()).to_string(), "say a b");
        assert_eq!((ToKeeper::parse("signal x"), ToFront::parse("")), (None, None));
    }
}
