//! Converts etcd's errors to the kinds and messages of a node.

use std::sync::Arc;
use std::time::Duration;

use etcd_client::Error;

use crate::backend::common::failure::Failure as DialFailure;
use crate::backend::common::task::within;
use crate::env::Env;
use crate::node::{Cause, Effect, NodeError, NodeErrorKind};

pub(super) type Result<T, E = Failure> = std::result::Result<T, E>;

/// The advice for an ensemble whose storage is full.
pub(super) const NO_SPACE: &str =
    "its quota is used up: compact and defragment it, raise quota-backend-bytes, then `etcdctl alarm disarm`";

/// Why a request failed, before its node is known.
#[derive(Debug, Clone)]
pub(super) struct Failure {
    pub(super) kind: NodeErrorKind,
    /// The effect of the one request to etcd that failed.
    pub(super) effect: Effect,
    pub(super) cause: Cause,
    pub(super) detail: String,
    /// The lease that was named does not exist.
    pub(super) is_lease_gone: bool,
    /// Another member may do better.
    pub(super) try_elsewhere: bool,
    /// The client must log in again.
    pub(super) log_in_again: bool,
}

impl Failure {
    /// A failure that has changed nothing, and that other members would repeat.
    pub(super) fn new(kind: NodeErrorKind, detail: impl Into<String>) -> Self {
        Self {
            kind,
            effect: Effect::None,
            cause: Cause::of_kind(kind),
            detail: detail.into(),
            is_lease_gone: false,
            try_elsewhere: false,
            log_in_again: false,
        }
    }

    pub(super) fn with_cause(self, cause: Cause) -> Self {
        Self { cause, ..self }
    }

    pub(super) fn try_elsewhere(self) -> Self {
        Self { try_elsewhere: true, ..self }
    }

    /// The request, or one before it, may have changed something.
    pub(super) fn with_unknown_effect(self) -> Self {
        Self { effect: Effect::Unknown, ..self }
    }

    /// No connection could be made, or it broke.
    pub(super) fn unreachable(kind: NodeErrorKind, detail: impl Into<String>) -> Self {
        Self::new(kind, detail).try_elsewhere()
    }

    /// A reply that makes no sense.
    pub(super) fn unexpected(what: &str) -> Self {
        let detail = format!("the reply is malformed: {what}; is this etcd, 3.4 or later?");
        Self::new(NodeErrorKind::Protocol, detail).with_unknown_effect()
    }

    /// Marks the failure as having no effect, for a step whose effect does not matter.
    pub(super) fn harmless(self) -> Self {
        Self { effect: Effect::None, ..self }
    }

    pub(super) fn into_error(self, node: &Arc<str>) -> NodeError {
        NodeError::new(node, self.kind, self.effect, self.detail).with_cause(self.cause)
    }

    /// Classifies a member's error reply, or the lack of a reply. `may_need_tls`: whether a lack of TLS can be the cause.
    pub(super) fn of(error: &Error, may_need_tls: bool) -> Self {
        if let Some(failure) = dial_failure(error) {
            return failure.clone().into();
        }
        match error {
            Error::GRpcStatus(status) => {
                let text = status.message();
                match text.strip_prefix("etcdserver: ") {
                    Some(message) => of_server(message),
                    // Errors of etcd's parts that have no code of their own.
                    None if text.starts_with("auth: ") || text.starts_with("raft") => of_server(text),
                    None => of_transport(text, &causes(status), may_need_tls),
                }
            }
            Error::TransportError(error) => of_transport(&error.to_string(), &causes(error), may_need_tls),
            Error::IoError(error) => of_transport(&error.to_string(), &causes(error), may_need_tls),
            other => Self::unexpected(&other.to_string()),
        }
    }
}

impl From<DialFailure> for Failure {
    fn from(failure: DialFailure) -> Self {
        let failure = if failure.kind == NodeErrorKind::Unreachable {
            failure.about("cannot connect")
        } else {
            failure
        };
        Self::unreachable(failure.kind, failure.detail).with_cause(failure.cause)
    }
}

/// Limits the time of a request to one member. The request must change no lock.
pub(super) async fn reply_within<T>(
    env: &dyn Env,
    limit: Duration,
    request: impl Future<Output = Result<T>> + Send,
) -> Result<T> {
    within(env, limit, request).await.unwrap_or_else(|| {
        Err(Failure::unreachable(NodeErrorKind::Timeout, format!("no reply within {limit:.1?}")))
    })
}

/// The failure to connect among the causes of an error. The request was not sent then.
pub(super) fn dial_failure(error: &Error) -> Option<&DialFailure> {
    let outer: &(dyn std::error::Error + 'static) = match error {
        Error::GRpcStatus(status) => status,
        Error::TransportError(error) => error,
        _ => return None,
    };
    std::iter::successors(Some(outer), |error| error.source()).find_map(|error| error.downcast_ref())
}

/// Classifies an error message of etcd.
///
/// A reply proves that nothing was done only if etcd gives it before it proposes the request to the other
/// members, or instead of applying it. Time-outs, `leader changed` and `server stopped` come while etcd waits
/// for its own proposal. `database space exceeded` may also come for a request that was just applied.
fn of_server(message: &str) -> Failure {
    use NodeErrorKind::{Denied, NotReady, ReadOnly, Unsupported};

    if message.contains("requested lease not found") {
        return Failure { is_lease_gone: true, ..refusal(NotReady, message, "") };
    }
    if message.contains("database space exceeded") {
        return refusal(ReadOnly, message, NO_SPACE).with_unknown_effect();
    }

    if message.contains("permission denied") {
        return refusal(
            Denied,
            message,
            "grant the user's role readwrite on the prefixes listed in EtcdNode's documentation",
        );
    }
    if contains_any(message, &["user name is empty", "user name not found"]) {
        return refusal(Denied, message, "it requires a login: give user and password")
            .with_cause(Cause::LoginRequired);
    }
    if message.contains("authentication is not enabled") {
        return refusal(
            Denied,
            message,
            "the client is configured with a user: run `etcdctl auth enable`, or leave the user out",
        );
    }
    if message.contains("authentication failed") {
        // The client renews its token with the password that it was built with. There may be a newer one.
        return Failure { log_in_again: true, ..refusal(Denied, message, "check user and password") };
    }

    if contains_any(message, &["too large lease TTL", "unknown method"]) {
        return refusal(Unsupported, message, "");
    }

    of_member(message).try_elsewhere()
}

/// Classifies an error about a member's own state or settings.
fn of_member(message: &str) -> Failure {
    use NodeErrorKind::{NotReady, Overloaded, Unsupported};

    if contains_any(message, &["invalid auth token", "revision of auth store is old"]) {
        return Failure { log_in_again: true, ..refusal(NotReady, message, "logging in again") };
    }

    if message.contains("too many requests") {
        return refusal(Overloaded, message, "this member lags behind the others");
    }
    if message.contains("too many operations") {
        return refusal(Unsupported, message, "raise its max-txn-ops to the default, 128");
    }
    if message.contains("request is too large") {
        return refusal(Unsupported, message, "raise its max-request-bytes to the default, 1.5 MiB");
    }

    // `not capable`: the member has just started, and does not know the agreed version yet.
    if contains_any(message, &["no leader", "learner", "not capable"]) {
        return refusal(NotReady, message, "");
    }

    // Any other error may have come after the request was proposed.
    refusal(NotReady, message, "").with_unknown_effect()
}

/// A failure that quotes etcd's message. The advice may be empty.
fn refusal(kind: NodeErrorKind, message: &str, advice: &str) -> Failure {
    let separator = if advice.is_empty() { "" } else { "; " };
    Failure::new(kind, format!("etcd refuses: {message}{separator}{advice}"))
}

fn contains_any(text: &str, parts: &[&str]) -> bool {
    parts.iter().any(|part| text.contains(part))
}

fn wrong_protocol(text: &str) -> Failure {
    let detail = format!("the server does not speak etcd's protocol, 3.4 or later: {text}");
    Failure::unreachable(NodeErrorKind::Unsupported, detail)
}

/// A connection that broke during a request. With TLS 1.3 a refusal of the client's certificate comes only
/// then.
fn of_transport(text: &str, causes: &str, may_need_tls: bool) -> Failure {
    let all = format!("{text}: {causes}");
    if contains_any(&all, &["certificate", "BadCertificate", "HandshakeFailure", "corrupt message", "alert"])
    {
        #[cfg(feature = "_tls")]
        return crate::backend::common::handshake::failed(NodeErrorKind::Tls, causes).into();
        #[cfg(not(feature = "_tls"))]
        return Failure::unreachable(NodeErrorKind::Tls, format!("TLS failed: {causes}"));
    }

    if contains_any(&all, &["unknown service", "unknown method"]) {
        return wrong_protocol(text);
    }

    // A gateway may give the next replies although a member has the request already.
    if contains_any(&all, &["HTTP status code 5", "HTTP status code 429"]) {
        let detail = format!("a gateway cannot reach the member: {text}");
        return Failure::unreachable(NodeErrorKind::Unreachable, detail).with_unknown_effect();
    }
    if contains_any(&all, &["grpc-status header missing", "content-type"]) {
        return wrong_protocol(text).with_unknown_effect();
    }

    let (cause, hint) = if may_need_tls {
        (Cause::SchemeInDoubt, "; the server may be restarting, or may accept only TLS (etcds://)")
    } else {
        (Cause::Other, "")
    };
    let detail = format!("the connection ended before the reply: {text}{hint}");
    Failure::unreachable(NodeErrorKind::Disconnected, detail).with_cause(cause).with_unknown_effect()
}

/// The causes of an error, the deepest last, each once.
fn causes(error: &(dyn std::error::Error + 'static)) -> String {
    let mut texts: Vec<String> = Vec::new();
    let mut cause = error.source();
    while let Some(error) = cause {
        let text = error.to_string();
        if !texts.iter().any(|known| known.contains(&text)) {
            texts.push(text);
        }
        cause = error.source();
    }
    if texts.is_empty() { error.to_string() } else { texts.join(": ") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn etcd_errors_map_to_kind_and_effect() {
        use Effect::{None, Unknown};
        use NodeErrorKind::{Denied, NotReady, Overloaded, ReadOnly};
        for (message, kind, effect, try_elsewhere) in [
            ("mvcc: database space exceeded", ReadOnly, Unknown, false),
            ("permission denied", Denied, None, false),
            ("authentication failed, invalid user ID or password", Denied, None, false),
            ("too many requests", Overloaded, None, true),
            ("not capable", NotReady, None, true),
            ("no leader", NotReady, None, true),
            ("leader changed", NotReady, Unknown, true),
            ("server stopped", NotReady, Unknown, true),
            ("request timed out, possibly due to previous leader failure", NotReady, Unknown, true),
            ("raft: stopped", NotReady, Unknown, true),
        ] {
            let failure = of_server(message);
            assert_eq!(
                (failure.kind, failure.effect, failure.try_elsewhere),
                (kind, effect, try_elsewhere),
                "{message}"
            );
        }
        assert!(of_server("requested lease not found").is_lease_gone);
    }
}
