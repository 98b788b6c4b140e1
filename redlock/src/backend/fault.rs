//! The failure of a connection or a request, before it is tied to a node.

use std::fmt;
use std::io;
use std::sync::Arc;

use crate::backend::access::credentials::Credentials;
use crate::backend::settings::endpoint::Endpoint;
use crate::node::{Cause, Effect, NodeError, NodeErrorKind};

/// A [`NodeError`] without its node. Decisions read its kind, effect and cause. Its text is only for
/// people, and only `Display` puts that together.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Fault {
    pub(crate) kind: NodeErrorKind,
    pub(crate) effect: Effect,
    pub(crate) cause: Cause,
    detail: String,
    /// Asks whether both sides use TLS.
    tls_question: Option<&'static str>,
    /// Whether it concerns an address that sentinels or a Cluster have announced.
    pub(crate) is_announced: bool,
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.detail)?;
        let Some(question) = self.tls_question else { return Ok(()) };

        let separator = if self.detail.ends_with('?') { " Or" } else { ";" };
        write!(f, "{separator} {question}")
    }
}

impl std::error::Error for Fault {}

impl Fault {
    pub(crate) fn new(kind: NodeErrorKind, effect: Effect, detail: impl Into<String>) -> Self {
        let cause = Cause::of_kind(kind);
        Self { kind, effect, cause, detail: detail.into(), tls_question: None, is_announced: false }
    }

    /// A fault that has certainly changed nothing on the server.
    pub(crate) fn not_applied(kind: NodeErrorKind, detail: impl Into<String>) -> Self {
        Self::new(kind, Effect::None, detail)
    }

    /// Combines the failures of a store whose addresses have all failed. `detail` should end with
    /// their [list](Self::list).
    pub(crate) fn of_addresses(kind: NodeErrorKind, detail: String, failed: &[(Endpoint, Self)]) -> Self {
        let causes: Vec<_> = failed.iter().map(|(_, failure)| failure.cause).collect();
        let tls_question = failed.iter().find_map(|(_, failure)| failure.tls_question);

        Self { cause: Cause::of_addresses(&causes), tls_question, ..Self::not_applied(kind, detail) }
    }

    /// The details of each address. Those with a question about TLS come last, because it follows them.
    pub(crate) fn list(failed: &[(Endpoint, Self)]) -> String {
        let mut failed = Vec::from_iter(failed);
        failed.sort_by_key(|(_, fault)| fault.tls_question.is_some());

        let details: Vec<_> =
            failed.iter().map(|(address, fault)| format!("{address}: {}", fault.detail)).collect();
        details.join("; ")
    }

    /// Converts an I/O error on a connection.
    pub(crate) fn of_io(error: &io::Error) -> Self {
        Self::not_applied(NodeErrorKind::Unreachable, io_message(error)).with_cause(io_cause(error))
    }

    /// The error for a kind of node that is not supported on Windows.
    #[cfg(windows)]
    pub(crate) fn unix_only(what: &str) -> Self {
        let advice = "on Windows, use a server over TCP, such as redis://127.0.0.1:6379";
        Self::not_applied(NodeErrorKind::Unsupported, format!("{what} needs Linux or macOS; {advice}"))
    }

    /// The error for closing a connection because a reply did not match its request. Reconnecting
    /// fixes the problem.
    #[cfg(any(feature = "redis", feature = "memcached"))]
    pub(crate) fn reply_mismatch() -> Self {
        let detail =
            "the server or a proxy has omitted, repeated or swapped a reply, so the connection was closed";
        Self::not_applied(NodeErrorKind::Unreachable, detail)
    }

    /// A failure with [`Cause::Unmatched`]. `wrong_protocol` builds the message for the backend's
    /// kind of server.
    #[cfg(any(feature = "redis", feature = "memcached"))]
    pub(crate) fn unmatched(wrong_protocol: fn(&str) -> Self) -> Self {
        Self { cause: Cause::Unmatched, ..wrong_protocol("its replies do not match the requests") }
    }

    pub(crate) fn with_cause(self, cause: Cause) -> Self {
        Self { cause, ..self }
    }

    pub(crate) fn with_effect(self, effect: Effect) -> Self {
        Self { effect, ..self }
    }

    pub(crate) fn with_kind(self, kind: NodeErrorKind) -> Self {
        Self { kind, ..self }
    }

    /// The message without its question about TLS, for a fault that becomes part of another.
    pub(crate) fn detail(&self) -> &str {
        &self.detail
    }

    pub(crate) fn with_detail(self, detail: String) -> Self {
        Self { detail, ..self }
    }

    /// Appends a remark, which brings its own separator.
    pub(crate) fn remark(&mut self, text: &str) {
        self.detail += text;
    }

    /// Prefixes the message with `what`, which names the server or the operation.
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

    /// Adds a question about the TLS settings. Used when a new connection was
    /// closed or got no reply.
    pub(crate) fn with_tls_question(self, question: &'static str) -> Self {
        let cause = if self.cause == Cause::Silent { Cause::SilentHandshake } else { Cause::SchemeInDoubt };
        Self { cause, tls_question: Some(question), ..self }
    }

    /// Undoes `with_tls_question` if the failure is `Unreachable`. Used when the settings have
    /// worked before.
    pub(crate) fn without_tls_question(self) -> Self {
        if self.kind != NodeErrorKind::Unreachable || self.tls_question.is_none() {
            return self;
        }

        let cause = match self.cause {
            Cause::SilentHandshake => Cause::Silent,
            Cause::SchemeInDoubt => Cause::Other,
            cause => cause,
        };
        Self { cause, tls_question: None, ..self }
    }

    pub(crate) fn to_error(&self, node: &Arc<str>) -> NodeError {
        let error = NodeError::new(node, self.kind, self.effect, self.to_string());
        NodeError { cause: self.cause, is_announced: self.is_announced, ..error }
    }
}

/// `ENFILE` and `EMFILE`, or `ERROR_TOO_MANY_OPEN_FILES`.
const NO_DESCRIPTORS: &[i32] = if cfg!(windows) { &[4] } else { &[23, 24] };

/// Whether the process or the system has run out of file descriptors.
pub(crate) fn lacks_descriptors(error: &io::Error) -> bool {
    error.raw_os_error().is_some_and(|code| NO_DESCRIPTORS.contains(&code))
}

pub(crate) fn io_cause(error: &io::Error) -> Cause {
    if lacks_descriptors(error) {
        return Cause::Local;
    }

    if error.kind() == io::ErrorKind::ConnectionRefused { Cause::Refused } else { Cause::Other }
}

/// Recognises the system's "too many open files" error in a message. We have to search the text,
/// because the public errors about files do not keep the original `io::Error`.
pub(crate) fn lack_of_descriptors(message: &str) -> Option<io::Error> {
    NO_DESCRIPTORS
        .iter()
        .map(|&code| io::Error::from_raw_os_error(code))
        .find(|error| message.contains(&error.to_string()))
}

/// Decides whether a group of interchangeable servers has failed permanently, given each member's
/// error kind. Returns the first permanent kind, or `None` if most of the errors are transient.
pub(crate) fn permanent_kind(members: impl IntoIterator<Item = NodeErrorKind>) -> Option<NodeErrorKind> {
    let (transient, permanent): (Vec<_>, Vec<_>) = members.into_iter().partition(|kind| kind.is_transient());
    if transient.len() > permanent.len() {
        return None;
    }

    permanent.first().copied()
}

/// Formats an I/O error for use within a sentence, without its error code.
pub(crate) fn io_message(error: &io::Error) -> String {
    // Users search for this exact phrase, but Windows words it differently and translates it.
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
        assert_eq!(Fault::of_io(&error).cause, Cause::Refused);
    }

    #[test]
    fn message_loses_its_number_and_full_stop() {
        assert_eq!(
            io_message(&io::Error::other("No such host is known. (os error 11001)")),
            "no such host is known"
        );
    }

    #[test]
    fn words_set_no_cause() {
        let failure = Fault::not_applied(NodeErrorKind::Unreachable, "the proxy says: connection refused");
        assert_eq!(failure.to_error(&"node".into()).cause, Cause::Other);
    }

    #[test]
    fn tls_question_is_taken_back_with_its_cause() {
        let silent = Fault::not_applied(NodeErrorKind::Unreachable, "no reply").with_cause(Cause::Silent);
        let asked = silent.clone().with_tls_question("is it encrypted?").about("master");

        assert!(asked.cause.doubts_scheme());
        assert_eq!(asked.without_tls_question(), silent.about("master"));
    }
}
