//! Keeps a running client with its fleet, and decides the terms on which it follows another one.
//!
//! Only votes of the client's *home* fleet count. The home changes when a quorum of the addresses shows another fleet:
//!
//! | the new fleet | held leases | new locks |
//! |---|---|---|
//! | was founded in place, and is in quarantine | are restored there | after that quarantine |
//! | was founded in place by `init` | are lost | at once |
//! | existed elsewhere, and got the addresses | are lost if it has an admitted node | after the time of a quarantine, above the old tokens |

use std::time::Duration;

use super::restart::{MAX_TOKEN_SPAN, RestartGuard, micros};
use crate::id::{Instant, Marker, Members};

/// The reply to a probe that has confirmed a node's marker, and has read its roster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ProbedMarker {
    pub(crate) marker: Marker,
    /// No fencing counter on the node exceeded this value.
    pub(crate) counter_bound: u64,
    /// The time at which the probe was sent.
    pub(crate) at: Instant,
    /// The node's own time at that moment, in microseconds.
    pub(crate) time: Option<u64>,
}

impl ProbedMarker {
    /// Whether the marker was written after `then`. `init` stores its own time as the end of the quarantine.
    fn is_younger_than(&self, then: Instant, quarantine: Duration) -> bool {
        let lasts = if self.marker.floor.is_some() { 0 } else { micros(quarantine) };
        let written = self.marker.until.saturating_sub(lasts);
        self.time.is_some_and(|time| time.saturating_sub(written) <= micros(self.at.saturating_since(then)))
    }
}

/// The fleet that the markers favour now.
#[derive(Debug)]
pub(super) struct Candidate {
    pub(super) fleet: u64,
    /// For each node, its probed marker if it is a distinct server of that fleet.
    pub(super) nodes: Vec<Option<ProbedMarker>>,
    /// For each node, its marker if that names the fleet. A probe need not have confirmed it.
    pub(super) markers: Vec<Option<Marker>>,
    /// The number of marked nodes in a quorum. Nodes without markers serve every fleet.
    pub(super) needed: usize,
    /// The client's node set in that fleet's roster.
    pub(super) roster: Option<Members>,
    /// The client's own list.
    pub(super) list: Members,
}

/// The effect of a judgement on the client's leases.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Leases {
    Kept,
    Lost,
}

/// The fleet whose votes count.
#[derive(Debug, Clone, Default)]
pub(super) struct Home {
    pub(super) fleet: Option<u64>,
    /// For each address, its latest probed marker in a home fleet. Empty until a quorum was seen in one fleet.
    probed_markers: Vec<Option<ProbedMarker>>,
    roster: Option<Members>,
    /// Locks of an earlier home may be valid until this time.
    pub(super) waits_until: Instant,
    /// No token of an earlier home exceeds this value.
    pub(super) token_floor: u64,
}

impl Home {
    /// The fleet, if a quorum was seen in it.
    pub(super) fn established(&self) -> Option<u64> {
        self.fleet.filter(|_| !self.probed_markers.is_empty())
    }

    pub(super) fn probed(&self, node: usize) -> Option<ProbedMarker> {
        *self.probed_markers.get(node)?
    }

    /// Records the candidate's nodes, and makes it the home if it has a quorum or there is no other.
    pub(super) fn follow(&mut self, new: Candidate, guard: &RestartGuard, now: Instant) -> Leases {
        let has_quorum = new.nodes.iter().flatten().count() >= new.needed;
        let is_established = self.established().is_some();
        let is_other = self.fleet.is_some_and(|fleet| fleet != new.fleet);
        if is_other && is_established {
            if !has_quorum {
                return Leases::Kept;
            }
            if !self.is_founded_in_place(&new, guard) {
                self.outlast_old_fleet(guard, now);
            }
        }
        let are_lost = is_other && self.may_have_granted(&new) && guard.on.lease_fleet();
        self.fleet = Some(new.fleet);
        if has_quorum || is_established {
            self.probed_markers =
                new.nodes.iter().enumerate().map(|(node, new)| new.or(self.probed(node))).collect();
            self.roster = new.roster.or(self.roster.take());
        }
        if are_lost { Leases::Lost } else { Leases::Kept }
    }

    /// Whether a node of the new fleet may have granted our locks to others. An incarnation that we know in that very
    /// fleet has kept its keys.
    fn may_have_granted(&self, new: &Candidate) -> bool {
        let memory = |marker: Marker| (marker.incarnation, marker.charter.fleet);
        new.markers.iter().enumerate().any(|(node, marker)| {
            marker.is_some_and(|marker| marker.floor.is_some())
                && marker.map(memory) != self.probed(node).map(|seen| memory(seen.marker))
        })
    }

    /// Whether a quorum went straight from the old fleet to the new one. Its quarantine then covers the old locks, or
    /// the caller of `init` has stated that there are none.
    fn is_founded_in_place(&self, new: &Candidate, guard: &RestartGuard) -> bool {
        // Young markers alone prove nothing: a script may run `init` on other servers just before the move.
        // Nor does one of our addresses, because the first client after the move adds its list to the roster.
        let known = [&new.list, self.roster.as_ref().unwrap_or(&new.list)];
        let has_our_addresses = new.roster.as_ref().is_none_or(|roster| roster.is_within(&known));
        let latest = self.probed_markers.iter().flatten().max_by_key(|old| old.at).copied();
        let is_successor = |(node, seen): &(usize, &Option<ProbedMarker>)| {
            seen.zip(self.probed(*node).or(latest)).is_some_and(|(seen, old)| {
                seen.marker.incarnation == old.marker.incarnation
                    || (has_our_addresses && seen.is_younger_than(old.at, guard.quarantine))
            })
        };
        new.nodes.iter().enumerate().filter(is_successor).count() >= new.needed
    }

    /// The old fleet has no quorum from now on. So its locks end within a quarantine, and its tokens stop rising.
    fn outlast_old_fleet(&mut self, guard: &RestartGuard, now: Instant) {
        if guard.on.fleet_wait() {
            self.waits_until = now.saturating_add(guard.quarantine);
        }
        if guard.on.fleet_floor() {
            // Counters follow the time. A grant shows only the last token of its span, so that is added too.
            let counter_bound = |old: &ProbedMarker| {
                old.counter_bound
                    .saturating_add(micros(now.saturating_since(old.at)))
                    .saturating_add(2 * MAX_TOKEN_SPAN)
            };
            self.token_floor =
                self.probed_markers.iter().flatten().map(counter_bound).fold(self.token_floor, u64::max);
        }
    }
}
