//! Compares the clients' decisions on attempts without a majority. They show how the clients count.

use crate::diagnosis::attempt::{Acquisition, Votes, rounds};
use crate::diagnosis::trace::{Access, Trace};
use crate::text::count;

/// An attempt without a majority.
struct Decision {
    votes: Votes,
    /// The grants of the client's failed attempts since its last hold.
    earlier_grants: usize,
    has_entered: bool,
}

pub(super) struct Decisions {
    all: Vec<Decision>,
    majority: usize,
}

impl Decisions {
    pub(super) fn new(trace: &Trace<'_>, acquisition: &Acquisition<'_>) -> Self {
        let (mut all, majority) = (Vec::new(), acquisition.majority());
        for client in 0..trace.timeline.run.clients {
            let is_own =
                |one: &&Access<'_>| one.client == client && one.key() == acquisition.key && one.is_acquire();
            let attempts = rounds(trace.accesses.iter().filter(is_own));
            let mut earlier_grants = 0;
            for (index, attempt) in attempts.iter().enumerate() {
                let (sent, next) = (attempt[0].sent, attempts.get(index + 1).map(|next| next[0].sent));
                let hold = trace.timeline.hold_before(client, next.unwrap_or(u64::MAX));
                let hold = hold.filter(|hold| hold.ended >= sent);
                // A reply after a quarter of the TTL is too late for most clients.
                let timeout = sent.saturating_add(trace.timeline.ttl / 4);
                let until = match (hold, next) {
                    (Some(hold), _) if hold.entered >= sent => hold.entered,
                    (None, Some(next)) => next.min(timeout),
                    // A renewal, or an attempt that is not decided yet.
                    _ => continue,
                };
                let votes = Votes::count(trace, attempt, acquisition.voters, until);
                let is_paused = trace.timeline.pause(client, sent, until).is_some();
                if votes.granted + votes.unknown < majority && !is_paused {
                    all.push(Decision { votes, earlier_grants, has_entered: hold.is_some() });
                }
                earlier_grants = if hold.is_some() { 0 } else { earlier_grants + votes.granted };
            }
        }
        Self { all, majority }
    }

    /// The ways to count that fit the decisions best. Timeouts blur a few decisions, so a tenth may deviate.
    pub(super) fn rules(&self) -> Vec<String> {
        let majority = self.majority;
        let entered = || self.all.iter().filter(|one| one.has_entered);
        let Some(fewest) = entered().map(|one| one.votes.granted).min() else { return Vec::new() };
        let enough = format!("{} enough", count(fewest, "grant is", "grants are"));
        let deviations = |enters: &dyn Fn(&Decision, &Votes) -> bool| {
            self.all.iter().filter(|one| enters(one, &one.votes) != one.has_entered).count()
        };
        let rules = [
            (deviations(&|_, votes| votes.granted >= fewest), enough.as_str()),
            (
                deviations(&|_, votes| votes.granted + votes.silent >= majority),
                "a missing reply counts as a grant",
            ),
            (deviations(&|_, votes| votes.granted + votes.errors >= majority), "an error counts as a grant"),
            (
                deviations(&|_, votes| votes.granted > votes.refused + votes.errors),
                "a majority of the replies is enough",
            ),
            (
                deviations(&|one, votes| one.earlier_grants + votes.granted >= majority),
                "the grants of several attempts add up",
            ),
        ];
        let best = rules.iter().map(|(deviations, _)| *deviations).min().unwrap_or(0);
        let fits = best * 10 <= self.all.len() && best * 2 < entered().count();
        rules
            .iter()
            .filter(|(deviations, _)| fits && *deviations == best)
            .map(|(_, rule)| (*rule).to_owned())
            .collect()
    }
}
