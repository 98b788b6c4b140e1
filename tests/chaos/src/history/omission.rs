//! The faults that a run has not tested.

use std::collections::BTreeMap;

use serde::Serialize;

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Omission {
    /// A name of `--faults`, or `split`, `cut-off`, `quorum-loss` or `lock-expiry`.
    pub fault: String,
    pub reason: OmissionReason,
}

impl Omission {
    /// Lists the faults, grouped by their reasons.
    pub(crate) fn describe(omissions: &[Self]) -> String {
        let mut groups = BTreeMap::<_, Vec<_>>::new();
        for omission in omissions {
            groups.entry(omission.reason).or_default().push(omission.fault.as_str());
        }

        let texts =
            groups.iter().map(|(reason, faults)| format!("{} ({})", faults.join(", "), reason.text()));
        texts.collect::<Vec<_>>().join("; ")
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum OmissionReason {
    NoTime,
    EndedEarly,
    NoProgress,
    NotReached,
    NoEffect,
    Failed,
    NoTarget,
    NoRelease,
}

impl OmissionReason {
    /// Whether the fault applies to the program and its nodes, so that the run is incomplete
    /// without it.
    pub(crate) const fn applies(self) -> bool {
        !matches!(self, Self::NoTarget | Self::NoRelease)
    }

    const fn text(self) -> &'static str {
        match self {
            Self::NoTime => "the run was too short",
            Self::EndedEarly => "the run ended early",
            Self::NoProgress => "the program stopped acquiring locks",
            Self::NotReached => "no client was seen at that step",
            Self::NoEffect => "no visible effect on the program",
            Self::Failed => "the injection failed",
            Self::NoTarget => "impossible with these nodes and this scope",
            Self::NoRelease => "the program never sent `leave`",
        }
    }
}
