//! Messages between front and keeper, one line of text each.

use std::fmt;

use redlock::Instant;
use rustix::process::Signal;

/// From the front to the keeper.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ToKeeper {
    /// The front has received a signal.
    Signal(Received),
    /// A process of the caller's group has needed the terminal.
    ShareTerminal,
    /// The command waits for the terminal, but no shell can bring the job to the foreground.
    Detach,
    /// The caller's group is suspended, because one of its processes has needed the terminal.
    CallerSuspended,
    /// The terminal has closed. A job that its shell has forgotten gets no SIGHUP.
    TerminalClosed,
    /// The reply to [`ToFront::Flush`].
    Flushed,
}

/// The processes that a signal was sent to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Target {
    /// The front alone, as by `kill PID`.
    Front,
    /// The whole process group of the front, as by `kill %1`.
    CallerGroup,
    /// The whole process group of the command: by the terminal, or by anybody with `--foreground`.
    CommandGroup,
    /// The processes of redlock, as by `pkill`. This corrects the latest report of [`Self::CommandGroup`].
    ByName,
}

impl Target {
    fn name(self) -> &'static str {
        match self {
            Self::Front | Self::ByName => "front",
            Self::CallerGroup => "caller",
            Self::CommandGroup => "command",
        }
    }

    fn parse(name: &str) -> Option<Self> {
        [Self::Front, Self::CallerGroup, Self::CommandGroup].into_iter().find(|target| target.name() == name)
    }
}

/// A signal that the front or the listener has received.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Received {
    pub(crate) signal: Signal,
    pub(crate) target: Target,
    /// The terminal that the front was started on has closed.
    pub(crate) has_hung_up: bool,
}

/// From the keeper to the front.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ToFront {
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
    /// The terminal has sent this signal to the command's group, in the place of the caller's.
    Relay(i32),
    /// The command has got the SIGINT of the whole job, so its exit code is its answer.
    Interrupted,
    /// Report the signals that the caller's group has got so far, and then reply.
    Flush,
    /// Print this. The keeper does not print it itself, so that the messages keep their order.
    Info(String),
    /// As `Info`, for a problem.
    Warn(String),
}

impl fmt::Display for ToKeeper {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Signal(Received { signal, target, has_hung_up }) => {
                write!(f, "signal {} {} {has_hung_up}", signal.as_raw(), target.name())
            }
            Self::ShareTerminal => f.write_str("share"),
            Self::Detach => f.write_str("detach"),
            Self::CallerSuspended => f.write_str("suspended"),
            Self::TerminalClosed => f.write_str("closed"),
            Self::Flushed => f.write_str("flushed"),
        }
    }
}

impl fmt::Display for ToFront {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Until(at) => write!(f, "until {}", at.as_nanos()),
            Self::Interrupted => f.write_str("interrupted"),
            Self::Free => f.write_str("free"),
            Self::Flush => f.write_str("flush"),
            Self::Stopping => f.write_str("stopping"),
            Self::Standby => f.write_str("standby"),
            Self::Started(pid) => write!(f, "started {pid}"),
            Self::Stopped { number, resumes } => write!(f, "stopped {number} {resumes}"),
            Self::Relay(number) => write!(f, "relay {number}"),
            Self::Warn(text) => write!(f, "warn {}", text.replace('\n', " ")),
            Self::Info(text) => write!(f, "say {}", text.replace('\n', " ")),
        }
    }
}

impl ToKeeper {
    pub(crate) fn parse(line: &str) -> Option<Self> {
        match line {
            "share" => Some(Self::ShareTerminal),
            "detach" => Some(Self::Detach),
            "suspended" => Some(Self::CallerSuspended),
            "closed" => Some(Self::TerminalClosed),
            "flushed" => Some(Self::Flushed),
            _ => Received::parse(line).map(Self::Signal),
        }
    }
}

impl Received {
    /// Whether the signal is that of Ctrl-C or Ctrl-\, to a whole group on a terminal.
    pub(crate) fn is_key(self) -> bool {
        let is_to_group = matches!(self.target, Target::CallerGroup | Target::CommandGroup);
        is_to_group && matches!(self.signal, Signal::INT | Signal::QUIT)
    }

    fn parse(line: &str) -> Option<Self> {
        let mut words = line.strip_prefix("signal ")?.split(' ');
        Some(Self {
            signal: Signal::from_named_raw(words.next()?.parse().ok()?)?,
            target: Target::parse(words.next()?)?,
            has_hung_up: words.next()?.parse().ok()?,
        })
    }
}

impl ToFront {
    pub(crate) fn parse(line: &str) -> Option<Self> {
        let Some((kind, value)) = line.split_once(' ') else {
            return match line {
                "standby" => Some(Self::Standby),
                "stopping" => Some(Self::Stopping),
                "interrupted" => Some(Self::Interrupted),
                "free" => Some(Self::Free),
                "flush" => Some(Self::Flush),
                _ => None,
            };
        };

        match kind {
            "until" => Some(Self::Until(Instant::from_nanos(value.parse().ok()?))),
            "started" => Some(Self::Started(value.parse().ok()?)),
            "stopped" => {
                let (number, resumes) = value.split_once(' ')?;
                Some(Self::Stopped { number: number.parse().ok()?, resumes: resumes.parse().ok()? })
            }
            "relay" => Some(Self::Relay(value.parse().ok()?)),
            "warn" => Some(Self::Warn(value.to_owned())),
            "say" => Some(Self::Info(value.to_owned())),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_message_survives_being_written_and_read() {
        for message in [
            ToKeeper::Signal(Received {
                signal: Signal::TERM,
                target: Target::CallerGroup,
                has_hung_up: false,
            }),
            ToKeeper::Signal(Received { signal: Signal::CONT, target: Target::Front, has_hung_up: true }),
            ToKeeper::ShareTerminal,
            ToKeeper::Detach,
            ToKeeper::CallerSuspended,
            ToKeeper::TerminalClosed,
            ToKeeper::Flushed,
        ] {
            assert_eq!(ToKeeper::parse(&message.to_string()), Some(message));
        }
        for message in [
            ToFront::Until(Instant::from_nanos(u64::MAX)),
            ToFront::Free,
            ToFront::Flush,
            ToFront::Standby,
            ToFront::Stopping,
            ToFront::Started(7),
            ToFront::Stopped { number: 20, resumes: 3 },
            ToFront::Relay(2),
            ToFront::Interrupted,
            ToFront::Warn("lost".to_owned()),
            ToFront::Info("two words".to_owned()),
        ] {
            assert_eq!(ToFront::parse(&message.to_string()), Some(message));
        }
        assert_eq!(ToFront::Info("a\nb".to_owned()).to_string(), "say a b");
        assert_eq!((ToKeeper::parse("signal x"), ToFront::parse("")), (None, None));
    }
}
