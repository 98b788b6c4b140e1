//! The findings of checks on one node or on all nodes, with severity and advice.

mod code;
mod common;
mod failure;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use super::{NodeError, NodeErrorKind};
use crate::id::Readable;

pub(crate) use code::Code;
#[cfg(any(feature = "etcd", feature = "zookeeper"))]
pub(crate) use failure::unreachable_advice;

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

/// The result of one check. `Display` prints it on one line, with its node and its advice.
#[derive(Debug, Clone)]
pub struct Finding {
    /// The node's address, without credentials. `None` if the finding concerns all nodes together.
    /// A node leaves it out in its own [`Examination`](super::Examination).
    pub node: Option<Arc<str>>,
    code: &'static str,
    severity: Severity,
    text: String,
    advice: Option<String>,
    pub(crate) detail: Detail,
    /// Whether a client starts without mentioning this warning, even in strict mode.
    pub(crate) is_tolerated: bool,
    /// Whether the assessment has refused the node for this reason.
    pub(crate) costs_the_vote: bool,
}

/// The facts of a finding that a decision depends on, beyond its code and severity.
#[derive(Debug, Clone)]
#[cfg_attr(not(feature = "redis"), allow(dead_code, reason = "only Redis reports all of them"))]
pub(crate) enum Detail {
    None,
    /// The node could not be examined, or must not vote.
    Failure(NodeError),
    /// The node replies, but cannot grant locks.
    CannotGrant {
        kind: NodeErrorKind,
        reason: String,
    },
    /// The node refuses every write. Unless a setting is the cause, that may end by itself.
    RefusesWrites {
        reason: String,
        is_caused_by_setting: bool,
    },
    /// The time that a passed check has measured.
    Measured(Duration),
    /// The node's policy evicts locks. `maxmemory` is `None` if the node does not report it.
    Evicts {
        policy: String,
        maxmemory: Option<u64>,
    },
    /// The node loses locks when it restarts. Without an AOF, it can lose all of its data.
    Forgets {
        reason: String,
        has_aof: bool,
    },
    /// The server's `INFO` lacks this id, which would show a restart or failover.
    MissingId(&'static str),
}

impl Finding {
    /// Every [code](Self::code) that this version of the library reports or logs, on any store.
    /// Later versions may add more.
    pub const CODES: &'static [&'static str] = Code::NAMES;

    /// Creates a finding without a node or advice. `text` is a phrase that can follow a node's
    /// address, and must not contain a secret.
    ///
    /// Use one of the library's [`CODES`](Self::CODES) if it names the cause. For example,
    /// [`allow_eviction`](crate::LocksBuilder::allow_eviction) turns an error with the code
    /// `eviction` into a warning.
    ///
    /// ```
    /// use redlock::preflight::{Finding, Severity};
    ///
    /// let finding = Finding::new("unlogged-table", Severity::Warning, "loses locks in a crash")
    ///     .with_advice("run ALTER TABLE locks SET LOGGED");
    /// assert_eq!(finding.to_string(), "loses locks in a crash -> run ALTER TABLE locks SET LOGGED");
    /// ```
    pub fn new(code: &'static str, severity: Severity, text: impl AsRef<str>) -> Self {
        Self::escaped(code, severity, text.as_ref())
    }

    /// The body of [`new`](Self::new), which is compiled only once.
    fn escaped(code: &'static str, severity: Severity, text: &str) -> Self {
        let text = Readable(text).to_string();
        Self {
            node: None,
            code,
            severity,
            text,
            advice: None,
            detail: Detail::None,
            is_tolerated: false,
            costs_the_vote: false,
        }
    }

    /// Sets the advice.
    #[must_use]
    pub fn with_advice(self, advice: impl Into<String>) -> Self {
        Self { advice: Some(advice.into()), ..self }
    }

    /// The name of the finding's cause, such as `single-server` or `certificate-expires`.
    ///
    /// Unlike the text, a code stays the same in later versions. One cause has the same code on
    /// every store, whatever its severity. `redlock man doctor` lists the codes with their remedies.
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
        self.code
    }

    /// How bad it is.
    pub fn severity(&self) -> Severity {
        self.severity
    }

    /// The description, without the node or the advice. Control characters are escaped.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// The advice for this client's settings. `None` if nothing needs to be done.
    pub fn advice(&self) -> Option<&str> {
        self.advice.as_deref()
    }

    /// The error that keeps a node from granting locks, if that follows from this finding. The
    /// report's [readiness](crate::preflight::Report::readiness) has it as an obstacle.
    pub fn error(&self) -> Option<NodeError> {
        let (kind, reason) = match &self.detail {
            Detail::Failure(error) => return Some(error.clone()),
            Detail::CannotGrant { kind, reason } => (*kind, reason),
            Detail::RefusesWrites { reason, .. } => (NodeErrorKind::ReadOnly, reason),
            _ => return None,
        };
        Some(NodeError::not_applied(self.node.as_ref()?, kind, reason))
    }

    pub(crate) fn is(&self, code: Code) -> bool {
        self.code == code.name()
    }

    pub(crate) fn about(self, node: Arc<str>) -> Self {
        Self { node: Some(node), ..self }
    }

    pub(crate) fn with_detail(self, detail: Detail) -> Self {
        Self { detail, ..self }
    }

    pub(crate) fn costing_the_vote(self) -> Self {
        Self { costs_the_vote: true, ..self }
    }

    /// Marks the finding as the reason why its node cannot grant locks.
    pub(crate) fn blocking(self, kind: NodeErrorKind) -> Self {
        let reason = self.text.clone();
        self.with_detail(Detail::CannotGrant { kind, reason })
    }

    /// The text and the advice, for the detail of an error that names the node itself.
    pub(crate) fn to_string_without_node(&self) -> String {
        Self { node: None, ..self.clone() }.to_string()
    }

    /// The same cause and advice, in other words or with another severity.
    pub(crate) fn reworded(&self, severity: Severity, text: &str) -> Self {
        Self { advice: self.advice.clone(), ..Self::escaped(self.code, severity, text) }
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(node) = &self.node {
            write!(f, "{node}: ")?;
        }
        f.write_str(&self.text)?;
        match &self.advice {
            Some(advice) => write!(f, " -> {advice}"),
            None => Ok(()),
        }
    }
}
