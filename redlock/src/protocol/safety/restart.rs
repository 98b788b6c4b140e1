//! Decides what to do about a node that may have lost its data.
//!
//! A node that has lost its data could grant a lock that somebody still holds. So it stays in
//! quarantine until everything that it may have forgotten has ended. Then its fencing counters get
//! a floor (a minimum) from nodes that have forgotten nothing. If too few of those reply, the node
//! waits for another `maxExpiration`. It then gets a provisional floor, which is derived from the
//! time.
//!
//! A node's marker vanishes with its data. The marker's `node_set` names the fleet, which is the
//! nodes that vote together. Its `epoch` is the number of the node set. A node is *admitted* once
//! its marker has a floor.

mod floors;
mod guard;
mod max_ttl;
mod settings;
#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::time::Duration;

use crate::id::{Marker, MemoryStatus, NodeSetConfig, Stage};
use crate::protections::Protections;

pub(crate) use floors::{MAX_TOKEN_SPAN, floor, provisional_floor};
pub(crate) use guard::{NodeTiming, RestartGuard};
pub(crate) use max_ttl::{DEFAULT_MAX_TTL, MaxTtlSource, Risk, ShortQuarantines};
use settings::Support;

/// Whether the numbers of node sets are compared.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum NodeSets {
    /// A node serves only clients of its own node set. While a change is open, it also serves
    /// clients of the previous set.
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
    /// No fencing counter on the node exceeds this value. `None` if it is not known, or was not
    /// requested.
    pub(crate) counter_bound: Option<u64>,
}

/// The action that a node needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Action {
    /// Nothing.
    Rest,
    /// The node has no valid marker, or one with wrong settings. Create one with this
    /// configuration, which begins a quarantine.
    Quarantine(NodeSetConfig),
    /// The node is in quarantine, and its fleet differs from that of the other nodes. Move it to
    /// their fleet.
    Join(NodeSetConfig),
    /// Wait until the node's quarantine ends, or until this client is able to act on it.
    Wait,
    /// The node may grant, but its floor is still provisional and must be made final.
    Confirm,
    /// This client cannot use it.
    Foreign(ConfigMismatch),
}

/// The reason why a node does not serve this client. `theirs` is the value in its marker, and
/// `ours` the client's.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ConfigMismatch {
    /// The marker has another `maxExpiration`, so one side's quarantines would be too short for the
    /// other's locks.
    MaxTtl { theirs: Duration, ours: Duration },
    /// The marker has another number of nodes or another quorum, so two quorums might share no
    /// node.
    Size { theirs: u32, their_quorum: u32, ours: u32, our_quorum: u32 },
    /// The marker has the client's settings, but names another fleet.
    OtherFleet { theirs: u64, ours: u64 },
    /// The marker names a later node set that is not open to this client. The client's list is
    /// outdated.
    LaterNodeSet { theirs: u64, ours: u64 },
    /// The marker names an earlier node set. The node has missed a change, or the change has not
    /// begun.
    EarlierNodeSet { theirs: u64, ours: u64 },
    /// The node is admitted in another fleet, which was created by a client with an outdated node
    /// set. `theirs` is the number of that set.
    SecondFleet { fleet: u64, theirs: u64 },
    /// The address belongs to one of our members, but its server has joined another fleet. The
    /// client can still use the other nodes.
    JoinedOtherFleet { fleet: u64 },
    /// Several fleets were created from the client's list. Clients keep one of them, and this node
    /// belongs to another.
    DividedFleet,
    /// The roster excludes the server from the client's node set, which has the number `ours`.
    NotInRoster { ours: u64 },
    /// The server is back at its address after another server replaced it for a while. It lacks the
    /// locks that were granted while it was away.
    ReturnedServer,
}

impl ConfigMismatch {
    /// Whether the client can keep working without this node. Any other mismatch shows that its own
    /// configuration may be wrong.
    pub(crate) fn is_tolerable(self) -> bool {
        matches!(
            self,
            Self::EarlierNodeSet { .. }
                | Self::SecondFleet { .. }
                | Self::JoinedOtherFleet { .. }
                | Self::DividedFleet
                | Self::NotInRoster { .. }
                | Self::ReturnedServer
        )
    }

    /// Whether clients resolve this mismatch automatically, by quarantining the node.
    pub(crate) fn is_transient(self) -> bool {
        matches!(self, Self::DividedFleet | Self::ReturnedServer)
    }

    /// Whether the node may hold locks for another fleet, which our other nodes would not know
    /// about.
    pub(crate) fn hides_holders(self) -> bool {
        matches!(self, Self::SecondFleet { .. } | Self::JoinedOtherFleet { .. } | Self::DividedFleet)
    }
}

/// The configuration that this client and its nodes agree on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Agreed {
    /// This client's configuration. If the nodes already belong to a fleet, it has that fleet's id.
    pub(crate) ours: NodeSetConfig,
    /// The configuration for new markers. `None` if this client must not create any, because the
    /// nodes belong to another set or have other settings, or because too few have replied to
    /// decide.
    pub(crate) marks: Option<NodeSetConfig>,
}

/// Chooses the client's fleet and the configuration for new markers, based on the markers that the
/// nodes already have. `wanted` is the client's own configuration.
///
/// The admitted nodes determine the fleet. If no node is admitted, the smallest fleet id in the
/// markers wins, so that clients that start at the same time make the same choice. The other nodes
/// have time to join that fleet during their quarantine.
///
/// While the node set is changing, new markers copy the latest set that still serves this client.
/// Within that set, they copy an unsettled stage if any marker has one.
pub(crate) fn agree(wanted: NodeSetConfig, seen: &[ObservedNode], sets: NodeSets) -> Agreed {
    let admitted: Vec<_> = seen.iter().filter_map(|node| node.status.admitted()).collect();
    let not_admitted: Vec<_> =
        seen.iter().filter(|node| !node.status.may_grant()).filter_map(|node| node.status.stored()).collect();

    let smallest_fleet = not_admitted.iter().map(|config| config.fleet).min();
    let Some(fleet) = most_frequent(&admitted).or(smallest_fleet) else {
        return agree_on_new_fleet(wanted, seen);
    };

    let ours = NodeSetConfig { fleet, ..wanted };

    // Do not write markers if other settings prevail on the nodes, because this client may be
    // misconfigured.
    if Support::of(&ours, seen, sets) == Support::Opposed {
        return Agreed { ours, marks: None };
    }

    let in_fleet = admitted.iter().chain(&not_admitted).filter(|config| config.fleet == fleet);
    Agreed { ours, marks: config_for_new_markers(ours, in_fleet, sets) }
}

/// Lets a client create a new fleet if it finds no markers and a majority of nodes has replied.
fn agree_on_new_fleet(wanted: NodeSetConfig, seen: &[ObservedNode]) -> Agreed {
    // Wait for a majority to reply. A few empty nodes may belong to an existing fleet whose other
    // nodes are silent.
    let replied = seen.iter().filter(|node| node.status != MemoryStatus::Unknown).count();
    if replied <= seen.len() / 2 {
        return Agreed { ours: wanted, marks: None };
    }

    Agreed { ours: wanted, marks: Some(wanted) }
}

/// Chooses the configuration for new markers from the ones that are `stored` on the fleet's nodes.
/// Returns `None` if the client must not write markers.
fn config_for_new_markers<'a>(
    ours: NodeSetConfig,
    stored: impl Iterator<Item = &'a NodeSetConfig>,
    sets: NodeSets,
) -> Option<NodeSetConfig> {
    let mut serving_us = Vec::new();
    let mut has_earlier_set = false;
    for theirs in stored {
        match mismatch(theirs, &ours, sets) {
            None => serving_us.push(*theirs),
            // Do not write markers if our node set was replaced. We could otherwise rebuild the old
            // set from nodes that have lost their data.
            Some(ConfigMismatch::LaterNodeSet { .. }) => return None,
            Some(ConfigMismatch::EarlierNodeSet { .. }) => has_earlier_set = true,
            Some(_) => {}
        }
    }

    // Prefer the latest set. Within that set, prefer a marker that is not settled yet, because it
    // shows that the change is still running.
    let furthest = serving_us.into_iter().max_by_key(|config| (config.epoch, config.stage != Stage::Settled));
    if furthest.is_some() {
        return furthest;
    }

    // The nodes are still in an earlier set. Only an explicit node set change may move them to the
    // client's set.
    if has_earlier_set {
        return None;
    }

    Some(ours)
}

/// The fleet that most nodes belong to. Ties go to the latest node set, and then to the smallest
/// fleet id.
pub(crate) fn most_frequent(known: &[NodeSetConfig]) -> Option<u64> {
    let winner = known.iter().max_by_key(|config| {
        let nodes_in_fleet = known.iter().filter(|other| other.fleet == config.fleet).count();
        (nodes_in_fleet, config.epoch, Reverse(config.fleet))
    })?;

    Some(winner.fleet)
}

/// The action for each node.
pub(crate) fn actions(seen: &[ObservedNode], agreed: Agreed, sets: NodeSets) -> Vec<Action> {
    let support = Support::of(&agreed.ours, seen, sets);
    seen.iter().map(|node| action_with_support(node.status, support, agreed, sets)).collect()
}

/// Chooses the action for a node, taking the other nodes' markers into account. If their settings
/// overrule those in this node's marker, the node gets a new marker and a quarantine.
fn action_with_support(status: MemoryStatus, support: Support, agreed: Agreed, sets: NodeSets) -> Action {
    let by_own_marker = action(status, agreed, sets);
    if let Action::Foreign(mismatch) = by_own_marker
        && let Some(config) = agreed.marks
        && support.overrules(status, mismatch, &config)
    {
        return Action::Quarantine(config);
    }

    by_own_marker
}

/// The action for a node, by its own marker alone.
fn action(status: MemoryStatus, agreed: Agreed, sets: NodeSets) -> Action {
    match status {
        MemoryStatus::Unguarded | MemoryStatus::Unknown => Action::Rest,
        MemoryStatus::Unmarked(earlier) => action_without_marker(earlier, agreed, sets),
        MemoryStatus::Marked(marker) => action_with_marker(marker, agreed, sets),
    }
}

/// The action for a node without a valid marker, which is normally to begin a quarantine. If the
/// node still has an outdated marker, `earlier` is the configuration in it.
fn action_without_marker(earlier: Option<NodeSetConfig>, agreed: Agreed, sets: NodeSets) -> Action {
    // An outdated marker still records the node's configuration. A client with different settings
    // must not overwrite it.
    if let Some(earlier) = earlier
        && let Some(mismatch) = mismatch_except_fleet(&earlier, &agreed.ours, sets)
    {
        return Action::Foreign(mismatch);
    }

    agreed.marks.map_or(Action::Wait, Action::Quarantine)
}

/// The action for a node with a valid marker. A matching node progresses from quarantine to a final
/// floor, and a foreign one is left alone.
fn action_with_marker(marker: Marker, agreed: Agreed, sets: NodeSets) -> Action {
    let is_admitted = marker.floor.is_some();
    let fleet = marker.node_set.fleet;

    match mismatch(&marker.node_set, &agreed.ours, sets) {
        None if !is_admitted => Action::Wait,
        None if marker.provisional => Action::Confirm,
        None => Action::Rest,

        // A node in quarantine has not granted any new locks, so it may still change its fleet.
        Some(ConfigMismatch::OtherFleet { .. }) if !is_admitted => {
            agreed.marks.map_or(Action::Wait, Action::Join)
        }
        // A client with an outdated list has created a second fleet on this node. Report that
        // separately from a node that merely missed a change, because changing our node set would
        // not fix it.
        Some(ConfigMismatch::EarlierNodeSet { theirs, .. }) if is_admitted && fleet != agreed.ours.fleet => {
            Action::Foreign(ConfigMismatch::SecondFleet { fleet, theirs })
        }
        Some(mismatch) => Action::Foreign(mismatch),
    }
}

/// The reason why a marker does not serve this client. A different fleet is reported only if
/// everything else matches.
fn mismatch(theirs: &NodeSetConfig, ours: &NodeSetConfig, sets: NodeSets) -> Option<ConfigMismatch> {
    if let Some(mismatch) = mismatch_except_fleet(theirs, ours, sets) {
        return Some(mismatch);
    }
    if theirs.fleet != ours.fleet {
        return Some(ConfigMismatch::OtherFleet { theirs: theirs.fleet, ours: ours.fleet });
    }

    None
}

/// Compares the configuration in a node's marker (`theirs`) with the client's (`ours`), ignoring
/// the fleet ids. Returns the mismatch that keeps the node's vote from counting, if there is one.
///
/// A client accepts the configuration of its own node set, and that of the next set while it is
/// open to this client. That is safe because majorities of sets that differ by one node intersect.
pub(crate) fn mismatch_except_fleet(
    theirs: &NodeSetConfig,
    ours: &NodeSetConfig,
    sets: NodeSets,
) -> Option<ConfigMismatch> {
    if theirs.max_ttl != ours.max_ttl {
        return Some(ConfigMismatch::MaxTtl { theirs: theirs.max_ttl, ours: ours.max_ttl });
    }

    // During a change from our set to the next one, an open marker records the sizes of both sets.
    // Compare with the size that it records for ours.
    let is_next_set = theirs.epoch == ours.epoch.saturating_add(1);
    if is_next_set && let Stage::Open { nodes, quorum } = theirs.stage {
        return size_mismatch(nodes, quorum, ours);
    }

    if sets == NodeSets::Compared {
        if theirs.epoch > ours.epoch {
            return Some(ConfigMismatch::LaterNodeSet { theirs: theirs.epoch, ours: ours.epoch });
        }
        if theirs.epoch < ours.epoch {
            return Some(ConfigMismatch::EarlierNodeSet { theirs: theirs.epoch, ours: ours.epoch });
        }
    }

    size_mismatch(theirs.nodes, theirs.quorum, ours)
}

/// Compares the number of nodes and the quorum in a marker with those of the client.
fn size_mismatch(nodes: u32, quorum: u32, ours: &NodeSetConfig) -> Option<ConfigMismatch> {
    if nodes == ours.nodes && quorum == ours.quorum {
        return None;
    }

    Some(ConfigMismatch::Size {
        theirs: nodes,
        their_quorum: quorum,
        ours: ours.nodes,
        our_quorum: ours.quorum,
    })
}
