//! Why a connection or a request failed, before it is known on which node.

use std::io;
use std::sync::Arc;

use super::credentials::Credentials;
use super::endpoint::Endpoint;
use crate::node::{Cause, Effect, NodeError, NodeErrorKind};

/// A [`NodeError`] without its node.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{detail}")]
pub(crate) struct Failure {
    pub(crate) kind: NodeErrorKind,
    pub(crate) effect: Effect,
    pub(crate) cause: Cause,
    pub(crate) detail: String,
    /// The part of `detail` that asks whether both sides use TLS. Usually empty.
    pub(crate) tls_question: &'static str,
}

impl Failure {
    /// A failure that has changed nothing on the server.
    pub(crate) fn new(kind: NodeErrorKind, detail: impl Into<String>) -> Self {
        Self {
            kind,
            effect: Effect::None,
            cause: Cause::of_kind(kind),
            detail: detail.into(),
            tls_question: "",
        }
    }

    /// The failure of a store whose addresses have all failed. `detail` quotes them.
    pub(crate) fn of_addresses(kind: NodeErrorKind, detail: String, failed: &[(Endpoint, Self)]) -> Self {
        let causes: Vec<_> = failed.iter().map(|(_, failure)| failure.cause).collect();
        let mut questions = failed.iter().map(|(_, failure)| failure.tls_question);
        let tls_question = questions.find(|question| !question.is_empty()).unwrap_or_default();

        Self { cause: Cause::of_addresses(&causes), tls_question, ..Self::new(kind, detail) }
    }

    /// The failure of a connection that the system reports.
    pub(crate) fn of_io(error: &io::Error) -> Self {
        Self::new(NodeErrorKind::Unreachable, io_message(error)).with_cause(io_cause(error))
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

    pub(crate) fn with_cause(self, cause: Cause) -> Self {
        Self { cause, ..self }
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

    /// Appends a question about TLS to the failure of a new connection that was closed or silent.
    pub(crate) fn with_tls_question(self, question: &'static str) -> Self {
        let cause = if self.cause == Cause::Silent { Cause::SilentHandshake } else { Cause::SchemeInDoubt };
        Self { cause, detail: format!("{}; {question}", self.detail), tls_question: question, ..self }
    }

    /// Takes that question back, because the settings have worked before.
    pub(crate) fn without_tls_question(self) -> Self {
        if self.kind != NodeErrorKind::Unreachable || self.tls_question.is_empty() {
            return self;
        }

        let cause = match self.cause {
            Cause::SilentHandshake => Cause::Silent,
            Cause::SchemeInDoubt => Cause::Other,
            cause => cause,
        };
        let detail = self.detail.replace(&format!("; {}", self.tls_question), "");
        Self { cause, detail, tls_question: "", ..self }
    }

    pub(crate) fn to_error(&self, node: &Arc<str>) -> NodeError {
        NodeError::new(node, self.kind, self.effect, self.detail.clone()).with_cause(self.cause)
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

/// The lack of file descriptors that a message reports in the system's words, if any. Public errors about files keep
/// only the text of their cause.
pub(crate) fn lack_of_descriptors(message: &str) -> Option<io::Error> {
    NO_DESCRIPTORS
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
    // Users search for these words. Windows has others, in the user's language.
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
        assert_eq!(Failure::of_io(&error).cause, Cause::Refused);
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
        let failure = Failure::new(NodeErrorKind::Unreachable, "the proxy says: connection refused");
        assert_eq!(failure.to_error(&"node".into()).cause, Cause::Other);
    }

    #[test]
    fn tls_question_is_taken_back_with_its_cause() {
        let silent = Failure::new(NodeErrorKind::Unreachable, "no reply").with_cause(Cause::Silent);
        let asked = silent.clone().with_tls_question("is it encrypted?").about("master");

        assert!(asked.cause.doubts_scheme());
        assert_eq!(asked.without_tls_question(), silent.about("master"));
    }
}
