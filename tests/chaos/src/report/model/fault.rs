//! One fault, with its start and end.

use std::str::FromStr;

use crate::fault::FaultKind;
use crate::history::{FaultId, Target};

/// One fault.
#[derive(Debug)]
pub(in crate::report) struct Fault<'a> {
    pub(in crate::report) id: FaultId,
    pub(in crate::report) at: u64,
    pub(in crate::report) kind: &'a str,
    pub(in crate::report) target: Target,
    pub(in crate::report) detail: &'a str,
    /// The time of the repair. `None` for an instant fault.
    pub(in crate::report) repaired: Option<u64>,
    /// The error of its injection or repair.
    pub(in crate::report) failed: Option<&'a str>,
}

impl<'a> Fault<'a> {
    pub(super) const fn new(id: FaultId, at: u64, kind: &'a str, target: Target, detail: &'a str) -> Self {
        Self { id, at, kind, target, detail, repaired: None, failed: None }
    }

    pub(in crate::report) fn end(&self) -> u64 {
        self.repaired.unwrap_or(self.at).max(self.at)
    }

    /// The CSS class of its pattern.
    pub(in crate::report) fn css_class(&self) -> &'static str {
        use FaultKind as Kind;

        if self.failed.is_some() && self.repaired.is_none() {
            return "undone";
        }

        match FaultKind::from_str(self.kind) {
            Ok(
                Kind::Kill | Kind::Amnesia | Kind::Power | Kind::Outage | Kind::ClientKill | Kind::ClientStop,
            ) => "down",
            Ok(Kind::Pause | Kind::ClientPause | Kind::Stall) => "paused",
            Ok(Kind::Partition | Kind::ReplyLost | Kind::Reset) => "cut",
            Ok(Kind::Delay | Kind::LateGrant | Kind::LateRelease) => "late",
            Ok(
                Kind::Flush
                | Kind::Promote
                | Kind::Switchover
                | Kind::Replica
                | Kind::Backup
                | Kind::Full
                | Kind::Clock
                | Kind::Slew,
            )
            | Err(_) => "other",
        }
    }

    /// Whether its node may have lost data, and so grants nothing for a while.
    pub(in crate::report) fn is_followed_by_quarantine(&self) -> bool {
        self.failed.is_none() && FaultKind::from_str(self.kind).is_ok_and(FaultKind::may_lose_data)
    }

    pub(in crate::report) fn label(&self) -> String {
        match self.target {
            Target::Way { node, .. } => format!("{}, node {node}", self.kind),
            Target::Node(_) | Target::Client(_) => self.kind.to_owned(),
        }
    }
}
