//! Compares the clients' decisions on attempts without a majority. They show how the clients count.

use crate::diagnosis::attempt::{Acquisition, Votes, rounds};
use crate::diagnosis::trace::Trace;
use crate::text::count;

/// An attempt without a majority.
struct Decision {
    votes: Votes,
    /// The grants of the client's failed attempts since its last hold.
    earlier_grants: usize,
    has_entered: bool,
}

/// A wrong way to count the votes.
#[derive(Clone, Copy)]
enum CountingRule {
    FewGrants(usize),
    SilenceGrants,
    ErrorGrants,
    MajorityOfReplies,
    GrantsAddUp,
}

impl CountingRule {
    const fn would_enter(self, decision: &Decision, majority: usize) -> bool {
        let votes = &decision.votes;

        match self {
            Self::FewGrants(enough) => votes.granted >= enough,
            Self::SilenceGrants => votes.granted + votes.silent >= majority,
            Self::ErrorGrants => votes.granted + votes.errors >= majority,
            Self::MajorityOfReplies => votes.granted > votes.refused + votes.errors,
            Self::GrantsAddUp => decision.earlier_grants + votes.granted >= majority,
        }
    }

    fn describe(self) -> String {
        match self {
            Self::FewGrants(enough) => format!("{} enough", count(enough, "grant is", "grants are")),
            Self::SilenceGrants => "a missing reply counts as a grant".to_owned(),
            Self::ErrorGrants => "an error counts as a grant".to_owned(),
            Self::MajorityOfReplies => "a majority of the replies is enough".to_owned(),
            Self::GrantsAddUp => "the grants of several attempts add up".to_owned(),
        }
    }
}

pub(super) struct Decisions {
    all: Vec<Decision>,
    majority: usize,
}

impl Decisions {
    pub(super) fn new(trace: &Trace<'_>, acquisition: &Acquisition<'_>) -> Self {
        let mut decisions = Self { all: Vec::new(), majority: acquisition.majority() };
        for client in 0..trace.timeline.run.clients {
            decisions.add_client(trace, acquisition, client);
        }

        decisions
    }

    fn add_client(&mut self, trace: &Trace<'_>, acquisition: &Acquisition<'_>, client: usize) {
        let timeline = &trace.timeline;
        let accesses = trace.on_key(client, acquisition.key, 0, u64::MAX);
        let attempts = rounds(accesses.filter(|access| access.is_acquire()));

        let mut earlier_grants = 0;
        for (index, attempt) in attempts.iter().enumerate() {
            let sent = attempt[0].sent;
            let next_sent = attempts.get(index + 1).map(|next| next[0].sent);
            let last_hold = timeline.hold_before(client, next_sent.unwrap_or(u64::MAX));
            let hold = last_hold.filter(|hold| hold.ended >= sent);

            let decided_at = match (hold, next_sent) {
                (Some(hold), _) if hold.entered >= sent => hold.entered,
                // A reply after a quarter of the TTL is too late for most clients.
                (None, Some(next_sent)) => next_sent.min(sent.saturating_add(timeline.ttl / 4)),
                // A renewal, or an attempt that is not decided yet.
                _ => continue,
            };

            // A paused client may have given up for the lost time, and not for the votes.
            let is_paused = timeline.pause(client, sent, decided_at).is_some();
            let votes = Votes::count(trace, attempt, acquisition.voters, decided_at);
            let has_entered = hold.is_some();
            if votes.granted + votes.unknown < self.majority && !is_paused {
                self.all.push(Decision { votes, earlier_grants, has_entered });
            }

            earlier_grants = if has_entered { 0 } else { earlier_grants + votes.granted };
        }
    }

    /// The ways to count that fit the decisions best, in words.
    pub(super) fn best_rules(&self) -> Vec<String> {
        let entries: Vec<_> = self.all.iter().filter(|decision| decision.has_entered).collect();
        let Some(fewest_grants) = entries.iter().map(|entry| entry.votes.granted).min() else {
            return Vec::new();
        };

        let rules = [
            CountingRule::FewGrants(fewest_grants),
            CountingRule::SilenceGrants,
            CountingRule::ErrorGrants,
            CountingRule::MajorityOfReplies,
            CountingRule::GrantsAddUp,
        ];
        let fewest_deviations = rules.iter().map(|&rule| self.deviations(rule)).min().unwrap_or(0);

        // Timeouts blur a few decisions, so a tenth may deviate. The rule must still explain most
        // entries.
        if fewest_deviations * 10 > self.all.len() || fewest_deviations * 2 >= entries.len() {
            return Vec::new();
        }

        let best = rules.into_iter().filter(|&rule| self.deviations(rule) == fewest_deviations);
        best.map(CountingRule::describe).collect()
    }

    /// The number of decisions that contradict a rule.
    fn deviations(&self, rule: CountingRule) -> usize {
        self.all
            .iter()
            .filter(|decision| rule.would_enter(decision, self.majority) != decision.has_entered)
            .count()
    }
}
