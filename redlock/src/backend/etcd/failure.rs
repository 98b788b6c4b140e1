//! Converts etcd's errors to the kinds and messages of a node.

use std::sync::Arc;

use etcd_client::Error;

use crate::backend::common::failure::Failure as DialFailure;
use crate::node::{Effect, NodeError, NodeErrorKind};

pub(super) type Result<T, E = Failure> = std::result::Result<T, E>;

pub(super) const NO_SPACE: &str =
    "its quota is used up: compact and defragment it, raise quota-backend-bytes, then `etcdctl alarm disarm`";

/// Why a request failed, before its node is known.
#[derive(Debug, Clone)]
pub(super) struct Failure {
    pub(super) kind: NodeErrorKind,
    /// The effect of the one request to etcd that failed.
    pub(super) effect: Effect,
    pub(super) detail: String,
    /// The lease that was named does not exist.
    pub(super) is_lease_gone: bool,
    /// Another member may do better.
    pub(super) elsewhere: bool,
    /// The client must log in again.
    pub(super) log_in_again: bool,
}

impl Failure {
    /// A failure that has changed nothing, and that other members would repeat.
    pub(super) fn new(kind: NodeErrorKind, detail: impl Into<String>) -> Self {
        let (effect, detail) = (Effect::None, detail.into());
        Self { kind, effect, detail, is_lease_gone: false, elsewhere: false, log_in_again: false }
    }

    fn elsewhere(self) -> Self {
        Self { elsewhere: true, ..self }
    }

    /// The request, or one before it, may have changed something.
    pub(super) fn with_unknown_effect(self) -> Self {
        Self { effect: Effect::Unknown, ..self }
    }

    /// No connection could be made, or it broke.
    pub(super) fn unreachable(kind: NodeErrorKind, detail: impl Into<String>) -> Self {
        Self::new(kind, detail).elsewhere()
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
        NodeError::new(node, self.kind, self.effect, self.detail)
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
                    Some(said) => of_server(said),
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
        match failure.kind {
            NodeErrorKind::Unreachable => {
                Self::unreachable(failure.kind, failure.about("cannot connect").detail)
            }
            kind => Self::unreachable(kind, failure.detail),
        }
    }
}

/// The failure to connect among the causes of an error. The request was not sent then.
fn dial_failure(error: &Error) -> Option<&DialFailure> {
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
fn of_server(said: &str) -> Failure {
    use NodeErrorKind::{Denied, NotReady, ReadOnly, Unsupported};
    let has = |part: &str| said.contains(part);
    let told = |kind, advice: &str| {
        let advice = if advice.is_empty() { String::new() } else { format!("; {advice}") };
        Failure::new(kind, format!("etcd refuses: {said}{advice}"))
    };
    if has("requested lease not found") {
        return Failure { is_lease_gone: true, ..told(NotReady, "") };
    }
    if has("database space exceeded") {
        return told(ReadOnly, NO_SPACE).with_unknown_effect();
    }
    if has("permission denied") {
        return told(Denied, "grant the user's role readwrite on the prefixes of EtcdNode's documentation");
    }
    if has("user name is empty") || has("user name not found") {
        return told(Denied, "it requires a login: give user and password");
    }
    if has("authentication is not enabled") {
        return told(Denied, "a user is configured: run `etcdctl auth enable`, or leave the user out");
    }
    if has("authentication failed") {
        // The client renews its token with the password that it was built with. There may be a newer one.
        return Failure { log_in_again: true, ..told(Denied, "check user and password") };
    }
    if has("too large lease TTL") || has("unknown method") {
        return told(Unsupported, "");
    }
    of_member(said, told)
}

/// Classifies an error about a member's own state or settings. Another member may do better.
fn of_member(said: &str, told: impl Fn(NodeErrorKind, &str) -> Failure) -> Failure {
    use NodeErrorKind::{NotReady, Overloaded, Unsupported};
    let has = |part: &str| said.contains(part);
    if has("invalid auth token") || has("revision of auth store is old") {
        return Failure { log_in_again: true, ..told(NotReady, "logging in again").elsewhere() };
    }
    if has("too many requests") {
        return told(Overloaded, "this member lags behind the others").elsewhere();
    }
    if has("too many operations") {
        return told(Unsupported, "raise its max-txn-ops to the default, 128").elsewhere();
    }
    if has("request is too large") {
        return told(Unsupported, "raise its max-request-bytes to the default, 1.5 MiB").elsewhere();
    }
    // `not capable`: the member has just started, and does not know yet which version the members have agreed
    // on.
    if has("no leader") || has("learner") || has("not capable") {
        return told(NotReady, "").elsewhere();
    }
    told(NotReady, "").elsewhere().with_unknown_effect()
}

/// A connection that broke during a request. With TLS 1.3 a refusal of the client's certificate comes only
/// then.
fn of_transport(text: &str, causes: &str, may_need_tls: bool) -> Failure {
    let all = format!("{text}: {causes}");
    let has = |part: &str| all.contains(part);
    if has("certificate")
        || has("BadCertificate")
        || has("HandshakeFailure")
        || has("corrupt message")
        || has("alert")
    {
        #[cfg(feature = "_tls")]
        return Failure::unreachable(NodeErrorKind::Tls, crate::backend::common::handshake::failed(causes));
        #[cfg(not(feature = "_tls"))]
        return Failure::unreachable(NodeErrorKind::Tls, format!("TLS failed: {causes}"));
    }
    let speaks_otherwise = || {
        let detail = format!("the server does not speak etcd's protocol, 3.4 or later: {text}");
        Failure::unreachable(NodeErrorKind::Unsupported, detail)
    };
    if has("unknown service") || has("unknown method") {
        return speaks_otherwise();
    }
    // A gateway may give the next replies although a member has the request already.
    if has("HTTP status code 5") || has("HTTP status code 429") {
        let detail = format!("a gateway cannot reach the member: {text}");
        return Failure::unreachable(NodeErrorKind::Unreachable, detail).with_unknown_effect();
    }
    if has("grpc-status header missing") || has("content-type") {
        return speaks_otherwise().with_unknown_effect();
    }
    let hint = if may_need_tls { "; the server may be restarting, or may accept only TLS" } else { "" };
    let detail = format!("the connection ended before the reply: {text}{hint}");
    Failure::unreachable(NodeErrorKind::Disconnected, detail).with_unknown_effect()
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
        for (said, kind, effect, elsewhere) in [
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
            let failure = of_server(said);
            assert_eq!(
                (failure.kind, failure.effect, failure.elsewhere),
                (kind, effect, elsewhere),
                "{said}"
            );
        }
        assert!(of_server("requested lease not found").is_lease_gone);
    }
}
