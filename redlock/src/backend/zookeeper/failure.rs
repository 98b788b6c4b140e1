//! Converts the client's errors to failures, with advice.

use zookeeper_client::Error;

use crate::backend::common::failure::Failure;
use crate::node::{Effect, NodeErrorKind};

impl From<Error> for Failure {
    /// A refusal by the server means that nothing has changed.
    fn from(error: Error) -> Self {
        use NodeErrorKind as Kind;
        let (kind, detail, is_refused) = match &error {
            Error::NoAuth => (
                Kind::Denied,
                "the server denies it: the znodes below the prefix belong to another user; give the user and password that \
                 created them, or another prefix",
                true,
            ),
            Error::AuthFailed => (
                Kind::Denied,
                "the server refuses these credentials; it must allow the scheme `digest`",
                false,
            ),
            Error::InvalidAcl => (
                Kind::Denied,
                "the server takes no ACL for this user; it must allow the scheme `digest`",
                true,
            ),
            Error::NotReadOnly => {
                (Kind::ReadOnly, "the server is cut off from its leader and only reads", true)
            }
            Error::QuotaExceeded => (Kind::ReadOnly, "the quota of the path is used up; raise it", true),
            Error::Throttled => (Kind::Overloaded, "the server is overloaded", true),
            Error::Unimplemented | Error::MarshallingError => {
                let detail = format!("the server does not know a request ({error}); 3.5 or later is needed");
                return Self::new(Kind::Unsupported, detail);
            }
            Error::NoHosts => (Kind::Unreachable, "no member of the ensemble can be reached", true),
            Error::Timeout => (Kind::Timeout, "no reply in time", false),
            Error::SessionMoved => (Kind::Disconnected, "the session has moved to another member", true),
            Error::SessionExpired => (Kind::Disconnected, "the session has ended", false),
            Error::ClientClosed => (Kind::Disconnected, "the session was closed", false),
            Error::ConnectionLoss | Error::Custom(_) => {
                (Kind::Disconnected, "the connection broke while the reply was awaited", false)
            }
            error => {
                let detail = format!("unexpected reply: {error}");
                return Self::new(Kind::Protocol, detail).with_effect(Effect::Unknown);
            }
        };
        Self::new(kind, detail).with_effect(if is_refused { Effect::None } else { Effect::Unknown })
    }
}

/// Whether somebody else has changed what the request was based on, so that it must look again.
pub(super) fn is_conflict(error: &Error) -> bool {
    matches!(error, Error::BadVersion | Error::NodeExists | Error::NoNode | Error::NotEmpty)
}
