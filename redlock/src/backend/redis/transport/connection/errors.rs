//! Words the failures of a connection and of its commands.

use std::{fmt, io};

use super::matching::Mismatch;
use super::{Connection, MAX_PENDING, Outcome};
use crate::backend::fault::Fault;
use crate::backend::redis::codec::failure::{
    cause_of, closed_early, is_closed, is_final, not_redis, of_io, refused_command,
};
use crate::backend::redis::codec::reply;
use crate::env::lock;
use crate::node::NodeErrorKind;

/// Why the reader stopped.
pub(super) enum End {
    /// The server has closed the connection.
    Closed,
    /// The server has replied NOAUTH after it had accepted a login.
    LoginExpired,
    /// A read has failed.
    Broken(io::Error),
    /// The input is not valid RESP, for this reason.
    Malformed(&'static str),
    /// A reply does not belong to the request that was next in line.
    Mismatch(Mismatch),
}

/// The failure that the pending requests get.
pub(super) fn of_end(connection: &Connection, end: End, has_tls: bool) -> Fault {
    let held_error = lock(&connection.output).queue.sent.first_held().and_then(reply::error);
    let held_error = held_error.unwrap_or_default();

    // Once the server has replied, treat a reset as an ordinary close rather than a sign of the
    // wrong protocol.
    let end = match end {
        End::Broken(error) if is_closed(&error) && connection.replies() > 0 => End::Closed,
        end => end,
    };

    match end {
        // A server at its limit of clients, or in protected mode, sends an error and closes the
        // connection.
        End::Closed | End::Broken(_) if is_final(cause_of(&held_error)) => {
            refused_command("the connection", &held_error)
        }
        End::Mismatch(Mismatch { has_seen_id: true }) => Fault::reply_mismatch(),
        End::Mismatch(_) => Fault::unmatched(not_redis),
        End::Malformed(why) => not_redis(why),
        End::Closed if connection.replies() == 0 => closed_early("no reply to any request"),
        // The first reply may be to the `PING` that precedes the handshake.
        End::Closed if connection.replies() == 1 => closed_early("after its first reply"),
        End::Closed => Fault::not_applied(NodeErrorKind::Unreachable, "the server closed the connection"),
        End::Broken(error) => of_io(&error, has_tls),
        End::LoginExpired => {
            Fault::not_applied(NodeErrorKind::Unreachable, "the login has expired (NOAUTH); logging in again")
        }
    }
}

/// The failure of the command `name`. `is_first` means that the server has never replied on this
/// connection.
pub(super) fn of_command(outcome: Outcome, name: &str, is_first: bool) -> Fault {
    match outcome {
        Outcome::Replied(frame) => refused_command(name, &reply::error(&frame).unwrap_or_default()),
        Outcome::NotSent(failure) => failure,
        Outcome::Lost(why) if is_first => closed_early(&format!("no reply to {name}: {why}")),
        // The server has replied before, so leave out the hint that it may not be Redis.
        Outcome::Lost(why) => {
            let detail = format!("the connection ended before the reply to {name}: {why}");
            Fault::not_applied(NodeErrorKind::Unreachable, detail)
        }
        Outcome::GivenUp(waited) => {
            Fault::not_applied(NodeErrorKind::Timeout, format!("no reply to {name} within {waited:.1?}"))
        }
    }
}

pub(super) fn overloaded() -> Fault {
    let detail = format!("{MAX_PENDING} requests are already waiting for this node's replies");
    Fault::not_applied(NodeErrorKind::Overloaded, detail)
}

impl fmt::Debug for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connection").field("closed", &self.closed).finish_non_exhaustive()
    }
}
