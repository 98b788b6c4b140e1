//! Tells a partly visible holder from contenders.
//!
//! A contender uses a new owner token for each round, and releases it within a node timeout. So an owner that
//! stays on a node for longer is no contender.

use std::time::Duration;

use super::FailedRound;
use crate::id::Instant;
use crate::protocol::{Ballot, Quorum};

/// The owners that split rounds have met.
#[derive(Debug)]
pub(super) struct Sightings<O> {
    quorum: Quorum,
    node_timeout: Duration,
    seen: Vec<Sighting<O>>,
}

#[derive(Debug)]
struct Sighting<O> {
    slot: usize,
    node: usize,
    owner: Option<O>,
    since: Instant,
}

impl<O: Copy + Eq> Sightings<O> {
    pub(super) fn new(quorum: Quorum, node_timeout: Duration) -> Self {
        Self { quorum, node_timeout, seen: Vec::new() }
    }

    /// Records a split round. Returns whether lasting owners and unusable nodes alone prevent a quorum.
    pub(super) fn show_holder(&mut self, slot: usize, round: &FailedRound<'_, O>) -> bool {
        let mut blocking = 0;
        for (node, ballot) in round.ballots.iter().enumerate() {
            let is_here = |seen: &Sighting<O>| seen.slot == slot && seen.node == node;
            match *ballot {
                Ballot::Held { owner, .. } => {
                    match self.seen.iter().find(|seen| is_here(seen) && seen.owner == owner) {
                        Some(seen) if round.started.saturating_since(seen.since) > self.node_timeout => {
                            blocking += 1
                        }
                        Some(_) => {}
                        None => self.seen.push(Sighting { slot, node, owner, since: round.ended }),
                    }
                }
                Ballot::Unusable => blocking += 1,
                Ballot::Granted => self.seen.retain(|seen| !is_here(seen)),
                Ballot::Pending | Ballot::Queued => {}
            }
        }
        self.quorum.blocked_by(blocking)
    }
}
