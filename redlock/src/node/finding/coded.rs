//! Keeps a finding's code beside its kind, on the way from a check to the report.
//!
//! Users construct and match [`FindingKind::Other`] with exactly three fields, so that variant
//! cannot hold the code itself.

use std::fmt;
use std::sync::Arc;

use super::{Code, Finding, FindingKind, Severity};

/// The result of a check, before it is attributed to a node.
///
/// Convert a [`FindingKind`] that has its own variant with `into`. Build any other finding from its
/// code, as in `Code::Proxy.warning(what).with_advice(advice)`.
#[derive(Debug, Clone)]
pub(crate) struct CodedKind {
    pub(crate) code: Code,
    pub(crate) kind: FindingKind,
}

#[allow(dead_code, reason = "which severities occur depends on the stores that are compiled in")]
impl Code {
    pub(crate) fn finding(self, severity: Severity, what: impl Into<String>) -> CodedKind {
        CodedKind { code: self, kind: FindingKind::Other { severity, what: what.into(), advice: None } }
    }

    pub(crate) fn good(self, what: impl Into<String>) -> CodedKind {
        self.finding(Severity::Good, what)
    }

    pub(crate) fn note(self, what: impl Into<String>) -> CodedKind {
        self.finding(Severity::Note, what)
    }

    pub(crate) fn unknown(self, what: impl Into<String>) -> CodedKind {
        self.finding(Severity::Unknown, what)
    }

    pub(crate) fn warning(self, what: impl Into<String>) -> CodedKind {
        self.finding(Severity::Warning, what)
    }

    pub(crate) fn error(self, what: impl Into<String>) -> CodedKind {
        self.finding(Severity::Error, what)
    }
}

impl CodedKind {
    /// Adds the advice to a finding that was built from its code. Other kinds have their own.
    pub(crate) fn with_advice(mut self, text: impl Into<String>) -> Self {
        if let FindingKind::Other { advice, .. } = &mut self.kind {
            *advice = Some(text.into());
        }
        self
    }

    /// The same cause and advice, in other words or with another severity.
    pub(crate) fn reworded(&self, severity: Severity, what: String) -> Self {
        Self { code: self.code, kind: FindingKind::Other { severity, what, advice: self.advice() } }
    }

    pub(crate) fn severity(&self) -> Severity {
        self.kind.severity()
    }

    pub(crate) fn advice(&self) -> Option<String> {
        self.kind.advice()
    }

    /// Attributes the finding to one node, or to all of them together with `None`.
    pub(crate) fn about(self, node: Option<Arc<str>>) -> Finding {
        Finding::new(node, self.kind).with_code(self.code.name())
    }
}

impl From<FindingKind> for CodedKind {
    fn from(kind: FindingKind) -> Self {
        Self { code: Code::of(&kind), kind }
    }
}

impl fmt::Display for CodedKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.kind.fmt(f)
    }
}
