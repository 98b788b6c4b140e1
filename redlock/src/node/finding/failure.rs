//! The findings of nodes that have failed, with advice for each cause.

use super::{Code, Detail, Finding};
use crate::node::{Cause, NodeError};

const SCHEME_ADVICE: &str = "the port is open, so check the server's log and the URL: rediss://, memcacheds://, \
    etcds:// and zookeepers:// use TLS, and the schemes without the last s do not. A TLS port also closes \
    new connections if the server has reached its connection limit (Redis: maxclients)";

const ANNOUNCED_ADVICE: &str = "if this master is running, the sentinels or the Cluster announce an address that this \
    client cannot reach, such as a container's: put a reachable one into `sentinel monitor` and \
    `replica-announce-ip`, or into `cluster-announce-ip` and `cluster-announce-port`; or start it";

impl Finding {
    /// A warning that the node does not reply now.
    pub(crate) fn unreachable(error: NodeError) -> Self {
        let advice = if error.is_announced && has_no_connection(error.cause) {
            ANNOUNCED_ADVICE
        } else {
            unreachable_advice(error.cause)
        };
        Code::Unreachable.warning(error.message()).with_advice(advice).with_detail(Detail::Failure(error))
    }

    /// The error of a server that cannot be a node until somebody changes a setting, in the client
    /// or on the server.
    pub(crate) fn unusable(error: NodeError) -> Self {
        let doubts_scheme = error.cause.doubts_scheme();
        let finding = Code::Unusable.error(error.message()).with_detail(Detail::Failure(error));

        // Other errors say themselves what was expected.
        if doubts_scheme { finding.with_advice(SCHEME_ADVICE) } else { finding }
    }
}

/// Whether nothing shows that a server is running at the address.
fn has_no_connection(cause: Cause) -> bool {
    matches!(
        cause,
        Cause::Refused | Cause::MemberRefused | Cause::NoContact | Cause::FirstAttempt | Cause::Other
    )
}

/// The advice for a server whose failure may pass. One that has replied, or has accepted a
/// connection, runs already.
pub(crate) fn unreachable_advice(cause: Cause) -> &'static str {
    match cause {
        _ if has_no_connection(cause) => "start it, or check its address and the network",
        Cause::Silent | Cause::Reset => {
            "check whether the server is frozen or overloaded, and check its address and the network"
        }
        Cause::CertificateInDoubt => {
            "the port is open, so check the server's log. If it verifies clients (etcd: --client-cert-auth), set \
             certFile and keyFile to a certificate that it trusts"
        }
        Cause::Directory => {
            "check the path and its file system; `redlock doctor --try` creates a directory that is new"
        }
        _ if cause.doubts_scheme() => SCHEME_ADVICE,
        _ => "if this persists, fix the cause; `redlock wait` returns when the node is serving again",
    }
}
