//! Errors of requests to a node, and whether the request may still have taken effect.

use std::sync::Arc;

use super::Cause;
use crate::id::{Readable, debug_as_message, shortened};

/// A request to a node failed.
#[derive(Clone, PartialEq, Eq, thiserror::Error)]
#[error("{node}: {}", self.message())]
#[non_exhaustive]
pub struct NodeError {
    /// The node's address, without credentials.
    pub node: Arc<str>,
    /// The kind of failure.
    pub kind: NodeErrorKind,
    /// Whether the request may have taken effect.
    pub effect: Effect,
    /// The cause, the expectation and the advice. Never contains a secret.
    pub detail: String,
    /// Whether only one member of the node has failed, such as a master of a Cluster. `detail`
    /// names it.
    pub(crate) is_of_member: bool,
    /// Whether it concerns an address that sentinels or a Cluster have announced.
    pub(crate) is_announced: bool,
    pub(crate) cause: Cause,
}

debug_as_message!(NodeError);

/// Whether a failed request may have taken effect on the node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Effect {
    /// The request has certainly not taken effect: it was never sent, or the node said so.
    None,
    /// The effect is not known. Assume that the request has taken effect until a release got its
    /// reply.
    Unknown,
}

/// The kinds of failure.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum NodeErrorKind {
    /// No connection: it was refused, the host is unreachable, or the name does not resolve. This
    /// may be transient.
    Unreachable,
    /// No reply in time.
    Timeout,
    /// The connection broke before the reply arrived.
    Disconnected,
    /// Too many requests are already waiting for this node.
    Overloaded,
    /// The node requires credentials, refuses ours, or does not allow a command (ACL).
    Denied,
    /// TLS could not be established: wrong certificates or names, or only one side uses TLS.
    Tls,
    /// The server is not of the expected kind, or its reply is malformed.
    Protocol,
    /// The server is too old, or lacks a required feature.
    Unsupported,
    /// The node does not accept writes: it is a replica, or out of memory or disk space.
    ReadOnly,
    /// The key contains something that is not a lock.
    WrongType,
    /// The server is a member of a Redis Cluster, and another member is responsible for this name.
    Moved,
    /// The node is temporarily unable to reply: it is loading, busy or shutting down, or its marker
    /// must be validated first.
    NotReady,
    /// The node's clock was set, or differs from the others and was not watched for long enough.
    /// Its vote does not count.
    Clock,
    /// The node belongs to another node set, or its clients have a different configuration.
    Foreign,
}

impl NodeErrorKind {
    /// Whether waiting may help. Otherwise somebody must change a setting or a key.
    pub fn is_transient(self) -> bool {
        use NodeErrorKind::{Denied, Foreign, Moved, Protocol, Tls, Unsupported, WrongType};
        !matches!(self, Denied | Tls | Protocol | Unsupported | WrongType | Moved | Foreign)
    }
}

impl NodeError {
    /// The detail, shortened and escaped, because messages of servers can be long and contain
    /// anything.
    pub(crate) fn message(&self) -> String {
        const MAX_DETAIL_BYTES: usize = 1_000;
        let short = shortened(&self.detail, MAX_DETAIL_BYTES);
        let more = if short.len() < self.detail.len() { "\u{2026}" } else { "" };
        format!("{}{more}", Readable(short))
    }

    pub(crate) fn new(node: &Arc<str>, kind: NodeErrorKind, effect: Effect, detail: String) -> Self {
        Self {
            node: Arc::clone(node),
            kind,
            effect,
            detail,
            is_of_member: false,
            is_announced: false,
            cause: Cause::of_kind(kind),
        }
    }

    /// The library's own error for a request that has certainly not taken effect. The kind implies
    /// the cause.
    pub(crate) fn not_applied(node: &Arc<str>, kind: NodeErrorKind, detail: impl Into<String>) -> Self {
        Self::new(node, kind, Effect::None, detail.into())
    }

    /// As [`not_applied`](Self::not_applied), for a request that may have taken effect.
    pub(crate) fn maybe_applied(node: &Arc<str>, kind: NodeErrorKind, detail: impl Into<String>) -> Self {
        Self::new(node, kind, Effect::Unknown, detail.into())
    }

    pub(crate) fn with_cause(self, cause: Cause) -> Self {
        Self { cause, ..self }
    }

    /// Only for users' stores, which cannot name a cause. Clippy keeps the library from using their
    /// constructors.
    fn with_guessed_cause(self) -> Self {
        Self { cause: Cause::of_text(self.kind, &self.detail), ..self }
    }

    /// Whether the server requires a login, and this client has sent none.
    pub fn needs_login(&self) -> bool {
        self.cause == Cause::LoginRequired
    }

    /// The key of the configuration file that the error advises setting, such as
    /// `certFile`, if no environment variable can set it. A program with its own settings can then
    /// tell its users where that key goes.
    pub fn advised_key(&self) -> Option<&'static str> {
        self.cause.advised_key()
    }

    /// Creates an error for a request that has certainly not taken effect.
    pub fn without_effect(node: &Arc<str>, kind: NodeErrorKind, detail: impl Into<String>) -> Self {
        Self::new(node, kind, Effect::None, detail.into()).with_guessed_cause()
    }

    /// Creates an error for a request that may have taken effect.
    pub fn with_unknown_effect(node: &Arc<str>, kind: NodeErrorKind, detail: impl Into<String>) -> Self {
        Self::new(node, kind, Effect::Unknown, detail.into()).with_guessed_cause()
    }
}

#[test]
fn only_the_public_constructors_read_the_detail() {
    let node = "node".into();
    let kind = NodeErrorKind::NotReady;
    let detail = "the lock named \"connection refused\" keeps changing";

    for (error, effect, cause) in [
        (NodeError::not_applied(&node, kind, detail), Effect::None, Cause::CannotServe),
        (NodeError::maybe_applied(&node, kind, detail), Effect::Unknown, Cause::CannotServe),
        (NodeError::without_effect(&node, kind, detail), Effect::None, Cause::Refused),
        (NodeError::with_unknown_effect(&node, kind, detail), Effect::Unknown, Cause::Refused),
    ] {
        assert_eq!((error.effect, error.cause), (effect, cause));
    }
}
