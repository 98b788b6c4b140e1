//! Tracks which fleet a running client uses, and decides how it can safely switch to another one.
//!
//! A fleet is the nodes that vote together. Each node stores the fleet's id in its marker, and the
//! members' addresses in its roster. An incarnation is the id of a node's data, and changes when
//! the node may have lost locks.
//!
//! The fleet that a client currently uses is its *home*, and only votes from that fleet count. The
//! home changes when a quorum of the addresses lead to another fleet. A fleet is *founded in place*
//! if it was created directly at the old fleet's addresses, for example after all nodes were
//! flushed:
//!
//! | the new fleet | held leases | new locks |
//! |---|---|---|
//! | was founded in place, and is in quarantine | are restored there | after that quarantine |
//! | was founded in place by `init` | are lost | at once |
//! | existed elsewhere, and the addresses now point to it | are lost if it has an admitted node | after the length of a quarantine, with higher tokens |

#[cfg(test)]
mod tests;

use std::time::Duration;

use super::membership::is_same_member;
use super::restart::{MAX_TOKEN_SPAN, RestartGuard};
use crate::id::{Instant, Marker, Members, micros};

/// A node's marker, as confirmed by a probe that also read its roster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ProbedMarker {
    pub(crate) marker: Marker,
    /// No fencing counter on the node exceeded this value.
    pub(crate) counter_bound: u64,
    /// The time at which the probe was sent.
    pub(crate) at: Instant,
    /// The node's own time when the probe was sent, in microseconds.
    pub(crate) time: Option<u64>,
}

impl ProbedMarker {
    /// Whether the marker was written after `then`. The time of the write is estimated from the end
    /// of the marker's quarantine.
    fn is_younger_than(&self, then: Instant, quarantine: Duration) -> bool {
        let Some(node_time) = self.time else { return false };

        // A marker stores when its quarantine ends, so subtract the quarantine's length to find
        // when it was written. If the node is admitted, assume that `init` wrote the marker,
        // without a quarantine.
        let is_admitted = self.marker.floor.is_some();
        let quarantine_length = if is_admitted { 0 } else { micros(quarantine) };
        let written_at = self.marker.until.saturating_sub(quarantine_length);

        // The node's clock and ours have different origins, so only ages can be compared.
        let marker_age = node_time.saturating_sub(written_at);
        marker_age <= micros(self.at.saturating_since(then))
    }

    /// An upper bound on the tokens that the node may have issued by `now`.
    fn token_bound_at(&self, now: Instant) -> u64 {
        // Add the elapsed time, because counters advance with the clock. Also add a margin for the
        // tokens that acquisitions reserve for handoffs.
        let elapsed = micros(now.saturating_since(self.at));
        self.counter_bound.saturating_add(elapsed).saturating_add(2 * MAX_TOKEN_SPAN)
    }
}

/// The fleet that the nodes' markers currently point to, which may become the client's home.
#[derive(Debug)]
pub(super) struct Candidate {
    pub(super) fleet: u64,
    /// For each node, its marker as confirmed by a probe. `None` if the node has not been probed,
    /// is not a member of this fleet, or is a duplicate address of another node.
    pub(super) nodes: Vec<Option<ProbedMarker>>,
    /// For each node, its marker if it belongs to this fleet. Unlike `nodes`, this includes markers
    /// that no probe has confirmed yet.
    pub(super) markers: Vec<Option<Marker>>,
    /// How many nodes must have this fleet's marker for the fleet to have a quorum. This can be
    /// less than the quorum, because nodes that do not keep markers count towards every fleet.
    pub(super) needed: usize,
    /// The members that this fleet's roster lists for the client's node set.
    pub(super) roster: Option<Members>,
    /// The client's own list.
    pub(super) list: Members,
}

/// What happens to the client's leases after it has checked which fleet its nodes belong to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Leases {
    /// The leases stay valid.
    Kept,
    /// The new fleet may have granted the same locks to others.
    Lost,
}

/// The fleet whose votes count.
#[derive(Debug, Clone, Default)]
pub(super) struct Home {
    pub(super) fleet: Option<u64>,
    /// For each address, the marker from the last probe that found a member there. After a switch
    /// of fleets, it may still be a marker of the previous fleet. Empty until a quorum has been
    /// seen in one fleet.
    probed_markers: Vec<Option<ProbedMarker>>,
    roster: Option<Members>,
    /// Locks of a previously used fleet may be valid until this time.
    pub(super) waits_until: Instant,
    /// An upper bound on the tokens issued by previously used fleets.
    pub(super) token_floor: u64,
}

impl Home {
    /// The client's fleet, or `None` if the client has not yet seen a quorum of nodes in one fleet.
    pub(super) fn established(&self) -> Option<u64> {
        if self.probed_markers.is_empty() {
            return None;
        }

        self.fleet
    }

    /// The marker from the last probe that found a member at this address. It may belong to a fleet
    /// that the client has since left.
    pub(super) fn probed(&self, node: usize) -> Option<ProbedMarker> {
        *self.probed_markers.get(node)?
    }

    /// Makes the candidate the client's fleet, and records its nodes. A client that already has an
    /// established fleet switches to another only if the candidate has a quorum.
    pub(super) fn follow(&mut self, new: Candidate, guard: &RestartGuard, now: Instant) -> Leases {
        // Without a marker, there is no fleet to follow. The id may be just this client's proposal,
        // and adopting it would make the first real marker look like a switch of fleets.
        if new.markers.iter().all(Option::is_none) {
            return Leases::Kept;
        }

        let has_quorum = new.nodes.iter().flatten().count() >= new.needed;
        let is_established = self.established().is_some();
        let is_other_fleet = self.fleet.is_some_and(|fleet| fleet != new.fleet);

        if is_other_fleet && is_established {
            // A minority of nodes is not enough to switch fleets.
            if !has_quorum {
                return Leases::Kept;
            }
            if !self.is_founded_in_place(&new, guard) {
                self.outlast_old_fleet(guard, now);
            }
        }

        // Decide whether the leases are lost now, while the old markers are still available.
        let are_leases_lost =
            is_other_fleet && self.may_have_granted(&new) && guard.protections.lease_fleet();

        self.fleet = Some(new.fleet);

        // Recording members for the first time commits the client to this fleet, so it requires a
        // quorum. Until then the client follows any candidate.
        if has_quorum || is_established {
            self.record_members(new);
        }

        if are_leases_lost { Leases::Lost } else { Leases::Kept }
    }

    /// Stores the candidate's markers and roster, keeping the previous values where the candidate
    /// has none.
    fn record_members(&mut self, new: Candidate) {
        self.probed_markers =
            new.nodes.iter().enumerate().map(|(node, probed)| probed.or(self.probed(node))).collect();

        if new.roster.is_some() {
            self.roster = new.roster;
        }
    }

    /// Whether a node of the new fleet may have granted our locks to others. Any admitted node may
    /// have, with one exception: a node that we have already seen in that fleet, with the same
    /// incarnation, still has our keys.
    fn may_have_granted(&self, new: &Candidate) -> bool {
        for (node, marker) in new.markers.iter().enumerate() {
            let Some(marker) = marker else { continue };

            let is_admitted = marker.floor.is_some();
            let has_kept_keys = self.probed(node).is_some_and(|known| is_same_member(&known.marker, marker));
            if is_admitted && !has_kept_keys {
                return true;
            }
        }

        false
    }

    /// Whether a quorum of nodes went straight from the old fleet to the new one. If so, no extra
    /// wait is needed. Each of those nodes has kept its data, or has a quarantine that outlasts the
    /// old locks, or was set up by `init`, whose caller states that no locks are held.
    fn is_founded_in_place(&self, new: &Candidate, guard: &RestartGuard) -> bool {
        // Check that the new fleet's roster contains only addresses that we know. Two simpler
        // checks would not work. A recent marker is not enough, because `init` may have run on
        // other servers just before our addresses were pointed at them. Finding our addresses in
        // the roster is not enough either, because the first client to connect after such a move
        // adds them.
        let known_lists = [&new.list, self.roster.as_ref().unwrap_or(&new.list)];
        let has_our_addresses = new.roster.as_ref().is_none_or(|roster| roster.is_within(&known_lists));

        // The loop below compares each new marker with the old fleet's last probe at the same
        // address. For an address without one, it uses the latest probe of any address.
        let latest_probe = self.probed_markers.iter().flatten().max_by_key(|old| old.at).copied();

        let mut successors = 0;
        for (node, probed) in new.nodes.iter().enumerate() {
            let Some(probed) = probed else { continue };
            let Some(old) = self.probed(node).or(latest_probe) else { continue };

            let has_kept_data = probed.marker.incarnation == old.marker.incarnation;
            let was_marked_anew = has_our_addresses && probed.is_younger_than(old.at, guard.quarantine);
            if has_kept_data || was_marked_anew {
                successors += 1;
            }
        }

        successors >= new.needed
    }

    /// Delays new locks until those of the old fleet have expired, and makes new tokens exceed the
    /// old fleet's.
    ///
    /// The old fleet has no quorum from now on. So its locks end within a quarantine, and its
    /// tokens stop rising.
    fn outlast_old_fleet(&mut self, guard: &RestartGuard, now: Instant) {
        if guard.protections.fleet_wait() {
            self.waits_until = now.saturating_add(guard.quarantine);
        }

        if guard.protections.fleet_floor() {
            for old in self.probed_markers.iter().flatten() {
                self.token_floor = self.token_floor.max(old.token_bound_at(now));
            }
        }
    }
}
