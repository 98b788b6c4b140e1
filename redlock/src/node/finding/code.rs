//! The stable names of findings.
//!
//! One cause has one code on every store. Operators put codes into their scripts, so a code is
//! never renamed. Each one needs an entry in the command's `findings.roff`.

use super::{Finding, Severity};

macro_rules! codes {
    ($($code:ident = $name:literal,)*) => {
        /// The cause of a finding.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub(crate) enum Code {
            $($code,)*
        }

        impl Code {
            /// The names of all codes, whichever stores are compiled in.
            pub(super) const NAMES: &'static [&'static str] = &[$(Self::$code.name(),)*];

            pub(crate) const fn name(self) -> &'static str {
                match self {
                    $(Self::$code => $name,)*
                }
            }
        }
    };
}

codes! {
    // The nodes together.
    NoQuorum = "no-quorum",
    SingleServer = "single-server",
    EvenCount = "even-count",
    SameHost = "same-host",
    SameServer = "same-server",
    NoRestartGuard = "no-restart-guard",
    VersionsDiffer = "versions-differ",
    PoliciesDiffer = "policies-differ",
    NodeSetConflict = "node-set-conflict",
    PendingChange = "pending-change",

    // Servers that do not serve.
    Unreachable = "unreachable",
    Unusable = "unusable",
    Loading = "loading",
    RefusesWrites = "refuses-writes",
    MemberDown = "member-down",
    MemberUnchecked = "member-unchecked",
    MembersUnlisted = "members-unlisted",
    CorruptData = "corrupt-data",
    UnknownVersion = "unknown-version",
    Proxy = "proxy",

    // Addresses.
    SeveralStores = "several-stores",
    StrayAddress = "stray-address",
    AddressUnchecked = "address-unchecked",
    WrongServer = "wrong-server",
    ServerUnconfirmed = "server-unconfirmed",

    // Limits.
    MemoryNearlyFull = "memory-nearly-full",
    ConnectionsNearlyFull = "connections-nearly-full",
    QuotaNearlyFull = "quota-nearly-full",
    DiskFails = "disk-fails",
    CertificateExpires = "certificate-expires",
    SlowReplies = "slow-replies",
    ClosesIdle = "closes-idle",
    ShortSessions = "short-sessions",

    // Ways to lose a lock.
    Eviction = "eviction",
    SlabReassign = "slab-reassign",
    FlushAllowed = "flush-allowed",
    RestartLosesLocks = "restart-loses-locks",
    AofUnreliable = "aof-unreliable",
    AofReplayDenied = "aof-replay-denied",
    AofTruncation = "aof-truncation",
    AofDistrusted = "aof-distrusted",
    NoServerId = "no-server-id",
    ClockOffset = "clock-offset",
    ClockUncertain = "clock-uncertain",
    ClearedAtReboot = "cleared-at-reboot",

    // Replication.
    HasReplicas = "has-replicas",
    MissingReplicas = "missing-replicas",
    WritableReplica = "writable-replica",
    ClusterMember = "cluster-member",
    IsolatedMaster = "isolated-master",
    ReplicaLagUnknown = "replica-lag-unknown",
    UnprotectedFailover = "unprotected-failover",
    UnconfirmedGrants = "unconfirmed-grants",
    SentinelDown = "sentinel-down",
    SentinelDisagrees = "sentinel-disagrees",
    ReplicaDown = "replica-down",

    // Access.
    NotPermitted = "not-permitted",
    NoTracking = "no-tracking",
    PlainText = "plain-text",
    MixedSchemes = "mixed-schemes",
    NoLogin = "no-login",
    UnusedPassword = "unused-password",
    UnreadableSetting = "unreadable-setting",
    NotExamined = "not-examined",

    // The client's settings.
    SuspiciousLocation = "suspicious-location",
    SuspiciousHost = "suspicious-host",
    UnusedSetting = "unused-setting",
    LongQuarantine = "long-quarantine",
    InitWithHeldLocks = "init-with-held-locks",

    // Passed checks.
    InProcess = "in-process",
    LocalDirectory = "local-directory",
    IndependentMaster = "independent-master",
    Version = "version",
    Members = "members",
    DataSize = "data-size",
    NeverEvicts = "never-evicts",
    Durable = "durable",
    Permitted = "permitted",
    Encrypted = "encrypted",
    ClockAgrees = "clock-agrees",
    FastReplies = "fast-replies",

    // A custom store's finding that has no more precise code.
    Other = "other",
}

/// Build a finding from its code, as in `Code::Proxy.warning(text).with_advice(advice)`.
#[allow(dead_code, reason = "which severities occur depends on the stores that are compiled in")]
impl Code {
    pub(crate) fn finding(self, severity: Severity, text: impl AsRef<str>) -> Finding {
        Finding::new(self.name(), severity, text)
    }

    pub(crate) fn good(self, text: impl AsRef<str>) -> Finding {
        self.finding(Severity::Good, text)
    }

    pub(crate) fn note(self, text: impl AsRef<str>) -> Finding {
        self.finding(Severity::Note, text)
    }

    pub(crate) fn unknown(self, text: impl AsRef<str>) -> Finding {
        self.finding(Severity::Unknown, text)
    }

    pub(crate) fn warning(self, text: impl AsRef<str>) -> Finding {
        self.finding(Severity::Warning, text)
    }

    pub(crate) fn error(self, text: impl AsRef<str>) -> Finding {
        self.finding(Severity::Error, text)
    }
}
