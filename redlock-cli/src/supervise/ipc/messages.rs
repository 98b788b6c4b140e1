//! Messages between front and keeper, one line of JSON each.

use rustix::process::Signal;
use serde::{Deserialize, Serialize};

/// From the front to the keeper.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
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
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Target {
    /// The front alone, as by `kill PID`.
    Front,
    /// The whole process group of the front, as by `kill %1`.
    CallerGroup,
    /// The whole process group of the command: by the terminal, or by anybody with `--foreground`.
    CommandGroup,
    /// The processes of redlock, as by `pkill`. This corrects the latest report of
    /// [`Self::CommandGroup`].
    ByName,
}

/// A signal that the front or the listener has received.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Received {
    #[serde(with = "number")]
    pub(crate) signal: Signal,
    pub(crate) target: Target,
    /// The terminal that the front was started on has closed.
    pub(crate) has_hung_up: bool,
}

/// From the keeper to the front.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum ToFront {
    /// The command has started with this process id.
    Started(i32),
    /// The command must have ended by then, unless a later time is reported before.
    Until { nanos: u64 },
    /// Nothing runs under the lock any more.
    Free,
    /// The keeper waits for the lock, and its settings are valid.
    Standby,
    /// The command was asked to stop, or has exited.
    Stopping,
    /// This signal has suspended the command, after the keeper had got so many SIGCONT from the
    /// front.
    Stopped(#[serde(with = "number")] Signal, u64),
    /// The terminal has sent this signal to the command's group, in the place of the caller's.
    Relay(#[serde(with = "number")] Signal),
    /// The command has got the SIGINT of the whole job, so its exit code is its answer.
    Interrupted,
    /// Report the signals that the caller's group has got so far, and then reply.
    Flush,
    /// Print this. The keeper does not print it itself, so that the messages keep their order.
    Info(String),
    /// As `Info`, for a problem.
    Warn(String),
}

impl Received {
    /// Whether the signal is that of Ctrl-C or Ctrl-\, to a whole group on a terminal.
    pub(crate) fn is_key(self) -> bool {
        let is_to_group = matches!(self.target, Target::CallerGroup | Target::CommandGroup);
        is_to_group && matches!(self.signal, Signal::INT | Signal::QUIT)
    }
}

/// Encodes a signal as its number.
mod number {
    use rustix::process::Signal;
    use serde::{Deserialize as _, Deserializer, Serializer, de::Error};

    pub(super) fn serialize<S: Serializer>(signal: &Signal, output: S) -> Result<S::Ok, S::Error> {
        output.serialize_i32(signal.as_raw())
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(input: D) -> Result<Signal, D::Error> {
        Signal::from_named_raw(i32::deserialize(input)?).ok_or_else(|| Error::custom("unknown signal"))
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::net::UnixStream;

    use super::*;
    use crate::supervise::ipc::channel::Channel;

    async fn transmit<M: Serialize + serde::de::DeserializeOwned>(message: &M) -> Option<M> {
        let (ours, theirs) = UnixStream::pair().unwrap();
        let mut sender = Channel::new(ours).unwrap();
        let mut receiver = Channel::new(theirs).unwrap();

        sender.send_line("no message");
        sender.send(message);
        while sender.is_blocked() {
            sender.wait().await;
        }

        receiver.wait().await;
        receiver.next_message()
    }

    #[tokio::test]
    async fn every_message_survives_being_written_and_read() {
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
            assert_eq!(transmit(&message).await, Some(message));
        }

        for message in [
            ToFront::Until { nanos: u64::MAX },
            ToFront::Free,
            ToFront::Flush,
            ToFront::Standby,
            ToFront::Stopping,
            ToFront::Started(7),
            ToFront::Stopped(Signal::TSTP, 3),
            ToFront::Relay(Signal::INT),
            ToFront::Interrupted,
            ToFront::Warn("lost".to_owned()),
            ToFront::Info("two\nlines".to_owned()),
        ] {
            assert_eq!(transmit(&message).await, Some(message));
        }
    }
}
