//! The causes of failures. Safety rules, retries and advice read these, and never the text of an
//! error.
//!
//! A backend sets the cause where it gets the error of the system or the server. Code that rewords
//! an error keeps it.
#![cfg_attr(
    not(all(feature = "redis", feature = "memcached", feature = "zookeeper")),
    allow(dead_code, reason = "no backend has all causes")
)]

use super::NodeErrorKind;

/// The cause of a failure, as far as a decision depends on it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Cause {
    /// Every address refuses connections. Only this cause suggests to a safety rule that a server
    /// has stopped.
    Refused,
    /// At least one member or address refuses connections. Others may run.
    MemberRefused,
    /// The server has accepted the connection, and has reset it before the connect returned.
    Reset,
    /// The name does not resolve, or the TCP connect has timed out.
    NoContact,
    /// The attempt has not left this process, which lacks descriptors or credentials.
    Local,
    /// The first attempt to connect is still under way.
    FirstAttempt,
    /// The server has not replied in time.
    Silent,

    /// The server is silent in a step that also hangs if only one side uses TLS.
    SilentHandshake,
    /// The server has closed a new connection or sent nonsense, as if only one side used TLS.
    SchemeInDoubt,
    /// As [`SchemeInDoubt`](Self::SchemeInDoubt), on a server with TLS that may instead require a
    /// client certificate.
    SchemeOrCertificateInDoubt,
    /// The server has replied to a TLS handshake in plain text.
    PlainText,
    /// The server's first replies have no ids in the right places. One misplaced reply looks the
    /// same, so a second connection must confirm it.
    Unmatched,
    /// The server has closed every connection right after the TLS handshake, as it does if it
    /// rejects the client's certificate.
    CertificateInDoubt,
    /// The server has rejected the client's certificate, or requires one.
    CertificateRejected,

    /// The server runs, but cannot serve now.
    CannotServe,
    /// Too few sentinels have confirmed the master.
    TooFewSentinels,
    /// The server accepts no further client.
    ConnectionLimit,
    /// The server accepts only local clients.
    ProtectedMode,
    /// The server requires a login, and has got none.
    LoginRequired,
    /// The server has got a password, and needs none.
    UnusedPassword,
    /// The user lacks a permission.
    NoPermission,
    /// The server has lost a script.
    NoScript,
    /// The server refuses writes until it has more replicas.
    NoReplicas,
    /// A replica has left the server and does not reply, so its promotion is neither known nor
    /// excluded.
    SilentReplica,
    /// The server's Cluster serves no request.
    ClusterDown,
    /// The server is no member of any Cluster.
    NoCluster,
    /// The restart guard cannot work on this server, which is sharded or has no ids.
    Unguardable,
    /// The store is new or has lost its data, so a name that it lacks may have a holder.
    Quarantined,
    /// The node's clients use another quorum of the same nodes.
    OtherQuorum,
    /// A later version of this library has written the node's marker.
    LaterMarker,

    /// The name belongs to another program or prefix, and has no lock.
    ForeignName,
    /// A directory cannot be used, so there is no server to start.
    #[cfg_attr(not(all(feature = "file", unix)), allow(dead_code))]
    Directory,

    /// The grant comes from a server that this client has yet to check.
    Unvetted,
    /// The request was not sent, because the node cannot keep up with this client.
    Skipped,
    /// No decision depends on the cause.
    Other,
}

impl Cause {
    /// The cause that the kind implies, unless a backend knows a more precise one.
    pub(crate) fn of_kind(kind: NodeErrorKind) -> Self {
        match kind {
            NodeErrorKind::Timeout => Self::Silent,
            NodeErrorKind::NotReady | NodeErrorKind::Overloaded | NodeErrorKind::ReadOnly => {
                Self::CannotServe
            }
            _ => Self::Other,
        }
    }

    /// Guesses the cause for a user's own store, which can only pass on the words of its driver.
    pub(super) fn of_text(kind: NodeErrorKind, detail: &str) -> Self {
        const REPLIES: [&str; 5] =
            ["max number of clients", "too many open connections", "LOADING", "BUSY", "no leader"];

        if detail.to_ascii_lowercase().contains("connection refused") {
            return Self::Refused;
        }
        if REPLIES.iter().any(|words| detail.contains(words)) {
            return Self::CannotServe;
        }

        if kind == NodeErrorKind::Timeout { Self::Silent } else { Self::Other }
    }

    /// The cause for a name whose addresses have all failed. It is refused only if each of them is.
    pub(crate) fn of_addresses(causes: &[Self]) -> Self {
        if !causes.is_empty() && causes.iter().all(|&cause| cause == Self::Refused) {
            return Self::Refused;
        }

        Self::of_members(causes.iter().copied())
    }

    /// The cause for a group whose members have all failed. It is the one that an operator should
    /// remove first.
    pub(crate) fn of_members(causes: impl IntoIterator<Item = Self>) -> Self {
        match causes.into_iter().max_by_key(|cause| cause.urgency()) {
            Some(Self::Refused) => Self::MemberRefused,
            Some(cause) => cause,
            None => Self::Other,
        }
    }

    fn urgency(self) -> u8 {
        match self {
            Self::Local | Self::LoginRequired => 4,
            Self::Refused | Self::MemberRefused => 3,
            _ if self.doubts_scheme() => 2,
            Self::Reset | Self::NoContact | Self::Silent | Self::Other => 0,
            _ => 1,
        }
    }

    /// Whether any address has refused the connection. This may set a pace, but proves nothing.
    pub(crate) fn has_refusal(self) -> bool {
        matches!(self, Self::Refused | Self::MemberRefused)
    }

    /// Whether the other side has replied, refused or closed. A slow server does none of these.
    pub(crate) fn is_reaction(self) -> bool {
        !matches!(self, Self::NoContact | Self::Local | Self::Silent | Self::SilentHandshake)
    }

    /// Whether only one side may be using TLS.
    pub(crate) fn doubts_scheme(self) -> bool {
        matches!(
            self,
            Self::SilentHandshake
                | Self::SchemeInDoubt
                | Self::SchemeOrCertificateInDoubt
                | Self::PlainText
                | Self::Unmatched
        )
    }

    /// The key of the configuration file that the advice for this cause names.
    pub(crate) fn advised_key(self) -> Option<&'static str> {
        match self {
            Self::SchemeOrCertificateInDoubt | Self::CertificateInDoubt | Self::CertificateRejected => {
                Some("certFile")
            }
            Self::Unguardable => Some("restartGuard"),
            Self::OtherQuorum => Some("quorum"),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Cause::*;
    use super::*;

    #[test]
    fn group_has_its_most_urgent_cause_in_any_order() {
        for (one, other, expected) in [
            (Refused, SchemeInDoubt, MemberRefused),
            (Refused, LoginRequired, LoginRequired),
            (SchemeInDoubt, CannotServe, SchemeInDoubt),
            (CannotServe, NoContact, CannotServe),
        ] {
            assert_eq!(Cause::of_members([one, other]), expected);
            assert_eq!(Cause::of_members([other, one]), expected);
        }
    }

    #[test]
    fn own_store_is_judged_by_the_words_of_its_driver() {
        let cause = |detail| Cause::of_text(NodeErrorKind::Unreachable, detail);

        assert_eq!(cause("Connection refused (os error 111)"), Refused);
        assert_eq!(cause("etcdserver: no leader"), CannotServe);
        assert_eq!(cause("no route to host"), Other);
    }
}
