//! Converts errors of connections and requests to the kinds and messages of a node.

use std::io;

use super::codec::SETTINGS;
use crate::backend::access::handshake;
use crate::backend::fault::{Fault, io_message};
use crate::node::{Cause, NodeErrorKind};

/// The advice for a server that does not behave like memcached.
const HINT: &str =
    "is it memcached 1.6 or later (memcached://, or memcacheds:// for TLS), and do both sides agree on TLS?";

/// Classifies an I/O error on an open connection. It may be a TLS error, because rustls can report
/// a rejected certificate after the handshake.
pub(super) fn of_io(error: &io::Error, has_replied: bool) -> Fault {
    match error.kind() {
        io::ErrorKind::InvalidData => handshake::of_io(error),
        _ => closed(&io_message(error), has_replied),
    }
}

/// The failure for a connection that the server closed. If that happens before the first reply, the
/// server may not be memcached.
pub(super) fn closed(why: &str, has_replied: bool) -> Fault {
    if has_replied {
        return Fault::not_applied(
            NodeErrorKind::Unreachable,
            format!("the server closed the connection ({why})"),
        );
    }

    let detail = format!("the server closed the connection before it answered anything ({why})");
    Fault::not_applied(NodeErrorKind::Unreachable, detail).with_tls_question(
        "is it restarting, or is it a proxy with no backend or with missing commands (such as twemproxy)? \
         Otherwise, is it memcached 1.6 or later (memcached://, or memcacheds:// for TLS), and do both \
         sides agree on TLS?",
    )
}

/// Adds a hint about TLS to the timeout of the first command. A TLS server mistakes that command
/// for an incomplete handshake, and waits for more.
pub(super) fn may_need_tls(timeout: Fault) -> Fault {
    timeout.with_tls_question("do both sides agree on TLS?")
}

/// The failure for a server that is reachable but does not behave like memcached.
pub(super) fn protocol_error(why: &str) -> Fault {
    let detail = format!("the server does not speak memcached's protocol here: {why}");
    Fault::not_applied(NodeErrorKind::Protocol, detail).with_tls_question(HINT)
}

/// Refines a failure to connect. A plain-text reply on a TLS port can also mean that the server is
/// at its connection limit.
pub(super) fn of_dial(failure: Fault) -> Fault {
    if failure.cause != Cause::PlainText {
        return failure;
    }
    Fault::not_applied(NodeErrorKind::Unreachable, format!("{failure}, or has too many open connections"))
        .with_cause(failure.cause)
}

/// The failure for a `SERVER_ERROR` in reply to a read. Either the server has no memory for the
/// reply, or a proxy cannot reach its backend.
pub(super) fn cannot_read(text: &str) -> Fault {
    Fault::not_applied(
        NodeErrorKind::NotReady,
        format!("the server cannot serve a read now: {}", printable(text)),
    )
}

fn printable(text: &str) -> String {
    text.chars().filter(|c| !c.is_control()).take(120).collect()
}

/// The failure for a command that the server rejected. `text` is the server's error line.
pub(super) fn unsupported(text: &str, command: &str) -> Fault {
    let text = printable(text);
    let (kind, detail) = match text.as_str() {
        "CLIENT_ERROR unauthenticated" => {
            let detail = "the server requires a user and a password, and none is given";
            return Fault::not_applied(NodeErrorKind::Denied, detail).with_cause(Cause::LoginRequired);
        }
        "CLIENT_ERROR authentication failure" => {
            (NodeErrorKind::Denied, "the server refuses the user or the password".to_owned())
        }
        "ERROR Too many open connections" => (
            NodeErrorKind::NotReady,
            "the server has too many open connections; raise its limit (-c), or close some".to_owned(),
        ),
        "ERROR" if command == SETTINGS => (
            NodeErrorKind::Unsupported,
            "the server does not report its settings (stats settings), and may be a proxy such as \
             ElastiCache Serverless; use a memcached of your own, or a node of a node-based cache"
                .to_owned(),
        ),
        "ERROR" => (
            NodeErrorKind::Unsupported,
            format!("the server does not know the command `{command}`; memcached 1.6 or later is needed"),
        ),
        _ => (NodeErrorKind::Protocol, format!("the server refused a command: {text}")),
    };
    Fault::not_applied(kind, detail)
}
