//! Decides what to do about the memory of a node.
//!
//! A node that has lost its data could grant a lock that somebody still holds. So it stays in quarantine
//! until everything that it may have forgotten has ended. Then its fencing counters get a floor (a minimum)
//! from nodes that have forgotten nothing. If too few of those reply, the floor is derived from the time,
//! one longest TTL later. Such a floor is provisional.

mod floors;
mod guard;
mod max_ttl;
mod settings;
#[cfg(test)]
mod tests;

use std::time::Duration;

use crate::id::{MemoryStatus, NodeSetConfig, Stage};
use crate::protections::Protections;

pub(crate) use floors::{MAX_TOKEN_SPAN, floor, provisional_floor};
pub(crate) use guard::{NodeTiming, RestartGuard, micros};
pub(crate) use max_ttl::{DEFAULT_MAX_TTL, MaxTtlSource, Risk, ShortQuarantines};
use settings::Support;

/// Whether the numbers of node sets are compared.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum NodeSets {
    Compared,
    /// The safeguard `node_set_epoch` is switched off.
    Ignored,
}

impl NodeSets {
    pub(crate) fn of(protections: &Protections) -> Self {
        if protections.node_set_epoch() { Self::Compared } else { Self::Ignored }
    }
}

/// The known state of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ObservedNode {
    pub(crate) status: MemoryStatus,
    /// No fencing counter on the node exceeds this value. `None` if it is not known, or was not asked for.
    pub(crate) counter_bound: Option<u64>,
}

/// The action that a node needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Step {
    /// Nothing.
    Rest,
    /// Its current memory has no marker, or one with wrong settings. Create one with this configuration, which
    /// begins a quarantine.
    Quarantine(NodeSetConfig),
    /// The node is in quarantine in another fleet than the other nodes. Move it to this one.
    Join(NodeSetConfig),
    /// Wait. Its quarantine ends by its own clock, or nothing can be done now.
    Wait,
    /// The node may grant, but its floor is still provisional and must be made final.
    Confirm,
    /// This client cannot use it.
    Foreign(ConfigMismatch),
}

/// The difference between the configuration in a node's marker and that of this client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ConfigMismatch {
    MaxTtl { theirs: Duration, ours: Duration },
    Size { theirs: u32, their_quorum: u32, ours: u32, our_quorum: u32 },
    Fleet { theirs: u64, ours: u64 },
    Replaced { theirs: u64, ours: u64 },
    Behind { theirs: u64, ours: u64 },
    SecondFleet { fleet: u64, theirs: u64 },
    Astray { fleet: u64 },
    Divided,
    Stranger { ours: u64 },
    Returned,
}

impl ConfigMismatch {
    /// Whether a client works beside such a node. Any other mismatch shows that its own configuration may be wrong.
    pub(crate) fn is_tolerable(self) -> bool {
        matches!(
            self,
            Self::Behind { .. }
                | Self::SecondFleet { .. }
                | Self::Astray { .. }
                | Self::Divided
                | Self::Stranger { .. }
                | Self::Returned
        )
    }

    /// Whether clients end it themselves, by a quarantine.
    pub(crate) fn is_transient(self) -> bool {
        matches!(self, Self::Divided | Self::Returned)
    }

    /// Whether the node may have holders in another fleet, of which no other node knows.
    pub(crate) fn hides_holders(self) -> bool {
        matches!(self, Self::SecondFleet { .. } | Self::Astray { .. } | Self::Divided)
    }
}

/// The configuration that this client and its nodes agree on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Agreed {
    /// This client's configuration. It names the fleet of the nodes if there is one.
    pub(crate) ours: NodeSetConfig,
    /// The configuration for new markers. `None` if this client must not create any, because the nodes belong
    /// to another set or have other settings, or because too few have replied to tell.
    pub(crate) marks: Option<NodeSetConfig>,
}

/// Determines what a client agrees on with its nodes. `wanted` is the client's own configuration.
///
/// Nodes out of quarantine decide about the fleet. If there are none, clients that start at the same time
/// agree on the smallest fleet number; nodes in quarantine have enough time to join it. During a change of
/// the node set, new markers get the furthest stage at which this client may still work.
pub(crate) fn agree(wanted: NodeSetConfig, seen: &[ObservedNode], sets: NodeSets) -> Agreed {
    let admitted: Vec<_> = seen.iter().filter_map(|seen| seen.status.admitted()).collect();
    let others = seen.iter().filter(|seen| !seen.status.may_grant()).filter_map(|seen| seen.status.stored());
    let others: Vec<_> = others.collect();
    let fleet = most_frequent(&admitted).or_else(|| others.iter().map(|config| config.fleet).min());
    let Some(fleet) = fleet else {
        // A few empty nodes may belong to a fleet whose settings only the others know.
        let replied = seen.iter().filter(|seen| seen.status != MemoryStatus::Unknown).count();
        return Agreed { ours: wanted, marks: (replied > seen.len() / 2).then_some(wanted) };
    };
    let ours = NodeSetConfig { fleet, ..wanted };
    if Support::of(&ours, seen, sets) == Support::Opposed {
        return Agreed { ours, marks: None };
    }
    let known = || admitted.iter().chain(&others).filter(|config| config.fleet == fleet);
    let mismatches = || known().filter_map(|config| mismatch(config, &ours, sets));
    let fitting = known().filter(|config| mismatch(config, &ours, sets).is_none());
    let furthest = fitting.max_by_key(|config| (config.epoch, config.stage != Stage::Settled));
    let marks = match furthest {
        _ if mismatches().any(|mismatch| matches!(mismatch, ConfigMismatch::Replaced { .. })) => None,
        Some(config) => Some(*config),
        None if mismatches().any(|mismatch| matches!(mismatch, ConfigMismatch::Behind { .. })) => None,
        None => Some(ours),
    };
    Agreed { ours, marks }
}

/// The fleet that most nodes belong to. Of equally frequent ones, that with the latest set, then the smallest.
pub(crate) fn most_frequent(known: &[NodeSetConfig]) -> Option<u64> {
    let count = |one| known.iter().filter(|other| other.fleet == one).count();
    let rank = |config: &&NodeSetConfig| (count(config.fleet), config.epoch, std::cmp::Reverse(config.fleet));
    known.iter().max_by_key(rank).map(|config| config.fleet)
}

/// The step for each node.
pub(crate) fn steps(seen: &[ObservedNode], agreed: Agreed, sets: NodeSets) -> Vec<Step> {
    let support = Support::of(&agreed.ours, seen, sets);
    let decide = |seen: &ObservedNode| match (step(seen.status, agreed, sets), agreed.marks) {
        (Step::Foreign(mismatch), Some(ours)) if support.overrules(seen.status, mismatch, &ours) => {
            Step::Quarantine(ours)
        }
        (step, _) => step,
    };
    seen.iter().map(decide).collect()
}

/// The step for a node, by its own marker alone.
fn step(status: MemoryStatus, agreed: Agreed, sets: NodeSets) -> Step {
    let Agreed { ours, marks } = agreed;
    match status {
        MemoryStatus::Unguarded | MemoryStatus::Unknown => Step::Rest,
        // The previous configuration outlives the memory. A client with other settings must not start the
        // node anew.
        MemoryStatus::Unmarked(earlier) => {
            match earlier.and_then(|earlier| mismatch(&earlier, &ours, sets)) {
                Some(ConfigMismatch::Fleet { .. }) | None => marks.map_or(Step::Wait, Step::Quarantine),
                Some(mismatch) => Step::Foreign(mismatch),
            }
        }
        MemoryStatus::Marked(marker) => match (mismatch(&marker.charter, &ours, sets), marker.floor) {
            (Some(ConfigMismatch::Fleet { .. }), None) => marks.map_or(Step::Wait, Step::Join),
            // A client with a replaced list has founded this fleet. No change of our node set moves the node.
            (Some(ConfigMismatch::Behind { theirs, .. }), Some(_)) if marker.charter.fleet != ours.fleet => {
                Step::Foreign(ConfigMismatch::SecondFleet { fleet: marker.charter.fleet, theirs })
            }
            (Some(mismatch), _) => Step::Foreign(mismatch),
            (None, None) => Step::Wait,
            (None, Some(_)) if marker.provisional => Step::Confirm,
            (None, Some(_)) => Step::Rest,
        },
    }
}

fn mismatch(theirs: &NodeSetConfig, ours: &NodeSetConfig, sets: NodeSets) -> Option<ConfigMismatch> {
    let fleets = (theirs.fleet, ours.fleet);
    let other_fleet =
        (fleets.0 != fleets.1).then_some(ConfigMismatch::Fleet { theirs: fleets.0, ours: fleets.1 });
    mismatch_except_fleet(theirs, ours, sets).or(other_fleet)
}

/// Why a vote that was given under the configuration `theirs` does not count for a client with `ours`,
/// whatever their fleets are. `None` if it counts.
///
/// A client accepts the configuration of its own node set, and that of the next set while it is open to this
/// client. That is safe because majorities of sets that differ by one node intersect.
pub(crate) fn mismatch_except_fleet(
    theirs: &NodeSetConfig,
    ours: &NodeSetConfig,
    sets: NodeSets,
) -> Option<ConfigMismatch> {
    if theirs.max_ttl != ours.max_ttl {
        return Some(ConfigMismatch::MaxTtl { theirs: theirs.max_ttl, ours: ours.max_ttl });
    }
    let (number, own) = (theirs.epoch, ours.epoch);
    let (nodes, quorum) = match theirs.stage {
        Stage::Open { nodes, quorum } if number == own.saturating_add(1) => (nodes, quorum),
        _ if number == own || sets == NodeSets::Ignored => (theirs.nodes, theirs.quorum),
        _ if number > own => return Some(ConfigMismatch::Replaced { theirs: number, ours: own }),
        _ => return Some(ConfigMismatch::Behind { theirs: number, ours: own }),
    };
    ((nodes, quorum) != (ours.nodes, ours.quorum)).then_some(ConfigMismatch::Size {
        theirs: nodes,
        their_quorum: quorum,
        ours: ours.nodes,
        our_quorum: ours.quorum,
    })
}
