//! Why a connection or a request failed, before it is known on which node.

use std::io;
use std::sync::Arc;

use super::credentials::Credentials;
use crate::node::{Effect, NodeError, NodeErrorKind};

/// The cause of a failure, as far as it decides the next attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Cause {
    /// The server's first replies have no ids in the right places. One misplaced reply looks the same, so a second
    /// connection must confirm it.
    Unmatched,
    /// An attempt to connect has timed out, or has failed before it left this machine.
    NoContact,
    /// Any other cause.
    Other,
}

/// A [`NodeError`] without its node.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{detail}")]
pub(crate) struct Failure {
    pub(crate) kind: NodeErrorKind,
    pub(crate) effect: Effect,
    pub(crate) cause: Cause,
    pub(crate) detail: String,
}

impl Failure {
    /// A failure that has changed nothing on the server.
    pub(crate) fn new(kind: NodeErrorKind, detail: impl Into<String>) -> Self {
        Self { kind, effect: Effect::None, cause: Cause::Other, detail: detail.into() }
    }

    /// The failure of a kind of node that Windows does not have.
    #[cfg(windows)]
    pub(crate) fn unix_only(what: &str) -> Self {
        let advice = "on Windows, use a server over TCP, such as redis://127.0.0.1:6379";
        Self::new(NodeErrorKind::Unsupported, format!("{what} needs Linux or macOS; {advice}"))
    }

    /// The end of a connection on which a reply did not name its request. A new connection mends that.
    #[cfg(any(feature = "redis", feature = "memcached"))]
    pub(crate) fn reply_mismatch() -> Self {
        let detail =
            "the server or a proxy has omitted, repeated or swapped a reply, so the connection was closed";
        Self::new(NodeErrorKind::Unreachable, detail)
    }

    /// A failure with [`Cause::Unmatched`]. `wrong_protocol` words it for one kind of server.
    #[cfg(any(feature = "redis", feature = "memcached"))]
    pub(crate) fn unmatched(wrong_protocol: fn(&str) -> Self) -> Self {
        Self { cause: Cause::Unmatched, ..wrong_protocol("its replies do not match the requests") }
    }

    pub(crate) fn with_effect(self, effect: Effect) -> Self {
        Self { effect, ..self }
    }

    /// The same failure with a context: `what` names the server or the operation.
    pub(crate) fn about(self, what: &str) -> Self {
        Self { detail: format!("{what}: {}", self.detail), ..self }
    }

    /// Adds a likely reason if the server has refused these credentials.
    pub(crate) fn of_login(mut self, credentials: Option<&Credentials>) -> Self {
        if self.kind == NodeErrorKind::Denied
            && let Some(credentials) = credentials
        {
            self.detail = format!("{}{}", self.detail.trim_end_matches('.'), credentials.hint());
        }
        self
    }

    /// Removes a final question about TLS from the failure of a connection that was closed or silent.
    pub(crate) fn without_tls_question(mut self) -> Self {
        if self.kind == NodeErrorKind::Unreachable
            && let Some((facts, question)) = self.detail.rsplit_once("; ")
            && question.contains("TLS")
            && question.ends_with('?')
        {
            self.detail.truncate(facts.len());
        }
        self
    }

    pub(crate) fn is_connection_refused(&self) -> bool {
        NodeError::mentions_refusal(&self.detail)
    }

    pub(crate) fn to_error(&self, node: &Arc<str>) -> NodeError {
        let Self { kind, effect, detail, .. } = self.clone();
        NodeError::new(node, kind, effect, detail)
    }
}

/// The lack of file descriptors that a message reports, if any. Errors about files keep only the text of their cause.
pub(crate) fn lack_of_descriptors(message: &str) -> Option<io::Error> {
    /// `ENFILE` and `EMFILE`, or `ERROR_TOO_MANY_OPEN_FILES`.
    const CODES: &[i32] = if cfg!(windows) { &[4] } else { &[23, 24] };
    CODES
        .iter()
        .map(|&code| io::Error::from_raw_os_error(code))
        .find(|error| message.contains(&error.to_string()))
}

/// The permanent kind of failure of a group in which any member could serve. `None` if most members may recover.
pub(crate) fn permanent_kind(members: impl IntoIterator<Item = NodeErrorKind>) -> Option<NodeErrorKind> {
    let (transient, permanent): (Vec<_>, Vec<_>) = members.into_iter().partition(|kind| kind.is_transient());
    if transient.len() > permanent.len() {
        return None;
    }

    permanent.first().copied()
}

/// The text of an I/O error as part of a sentence, without its number.
pub(crate) fn io_message(error: &io::Error) -> String {
    // The library recognises a refusal by these words. Windows has others, in the user's language.
    if error.kind() == io::ErrorKind::ConnectionRefused {
        return "connection refused".to_owned();
    }

    let mut text = error.to_string();
    if let Some((message, _)) = text.split_once(" (os error") {
        text.truncate(message.trim_end_matches('.').len());
    }
    if let Some(first) = text.get_mut(..1) {
        first.make_ascii_lowercase();
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusal_is_recognised_in_any_language() {
        let error =
            io::Error::new(io::ErrorKind::ConnectionRefused, "Verbindung verweigert. (os error 10061)");
        assert!(Failure::new(NodeErrorKind::Unreachable, io_message(&error)).is_connection_refused());
    }

    #[test]
    fn message_loses_its_number_and_full_stop() {
        assert_eq!(
            io_message(&io::Error::other("No such host is known. (os error 11001)")),
            "no such host is known"
        );
    }
}
