//! The faults that a fleet supports.

use redlock_testkit::network::Protocol;

use super::FaultKind;
use crate::fleet::{Action, Fleet};

/// The kinds of faults that this fleet supports.
pub fn possible(fleet: &dyn Fleet) -> Vec<FaultKind> {
    FaultKind::ALL.into_iter().filter(|&kind| supports(fleet, kind)).collect()
}

fn supports(fleet: &dyn Fleet, kind: FaultKind) -> bool {
    if is_network_fault(kind) {
        return fleet.protocol().is_some();
    }
    if kind.waits_for_step() {
        return fleet.protocol() == Some(Protocol::Resp);
    }

    needs(kind).iter().all(|action| fleet.can(*action))
}

/// Returns an error unless the fleet supports all of these kinds.
pub fn check(fleet: &dyn Fleet, kinds: &[FaultKind]) -> Result<(), String> {
    let possible = possible(fleet);

    let impossible: Vec<_> = kinds.iter().filter(|kind| !possible.contains(kind)).copied().collect();
    if impossible.is_empty() {
        return Ok(());
    }

    Err(format!(
        "the fleet `{}` cannot have these faults: {}; it can have: {}",
        fleet.kind(),
        list(&impossible),
        list(&possible)
    ))
}

fn list(kinds: &[FaultKind]) -> String {
    kinds.iter().map(|kind| kind.name()).collect::<Vec<_>>().join(", ")
}

const fn is_network_fault(kind: FaultKind) -> bool {
    matches!(kind, FaultKind::Partition | FaultKind::ReplyLost | FaultKind::Delay | FaultKind::Reset)
}

/// The node actions that a fault needs. Faults of clients and proxies need none.
const fn needs(kind: FaultKind) -> &'static [Action] {
    match kind {
        FaultKind::Kill | FaultKind::Outage => &[Action::Kill, Action::Start],
        FaultKind::Amnesia => &[Action::Kill, Action::StartEmpty],
        FaultKind::Power => &[Action::LosePower],
        FaultKind::Pause => &[Action::Pause, Action::Resume],
        FaultKind::Flush => &[Action::Flush],
        FaultKind::Promote => &[Action::Promote],
        FaultKind::Switchover => &[Action::SwitchOver],
        FaultKind::Replica => &[Action::Attach, Action::Detach],
        FaultKind::Backup => &[Action::BackUp],
        FaultKind::Full => &[Action::Fill, Action::Free],
        FaultKind::Clock => &[Action::ClockRight],
        FaultKind::Slew => &[Action::ClockRate(0)],
        FaultKind::Partition
        | FaultKind::ReplyLost
        | FaultKind::Delay
        | FaultKind::Reset
        | FaultKind::ClientKill
        | FaultKind::ClientStop
        | FaultKind::ClientPause
        | FaultKind::Stall
        | FaultKind::LateGrant
        | FaultKind::LateRelease => &[],
    }
}
