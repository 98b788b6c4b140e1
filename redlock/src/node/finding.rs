//! The findings of checks on one node or on all nodes, with severity and advice.

mod code;
mod coded;
mod display;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use super::{Cause, NodeError};
use crate::id::Readable;

pub(crate) use code::Code;
pub(crate) use coded::CodedKind;

/// The severity of a finding. The order is ascending, so the worst is the greatest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Severity {
    /// Checked, and as it should be.
    Good,
    /// Worth knowing, but nothing is wrong.
    Note,
    /// Unreadable, so it may be good or bad.
    Unknown,
    /// Locks work, but there is a fault, or a limit is close.
    Warning,
    /// Locks can be lost, or this server cannot be a node.
    Error,
}

impl Severity {
    /// All severities, the worst first.
    pub(crate) const WORST_FIRST: [Self; 5] =
        [Self::Error, Self::Warning, Self::Unknown, Self::Note, Self::Good];
}

impl fmt::Display for Severity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Good => "good",
            Self::Note => "note",
            Self::Unknown => "unknown",
            Self::Warning => "warning",
            Self::Error => "error",
        })
    }
}

/// One finding, with its node. `Display` prints it on one line, with the advice.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Finding {
    /// The node's address, without credentials. `None` if the finding concerns all nodes together.
    pub node: Option<Arc<str>>,
    /// The finding.
    pub kind: FindingKind,
    /// The code, if the kind is [`FindingKind::Other`].
    pub(crate) other_code: &'static str,
    /// Replaces the advice of the kind, if that does not fit the client's settings.
    pub(crate) fitted_advice: Option<String>,
    /// Whether a client starts without mentioning this warning, even in strict mode.
    pub(crate) is_tolerated: bool,
}

impl Finding {
    /// Every [code](Self::code) that this version of the library reports or logs, on any store.
    /// Later versions may add more.
    pub const CODES: &'static [&'static str] = Code::NAMES;

    /// A finding about one node, or about all of them together with `None`.
    pub fn new(node: Option<Arc<str>>, kind: FindingKind) -> Self {
        Self { node, kind, other_code: Code::Other.name(), fitted_advice: None, is_tolerated: false }
    }

    /// Gives a [`FindingKind::Other`] its own [code](Self::code). Every other kind keeps the code
    /// that it has.
    #[must_use]
    pub fn with_code(self, code: &'static str) -> Self {
        Self { other_code: code, ..self }
    }

    /// The name of the finding's cause, such as `single-server` or `certificate-expires`.
    ///
    /// Unlike the text, a code stays the same in later versions. One cause has the same code on
    /// every store, whatever its severity. `docs/runbook.md` lists the codes with their remedies.
    /// A [`FindingKind::Other`] that you construct has the code `other`.
    ///
    /// ```
    /// use redlock::preflight::{Finding, Report, Severity};
    ///
    /// /// The problems that this deployment has not accepted.
    /// fn unexpected(report: &Report) -> Vec<&Finding> {
    ///     let problems = report.findings().iter().filter(|found| found.severity() >= Severity::Warning);
    ///     problems.filter(|found| found.code() != "single-server").collect()
    /// }
    /// ```
    pub fn code(&self) -> &'static str {
        match Code::of(&self.kind) {
            Code::Other => self.other_code,
            code => code.name(),
        }
    }

    /// How bad it is.
    pub fn severity(&self) -> Severity {
        self.kind.severity()
    }

    /// The advice for this client's settings. `None` if nothing needs to be done.
    pub fn advice(&self) -> Option<String> {
        self.fitted_advice.clone().or_else(|| self.kind.advice())
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(node) = &self.node {
            write!(f, "{node}: ")?;
        }
        write!(f, "{}", self.kind)?;
        match self.advice() {
            Some(advice) => write!(f, " -> {advice}"),
            None => Ok(()),
        }
    }
}

/// The kinds of findings. `Display` describes the finding in a phrase that follows the node's
/// address.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub enum FindingKind {
    /// Good: the node lives in this process, and has no settings.
    InProcess,
    /// Good: the server is a master, and not part of a Cluster.
    IndependentMaster,
    /// Good: this library supports the version of the server.
    Version {
        /// The version that the node reports.
        version: String,
    },
    /// Good: the node never evicts keys.
    NeverEvicts,
    /// Good: every write is on disk before its reply.
    Durable,
    /// Good: this client has all necessary permissions.
    Permitted,
    /// Good: the connection is encrypted.
    Encrypted,
    /// Good: the node's clock agrees with the others.
    ClockAgrees {
        /// Its distance from the median of the clocks.
        off: Duration,
    },
    /// Good: the node replies fast enough.
    Prompt {
        /// The median of a few round trips.
        median: Duration,
    },

    /// Note: the node closes idle connections.
    ClosesIdle {
        /// The time after which it closes them.
        after: Duration,
    },
    /// Note: several nodes run on this machine.
    SameHostLocal {
        /// The addresses of these nodes.
        nodes: Vec<Arc<str>>,
    },
    /// Note: the nodes have different versions.
    VersionsDiffer {
        /// The address and version of each node.
        versions: Vec<(Arc<str>, String)>,
    },
    /// Note: the nodes have different eviction policies.
    PoliciesDiffer {
        /// The address and `maxmemory-policy` of each node.
        policies: Vec<(Arc<str>, String)>,
    },

    /// Unknown: nodes of this kind do not report their configuration.
    NotExamined,
    /// Unknown: the node did not let this client read some settings.
    Unreadable {
        /// The settings that could not be read.
        what: Vec<String>,
        /// The node's own error message.
        reason: String,
    },

    /// Warning: the node does not reply now.
    Unreachable {
        /// The reason.
        error: NodeError,
    },
    /// Error: the server cannot be a node until somebody changes a setting, in the client or on the
    /// server.
    Unusable {
        /// The reason.
        error: NodeError,
    },
    /// Warning: the node has replicas.
    HasReplicas {
        /// The number of replicas.
        count: u64,
    },
    /// Error: the server is part of a Cluster, which fails over and moves keys.
    ClusterMember,
    /// The node evicts keys when its memory is full. An error if it has a memory limit, otherwise a
    /// warning.
    Evicts {
        /// Its `maxmemory-policy`.
        policy: String,
        /// Its `maxmemory` in bytes; 0: no limit.
        maxmemory: u64,
    },
    /// Error: the node refuses every write, and so every lock.
    RefusesWrites {
        /// The node's own error message.
        reason: String,
        /// The setting that causes it. `None` if it is caused by the node's state, which may change
        /// by itself.
        setting: Option<String>,
    },
    /// Warning: the node lacks replicas. Later versions of Redis would therefore refuse every
    /// write.
    LacksReplicas {
        /// The setting that requires them.
        setting: String,
    },
    /// Warning: the node's memory is full or nearly full.
    MemoryNearlyFull {
        /// The used memory in bytes, without the buffers that do not count towards the limit. It
        /// stays below `maxmemory` while the node has keys to evict.
        used: u64,
        /// Its `maxmemory` in bytes.
        maxmemory: u64,
    },
    /// Warning: the node loses locks when it restarts.
    ForgetsOnRestart {
        /// The node's persistence.
        persistence: Persistence,
    },
    /// Warning: the node cannot write to its disk, so it does not accept locks.
    DiskFails {
        /// The affected file: `append only file` or `snapshot`.
        file: &'static str,
    },
    /// Warning: the node is still loading its data.
    Loading,
    /// Warning: the node has nearly reached its limit of connections.
    ClientsNearlyFull {
        /// The number of open connections.
        connected: u64,
        /// The limit.
        limit: u64,
    },
    /// Error: this client lacks permissions that it needs.
    NotPermitted {
        /// The user name of this client.
        user: String,
        /// The missing permissions.
        missing: Vec<String>,
    },
    /// Warning: the connection is not encrypted.
    PlainText,
    /// Warning: everybody who can reach the node may do everything.
    NoPassword,
    /// Warning: this client sends a password, but the node has none and accepts any.
    UnusedPassword,
    /// Warning: the node's clock is too far from the others.
    ClockOff {
        /// Its distance from the median of the clocks.
        off: Duration,
        /// Whether it is ahead. Otherwise it is behind.
        ahead: bool,
        /// The permitted distance: the drift allowance for the default TTL, or half of it if the
        /// restart guard watches this clock.
        allowance: Duration,
    },
    /// Warning: round trips take a large part of the node timeout.
    Slow {
        /// The median of a few round trips.
        median: Duration,
        /// The node timeout.
        timeout: Duration,
    },

    /// Error: two addresses lead to the same server.
    SameServer {
        /// One address.
        first: Arc<str>,
        /// The other.
        second: Arc<str>,
    },
    /// Error: too few nodes for a quorum can be used.
    NoQuorum {
        /// The number of usable nodes.
        usable: usize,
        /// The number of nodes that must grant.
        needed: usize,
    },
    /// Warning: there is only one server.
    SingleNode,
    /// Warning: an even number of nodes tolerates no more failures than the next smaller odd
    /// number.
    EvenNodes {
        /// The number of nodes.
        nodes: usize,
    },
    /// Warning: several nodes run on the same machine.
    SameHost {
        /// The machine, as named in the configuration.
        host: String,
        /// The addresses of these nodes.
        nodes: Vec<Arc<str>>,
    },
    /// A finding without a variant of its own. [`Finding::code`] tells such findings apart.
    Other {
        /// How bad it is.
        severity: Severity,
        /// The finding. Must not contain a secret.
        what: String,
        /// The advice. `None` if nothing needs to be done.
        advice: Option<String>,
    },
    /// Error: the node has a policy that evicts keys, and does not report its memory limit.
    MayEvict {
        /// Its `maxmemory-policy`.
        policy: String,
    },
    /// Warning: the node evicts keys, and [`allow_eviction`](crate::LocksBuilder::allow_eviction)
    /// accepts that.
    EvictionAllowed {
        /// Its `maxmemory-policy`.
        policy: String,
    },
    /// Warning: the server lacks an id that shows a restart or failover. It can only be the sole
    /// node.
    Unidentified {
        /// The missing field of its `INFO`.
        field: &'static str,
    },
}

/// The data that a node keeps across a restart, if that is not everything.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Persistence {
    /// Nothing.
    Nothing,
    /// The data from the last snapshot.
    Snapshots,
    /// The node has no append only file. Whether it makes snapshots could not be read.
    NoAppendOnlyFile,
    /// Everything except the last writes.
    AppendOnly {
        /// The value of its `appendfsync`.
        fsync: String,
    },
}

impl FindingKind {
    /// How bad it is.
    pub fn severity(&self) -> Severity {
        match self {
            Self::InProcess
            | Self::IndependentMaster
            | Self::Version { .. }
            | Self::NeverEvicts
            | Self::Durable
            | Self::Permitted
            | Self::Encrypted
            | Self::ClockAgrees { .. }
            | Self::Prompt { .. } => Severity::Good,
            Self::ClosesIdle { .. }
            | Self::SameHostLocal { .. }
            | Self::VersionsDiffer { .. }
            | Self::PoliciesDiffer { .. } => Severity::Note,
            Self::NotExamined | Self::Unreadable { .. } => Severity::Unknown,
            // Without a limit the memory never counts as full.
            Self::Evicts { maxmemory: 0, .. } => Severity::Warning,
            Self::Unreachable { .. }
            | Self::HasReplicas { .. }
            | Self::LacksReplicas { .. }
            | Self::MemoryNearlyFull { .. }
            | Self::ForgetsOnRestart { .. }
            | Self::DiskFails { .. }
            | Self::Loading
            | Self::ClientsNearlyFull { .. }
            | Self::PlainText
            | Self::EvictionAllowed { .. }
            | Self::Unidentified { .. }
            | Self::NoPassword
            | Self::UnusedPassword
            | Self::ClockOff { .. }
            | Self::Slow { .. }
            | Self::SingleNode
            | Self::EvenNodes { .. }
            | Self::SameHost { .. } => Severity::Warning,
            Self::Unusable { .. }
            | Self::ClusterMember
            | Self::Evicts { .. }
            | Self::MayEvict { .. }
            | Self::RefusesWrites { .. }
            | Self::NotPermitted { .. }
            | Self::SameServer { .. }
            | Self::NoQuorum { .. } => Severity::Error,
            Self::Other { severity, .. } => *severity,
        }
    }

    /// The advice. `None` if nothing needs to be done.
    pub fn advice(&self) -> Option<String> {
        let advice = match self {
            Self::Other { advice, .. } => return advice.clone(),
            Self::VersionsDiffer { .. } => "this is harmless; upgrade one node at a time",
            Self::PoliciesDiffer { .. } => "set all of them to noeviction",
            Self::NotExamined => "check by hand that it neither forgets nor evicts locks",
            Self::Unreadable { .. } => "allow this client to read it, or check it by hand",
            Self::Unreachable { error } if error.is_announced && has_no_connection(error.cause) => {
                ANNOUNCED_ADVICE
            }
            Self::Unreachable { error } => unreachable_advice(error.cause),
            Self::Unusable { error } if error.cause.doubts_scheme() => SCHEME_ADVICE,
            // The error itself says what was expected.
            Self::Unusable { .. } => return None,
            Self::HasReplicas { .. } => {
                "remove the replicas and any automatic failover: use independent masters"
            }
            Self::ClusterMember => {
                "give a server with cluster-enabled no, or use the whole Cluster: cluster = true (--cluster)"
            }
            Self::Evicts { maxmemory: 0, .. } | Self::EvictionAllowed { .. } => {
                "set maxmemory-policy to noeviction there"
            }
            Self::Evicts { .. } | Self::MayEvict { .. } => {
                "set maxmemory-policy to noeviction there, and empty the server if it has evicted keys; \
                 or accept lost locks: allowEviction = true (allow_eviction(true), --allow-eviction)"
            }
            Self::Unidentified { .. } => "use it only for work that may run twice",
            Self::RefusesWrites { setting: Some(setting), .. } | Self::LacksReplicas { setting } => {
                return Some(format!(
                    "bring its replicas back; or set {setting} to 0 there, but only if no replica can ever replace it"
                ));
            }
            Self::RefusesWrites { setting: None, .. } => {
                "make it accept writes; until then it grants no locks"
            }
            Self::MemoryNearlyFull { .. } => {
                "raise maxmemory, move other data elsewhere, or lower fencingRetention if you use many lock names"
            }
            Self::ForgetsOnRestart { .. } => {
                "safe with the restart guard, but costs a quarantine; without it, set appendonly yes and \
                 appendfsync always, with io-threads 1, or start the server again only after maxExpiration"
            }
            Self::DiskFails { .. } => "free up disk space; see its log for the reason",
            Self::Loading => "run `redlock wait`, which returns once it has loaded",
            Self::ClientsNearlyFull { .. } => {
                "raise maxclients (memcached: -c), or find the clients that open so many connections"
            }
            Self::NotPermitted { user, missing } => {
                return Some(format!("ACL SETUSER {} {}", Readable(user), acl_rules(missing)));
            }
            Self::PlainText => "use TLS (rediss://, zookeepers://), or a network that nobody else can read",
            Self::NoPassword => "set requirepass or ACL users there, and log in",
            Self::UnusedPassword => "set requirepass there, or leave the password out here",
            Self::ClockOff { .. } => CLOCK_ADVICE,
            Self::Slow { .. } => {
                "set nodeTimeout to five times the round trip or more, and keep the TTL well above it; or use closer nodes"
            }
            Self::SameServer { .. } => {
                "every node must be a separate server, and the members of one ensemble share one URL: etcd://A,B,C or \
                 zookeeper://A,B,C/PATH"
            }
            Self::NoQuorum { .. } => "no lock can be acquired until more of them are usable",
            Self::SingleNode => "use three servers to tolerate one failure, five to tolerate two",
            Self::EvenNodes { .. } => "add one node or leave one out, unless a node is being replaced",
            Self::SameHost { .. } => "run every node on a machine of its own",
            Self::SameHostLocal { .. } => {
                "good for tests; in production run every node on a machine of its own"
            }
            Self::InProcess
            | Self::IndependentMaster
            | Self::Version { .. }
            | Self::NeverEvicts
            | Self::Durable
            | Self::Permitted
            | Self::Encrypted
            | Self::ClockAgrees { .. }
            | Self::Prompt { .. }
            | Self::ClosesIdle { .. } => return None,
        };
        Some(advice.to_owned())
    }
}

pub(crate) const CLOCK_ADVICE: &str = "synchronise the clocks: let NTP slew them on all nodes. A step can \
    give a lock two holders, so if you need one, first make sure that the other nodes can grant locks, then \
    stop this server, and with trustAof delete its data";

const SCHEME_ADVICE: &str = "the port is open, so check the server's log and the URL: rediss://, memcacheds://, \
    etcds:// and zookeepers:// use TLS, and the schemes without the last s do not. A TLS port also closes \
    new connections if the server has reached its connection limit (Redis: maxclients)";

const ANNOUNCED_ADVICE: &str = "if this master is running, the sentinels or the Cluster announce an address that this \
    client cannot reach, such as a container's: put a reachable one into `sentinel monitor` and \
    `replica-announce-ip`, or into `cluster-announce-ip` and `cluster-announce-port`; or start it";

/// Whether nothing shows that a server is running at the address.
fn has_no_connection(cause: Cause) -> bool {
    matches!(cause, Cause::Refused | Cause::MemberRefused | Cause::NoContact | Cause::Other)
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

/// Separates the command from the pattern of keys in an entry of [`FindingKind::NotPermitted`].
pub(crate) const ON_KEYS: &str = " on keys ";

/// Turns missing permissions into ACL rules: `SET` into `+set`, `SET on keys redlock:*` into
/// `~redlock:*`.
fn acl_rules(missing: &[String]) -> String {
    let mut rules: Vec<String> = Vec::new();
    for permission in missing {
        let rule = match permission.split_once(ON_KEYS) {
            Some((_, keys)) => format!("~{keys}"),
            None => format!("+{}", permission.to_lowercase().replace(' ', "|")),
        };
        if !rules.contains(&rule) {
            rules.push(rule);
        }
    }

    rules.join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn own() -> FindingKind {
        FindingKind::Other { severity: Severity::Warning, what: "is on fire".to_owned(), advice: None }
    }

    #[test]
    fn only_a_finding_without_a_variant_takes_a_code() {
        assert_eq!(Finding::new(None, own()).code(), "other");
        assert_eq!(Finding::new(None, own()).with_code("fire").code(), "fire");
        assert_eq!(Finding::new(None, FindingKind::SingleNode).with_code("fire").code(), "single-server");
    }

    #[test]
    fn advice_is_the_command_that_grants_missing_permissions() {
        let missing =
            ["SET", "SCRIPT LOAD", "SET on keys a:*", "GET on keys a:*"].map(str::to_owned).to_vec();
        let kind = FindingKind::NotPermitted { user: "locker".to_owned(), missing };
        assert_eq!(kind.advice().as_deref(), Some("ACL SETUSER locker +set +script|load ~a:*"));
    }
}
