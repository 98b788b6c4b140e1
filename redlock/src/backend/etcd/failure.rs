//! Maps etcd's errors to node error kinds and messages.

use std::sync::Arc;
use std::time::Duration;

use etcd_client::Error;

use crate::backend::connection::task::within;
use crate::backend::fault::Fault;
use crate::env::Env;
use crate::node::{Cause, Effect, NodeError, NodeErrorKind};

pub(super) type Result<T, E = Failure> = std::result::Result<T, E>;

/// The advice for an ensemble whose storage is full.
pub(super) const NO_SPACE: &str =
    "its quota is used up: compact and defragment it, raise quota-backend-bytes, then `etcdctl alarm disarm`";

/// The mistake in the client's settings that could explain a closed connection.
#[derive(Debug, Clone, Copy)]
pub(super) enum Doubt {
    /// None, for example because a member has replied with these settings.
    None,
    /// The server may require TLS.
    Scheme,
    /// The server may reject the client's certificate. With TLS 1.3 it says so after the handshake,
    /// and that alert is often lost when it closes the connection.
    Certificate,
}

/// The fault of a request, and what the client can do about it.
#[derive(Debug, Clone)]
pub(super) struct Failure {
    /// Its effect is that of the etcd request that failed.
    pub(super) fault: Fault,
    /// Whether the request referred to a lease that does not exist.
    pub(super) is_lease_gone: bool,
    /// Whether the request may succeed on another member.
    pub(super) try_elsewhere: bool,
    /// The client must log in again.
    pub(super) log_in_again: bool,
}

impl Failure {
    /// Creates a failure that is not worth retrying on another member.
    pub(super) fn of_fault(fault: Fault) -> Self {
        Self { fault, is_lease_gone: false, try_elsewhere: false, log_in_again: false }
    }

    /// The same, for a request that had no effect.
    pub(super) fn not_applied(kind: NodeErrorKind, detail: impl Into<String>) -> Self {
        Self::of_fault(Fault::not_applied(kind, detail))
    }

    pub(super) fn with_cause(self, cause: Cause) -> Self {
        Self { fault: self.fault.with_cause(cause), ..self }
    }

    pub(super) fn try_elsewhere(self) -> Self {
        Self { try_elsewhere: true, ..self }
    }

    /// Marks that this request, or an earlier one, may have changed something.
    pub(super) fn with_unknown_effect(self) -> Self {
        Self { fault: self.fault.with_effect(Effect::Unknown), ..self }
    }

    /// Creates a failure that another member may not have, such as a failed or broken connection.
    pub(super) fn unreachable(kind: NodeErrorKind, detail: impl Into<String>) -> Self {
        Self::not_applied(kind, detail).try_elsewhere()
    }

    /// Creates the failure for a malformed reply.
    pub(super) fn unexpected(what: &str) -> Self {
        let detail = format!("the reply is malformed: {what}; is this etcd, 3.4 or later?");
        Self::not_applied(NodeErrorKind::Protocol, detail).with_unknown_effect()
    }

    /// Marks the failure as having no effect, for a step whose effect does not matter.
    pub(super) fn harmless(self) -> Self {
        Self { fault: self.fault.with_effect(Effect::None), ..self }
    }

    pub(super) fn into_error(self, node: &Arc<str>) -> NodeError {
        self.fault.to_error(node)
    }

    /// Classifies an error from the etcd client.
    pub(super) fn of(error: &Error, doubt: Doubt) -> Self {
        if let Some(failure) = dial_failure(error) {
            return failure.clone().into();
        }
        match error {
            Error::GRpcStatus(status) => {
                let text = status.message();
                match text.strip_prefix("etcdserver: ") {
                    Some(message) => of_server(message),
                    // Errors from etcd's auth and Raft modules lack the `etcdserver: ` prefix.
                    None if text.starts_with("auth: ") || text.starts_with("raft") => of_server(text),
                    None => of_transport(text, &causes(status), doubt),
                }
            }
            Error::TransportError(error) => of_transport(&error.to_string(), &causes(error), doubt),
            Error::IoError(error) => of_transport(&error.to_string(), &causes(error), doubt),
            other => Self::unexpected(&other.to_string()),
        }
    }
}

impl From<Fault> for Failure {
    fn from(failure: Fault) -> Self {
        let failure = if failure.kind == NodeErrorKind::Unreachable {
            failure.about("cannot connect")
        } else {
            failure
        };
        Self::of_fault(failure).try_elsewhere()
    }
}

/// Applies a timeout to a request to one member. The request must not change any lock, because a
/// timeout is reported as having no effect.
pub(super) async fn reply_within<T>(
    env: &dyn Env,
    limit: Duration,
    request: impl Future<Output = Result<T>> + Send,
) -> Result<T> {
    within(env, limit, request).await.unwrap_or_else(|| {
        Err(Failure::unreachable(NodeErrorKind::Timeout, format!("no reply within {limit:.1?}")))
    })
}

/// Finds a failure to connect in the error's source chain. If there is one, the request was never
/// sent.
pub(super) fn dial_failure(error: &Error) -> Option<&Fault> {
    let outer: &(dyn std::error::Error + 'static) = match error {
        Error::GRpcStatus(status) => status,
        Error::TransportError(error) => error,
        _ => return None,
    };
    std::iter::successors(Some(outer), |error| error.source()).find_map(|error| error.downcast_ref())
}

/// Classifies an error message of etcd.
///
/// An error proves that the request had no effect only if etcd returns it before proposing the
/// request to the other members, or instead of applying it. Timeouts, `leader changed` and
/// `server stopped` prove nothing, because they occur while etcd is waiting for its proposal.
/// `database space exceeded` can also be returned for a request that was just applied.
fn of_server(message: &str) -> Failure {
    use NodeErrorKind::{Denied, NotReady, ReadOnly, Unsupported};

    if message.contains("requested lease not found") {
        return Failure { is_lease_gone: true, ..refusal(NotReady, message, "") };
    }
    if message.contains("lease already exists") {
        return refusal(NotReady, message, "");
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
        // The client renews its auth token with the password that it was created with. Log in from
        // scratch, in case the password has changed since.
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
    Failure::not_applied(kind, format!("etcd refuses: {message}{separator}{advice}"))
}

fn contains_any(text: &str, parts: &[&str]) -> bool {
    parts.iter().any(|part| text.contains(part))
}

fn wrong_protocol(text: &str) -> Failure {
    let detail = format!("the server does not speak etcd's protocol, 3.4 or later: {text}");
    Failure::unreachable(NodeErrorKind::Unsupported, detail)
}

/// Classifies a connection that broke during a request. This includes TLS errors, because TLS 1.3
/// reports a rejected client certificate only after the handshake.
fn of_transport(text: &str, causes: &str, doubt: Doubt) -> Failure {
    let all = format!("{text}: {causes}");
    if contains_any(&all, &["certificate", "BadCertificate", "HandshakeFailure", "corrupt message", "alert"])
    {
        #[cfg(feature = "_tls")]
        let failure = Failure::from(crate::backend::access::handshake::failed(NodeErrorKind::Tls, causes));
        #[cfg(not(feature = "_tls"))]
        let failure = Failure::unreachable(NodeErrorKind::Tls, format!("TLS failed: {causes}"));

        // An alert or a corrupt record can also take the place of the reply to an applied request.
        return failure.with_unknown_effect();
    }

    if contains_any(&all, &["unknown service", "unknown method"]) {
        return wrong_protocol(text);
    }

    // A gateway can return these statuses after it has forwarded the request, so the effect is
    // unknown.
    if contains_any(&all, &["HTTP status code 5", "HTTP status code 429"]) {
        let detail = format!("a gateway cannot reach the member: {text}");
        return Failure::unreachable(NodeErrorKind::Unreachable, detail).with_unknown_effect();
    }
    if contains_any(&all, &["grpc-status header missing", "content-type"]) {
        return wrong_protocol(text).with_unknown_effect();
    }

    let (cause, hint) = match doubt {
        Doubt::None => (Cause::Other, ""),
        Doubt::Scheme => {
            (Cause::SchemeInDoubt, "; the server may be restarting, or may accept only TLS (etcds://)")
        }
        Doubt::Certificate => (
            Cause::CertificateInDoubt,
            "; the server may be restarting, or may require a trusted client certificate (certFile, keyFile)",
        ),
    };
    let detail = format!("the connection ended before the reply: {text}{hint}");
    Failure::unreachable(NodeErrorKind::Disconnected, detail).with_cause(cause).with_unknown_effect()
}

/// Formats the source chain of an error, from outermost to innermost, without duplicates.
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
                (failure.fault.kind, failure.fault.effect, failure.try_elsewhere),
                (kind, effect, try_elsewhere),
                "{message}"
            );
        }

        assert!(of_server("requested lease not found").is_lease_gone);
    }
}
