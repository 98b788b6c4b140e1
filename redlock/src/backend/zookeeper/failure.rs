//! Converts the client's errors to failures, with advice.

use zookeeper_client::Error;

use crate::backend::fault::Fault;
use crate::node::{Effect, NodeErrorKind};

/// The advice for `AuthFailed`, which the client library returns for both a refused login and a
/// missing one.
pub(super) const LOGIN_REQUIRED: &str = "the server requires a kind of login that this client has not \
    given; only a user and a password (the scheme `digest`) are supported, so the server must allow \
    them, and must not require SASL or Kerberos";

/// ZooKeeper's error `EPHEMERALONLOCALSESSION`, for which the client library has no variant.
pub(super) const EPHEMERAL_ON_LOCAL_SESSION: i32 = -120;

impl From<Error> for Fault {
    /// Errors with which the server rejects a request are classified as having no effect.
    fn from(error: Error) -> Self {
        use NodeErrorKind as Kind;

        let (kind, effect, detail) = match &error {
            Error::NoAuth => (
                Kind::Denied,
                Effect::None,
                "the server denied access: the znodes below the prefix belong to another user; give the \
                 user and password that created them, or another prefix",
            ),
            Error::AuthFailed => (Kind::Denied, Effect::Unknown, LOGIN_REQUIRED),
            Error::InvalidAcl => (
                Kind::Denied,
                Effect::None,
                "the server does not accept an ACL for this user; it must allow the scheme `digest`",
            ),
            Error::NotReadOnly => {
                (Kind::ReadOnly, Effect::None, "the server is cut off from its leader and is read-only")
            }
            Error::QuotaExceeded => {
                (Kind::ReadOnly, Effect::None, "the quota of the path is used up; raise it")
            }
            Error::Throttled => (Kind::Overloaded, Effect::None, "the server is overloaded"),
            Error::Unimplemented | Error::MarshallingError => {
                let detail =
                    format!("the server does not support a request ({error}); 3.5 or later is needed");
                return Self::not_applied(Kind::Unsupported, detail);
            }
            Error::UnexpectedErrorCode(EPHEMERAL_ON_LOCAL_SESSION) => (
                Kind::Unsupported,
                Effect::None,
                "the server has local sessions, which cannot own a lock's ephemeral znode; set \
                 localSessionsUpgradingEnabled=true on every member",
            ),
            Error::NoHosts => (Kind::Unreachable, Effect::None, "no member of the ensemble can be reached"),
            Error::Timeout => (Kind::Timeout, Effect::Unknown, "no reply in time"),
            Error::SessionMoved => {
                (Kind::Disconnected, Effect::None, "the session has moved to another member")
            }
            Error::SessionExpired => (Kind::Disconnected, Effect::Unknown, "the session has ended"),
            Error::ClientClosed => (Kind::Disconnected, Effect::Unknown, "the session was closed"),
            Error::ConnectionLoss | Error::Custom(_) => {
                (Kind::Disconnected, Effect::Unknown, "the connection broke before the reply arrived")
            }
            error => {
                let detail = format!("unexpected reply: {error}");
                return Self::new(Kind::Protocol, Effect::Unknown, detail);
            }
        };

        Self::new(kind, effect, detail)
    }
}

/// Whether the request failed because of a concurrent change, so the caller must read again and
/// retry.
pub(super) fn is_conflict(error: &Error) -> bool {
    matches!(error, Error::BadVersion | Error::NodeExists | Error::NoNode | Error::NotEmpty)
}
