//! Decides when a long key is *stray*, so that any client may remove it.
//!
//! A node that misses a release keeps the key, perhaps for hours, and refuses the name to everybody.
//! The key of an owner X is stray if both of these hold:
//!
//! 1. **X's acquire round has ended.** Until then, X may yet count that vote. The key's
//!    [stamp](super::stamp) shows the end, or else `max_ttl` has passed since the key was first seen.
//!    After the round, only a valid holder creates keys.
//! 2. **A quorum lacks X's keys,** in two snapshots that began after that round. A node counts only if
//!    its reply does, so one that is silent or has lost its data counts for X. The nodes are not read
//!    at the same instant, so one snapshot could miss a holder that is restoring its key.
//!
//! The quorum of rule 2 overlaps every quorum of X, so X has no validity, and never gets one again.
//! That quorum also grants the lock despite X's keys. So they protect no step and no takeover delay.
//! The removal names X's token, and cannot affect a later owner.

use std::ops::Range;
use std::time::Duration;

use super::long_keys::is_long;
use super::query::Snapshot;
use crate::id::{Instant, OwnerId};
use crate::protections::Protections;
use crate::protocol::DriftFactor;

const CONFIRMATIONS: u8 = 2;

/// The owner of a long key or tombstone.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Suspect {
    pub(crate) owner: OwnerId,
    pub(crate) is_reader: bool,
    /// Its acquire round has ended by then.
    round_end: Instant,
    confirmations: u8,
}

/// The owners of the long keys of one name.
#[derive(Debug, Default)]
pub(crate) struct Suspects(Vec<Suspect>);

/// The settings of the client that judges.
#[derive(Debug, Clone, Copy)]
pub(crate) struct StrayRules {
    pub(crate) max_ttl: Duration,
    pub(crate) drift: DriftFactor,
    pub(crate) protections: Protections,
}

impl Suspects {
    /// Records a snapshot for which the nodes were read during `read`. Returns whether another one,
    /// taken now, could show a further stray.
    pub(crate) fn observe(&mut self, snapshot: &Snapshot, read: &Range<Instant>, rules: StrayRules) -> bool {
        let earlier = std::mem::take(&mut self.0);
        let mut needs_another = false;

        for (owner, is_reader) in long_owners(snapshot, rules.max_ttl) {
            let known = earlier.iter().find(|suspect| suspect.owner == owner);
            let estimate = read.end.saturating_add(rest_of_round(snapshot, owner, rules));
            let round_end = known.map_or(estimate, |known| known.round_end.min(estimate));

            let is_outvoted = is_outvoted(snapshot, owner);
            let follows_round = read.start >= round_end || !rules.protections.stray_round();
            let before = known.map_or(0, |known| known.confirmations);
            let confirmations = if is_outvoted && follows_round { before.saturating_add(1) } else { 0 };

            needs_another |=
                is_outvoted && confirmations < CONFIRMATIONS && (follows_round || read.end >= round_end);
            self.0.push(Suspect { owner, is_reader, round_end, confirmations });
        }
        needs_another
    }

    /// The owners whose keys may be removed.
    pub(crate) fn strays(&self) -> impl Iterator<Item = &Suspect> {
        self.0.iter().filter(|suspect| suspect.confirmations >= CONFIRMATIONS)
    }
}

/// The owners of long keys and tombstones, each once, and whether each is a reader.
pub(crate) fn long_owners(snapshot: &Snapshot, max_ttl: Duration) -> Vec<(OwnerId, bool)> {
    snapshot.owners_of(|key| is_long(key, max_ttl))
}

/// Whether a quorum lacks this owner's keys, and so rules it out as a holder in any node set.
pub(crate) fn is_outvoted(snapshot: &Snapshot, owner: OwnerId) -> bool {
    let lacking = snapshot.quorum.nodes().saturating_sub(snapshot.possible_votes(Some(owner)));
    lacking >= snapshot.quorum.size().max(snapshot.witnesses) && !snapshot.may_be_held_elsewhere()
}

/// How much longer the owner's acquire round can last.
fn rest_of_round(snapshot: &Snapshot, owner: OwnerId, rules: StrayRules) -> Duration {
    let StrayRules { max_ttl, drift, .. } = rules;
    let with_drift = |time: Duration| time.saturating_add(drift.share(time));

    let rests = snapshot.keys_of(owner).map(|key| match key.stamp {
        Some(stamp) if stamp.follows_acquire() => Duration::ZERO,
        Some(stamp) => with_drift(stamp.ttl).saturating_sub(key.certain_age(drift)),
        None => with_drift(max_ttl),
    });
    rests.min().unwrap_or(Duration::MAX)
}

#[cfg(test)]
mod tests;
