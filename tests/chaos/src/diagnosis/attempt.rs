//! Groups the commands of a client into rounds, and counts the grants with which it entered.

use std::collections::BTreeMap;

use super::operation::Effect;
use super::timeline::Hold;
use super::trace::{Access, Key, Status, Trace};

/// Commands of one client with the same purpose, at most one for each node.
pub(super) type Round<'t> = Vec<&'t Access<'t>>;

/// A round ends where a node is asked again, or where the value changes.
pub(super) fn rounds<'t>(accesses: impl Iterator<Item = &'t Access<'t>>) -> Vec<Round<'t>> {
    let mut rounds: Vec<Round<'t>> = Vec::new();

    for access in accesses {
        match rounds.last_mut() {
            Some(round) if continues_round(round, access) => round.push(access),
            _ => rounds.push(vec![access]),
        }
    }

    rounds
}

fn continues_round(round: &[&Access<'_>], next: &Access<'_>) -> bool {
    round.iter().all(|access| access.node != next.node && access.operation.value == next.operation.value)
}

/// The time at which the earliest of some commands was sent.
pub(super) fn first_sent(round: &[&Access<'_>]) -> Option<u64> {
    round.iter().map(|access| access.sent).min()
}

pub(super) fn applied<'t>(round: &[&'t Access<'t>]) -> Round<'t> {
    round.iter().copied().filter(|access| access.status == Status::Applied).collect()
}

/// The replies that a client had when it decided on an attempt.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Votes {
    pub(super) granted: usize,
    pub(super) refused: usize,
    pub(super) errors: usize,
    pub(super) silent: usize,
    pub(super) not_asked: usize,
    pub(super) unknown: usize,
}

impl Votes {
    pub(super) fn count(trace: &Trace<'_>, round: &[&Access<'_>], voters: usize, until: u64) -> Self {
        let mut votes = Self::default();
        for access in round {
            votes.add_reply(access, until);
        }

        // A lock on a single node lacks no other vote.
        if voters <= 1 {
            return votes;
        }

        // A client may wait before it connects again.
        let Some(first) = round.first() else { return votes };
        let from = first.sent.saturating_sub(trace.timeline.ttl / 4);

        for node in 0..voters {
            if round.iter().any(|access| access.node == node) {
                continue;
            }

            if trace.timeline.may_be_unreachable(first.client, node, from, until) {
                votes.silent += 1;
            } else {
                votes.not_asked += 1;
            }
        }

        votes
    }

    fn add_reply(&mut self, access: &Access<'_>, until: u64) {
        let status = if access.is_delivered_by(until) { access.status } else { Status::NoReply };

        match status {
            Status::Applied => self.granted += 1,
            Status::Refused => self.refused += 1,
            Status::Error => self.errors += 1,
            Status::NoReply => self.silent += 1,
            Status::Unknown => self.unknown += 1,
        }
    }

    /// The votes other than grants, in words.
    pub(super) fn others(&self) -> String {
        let counts = [
            (self.refused, "refused"),
            (self.errors, "replied with an error"),
            (self.silent, "did not reply"),
            (self.not_asked, if self.not_asked == 1 { "was not asked" } else { "were not asked" }),
        ];

        let mut parts = Vec::new();
        for (nodes, verb) in counts {
            if nodes > 0 {
                parts.push(format!("{nodes} {verb}"));
            }
        }

        parts.join(", ")
    }
}

/// The commands with which a client got a hold.
pub(super) struct Acquisition<'t> {
    pub(super) hold: Hold<'t>,
    pub(super) key: Key<'t>,
    pub(super) voters: usize,
    /// The attempt, with the last request to each node. It is empty if the client sent none.
    pub(super) attempt: Round<'t>,
    /// The grants that reached the client before it entered.
    pub(super) grants: Round<'t>,
    pub(super) votes: Votes,
}

impl<'t> Acquisition<'t> {
    pub(super) fn find(trace: &'t Trace<'t>, hold: Hold<'t>, key: Key<'t>) -> Self {
        let commands = CommandsBeforeEntry::new(trace, &hold, key);

        let mut attempt = Round::new();
        let mut grants = Round::new();
        for position in commands.attempt_by_node().into_values() {
            let request = commands.accesses[position];
            attempt.push(request);
            if commands.is_usable_grant(position) {
                grants.push(request);
            }
        }

        let voters = trace.voters(key);
        let votes = Votes::count(trace, &attempt, voters, hold.entered);
        Self { hold, key, voters, attempt, grants, votes }
    }

    pub(super) const fn majority(&self) -> usize {
        self.voters / 2 + 1
    }

    /// Whether the grants are too few, even if each reply with an unknown meaning was one.
    pub(super) fn lacks_majority(&self) -> bool {
        self.grants.len() + self.votes.unknown < self.majority()
    }

    pub(super) fn value(&self) -> Option<&'t str> {
        self.grants.first().and_then(|grant| grant.operation.value)
    }
}

/// The commands on the key of a lock that a client sent before it entered.
struct CommandsBeforeEntry<'t> {
    accesses: Vec<&'t Access<'t>>,
    previous_entry: u64,
    entered: u64,
}

impl<'t> CommandsBeforeEntry<'t> {
    fn new(trace: &'t Trace<'t>, hold: &Hold<'_>, key: Key<'_>) -> Self {
        let previous_entry = trace.timeline.previous_entry(hold);

        // A process can pass a lock between its tasks without a command.
        let has_asked = trace.on_key(hold.client, key, previous_entry, hold.entered).any(Access::is_acquire);
        let from = if has_asked { previous_entry } else { 0 };

        let accesses = trace.on_key(hold.client, key, from, hold.entered).collect();
        Self { accesses, previous_entry, entered: hold.entered }
    }

    /// The position of each node's part in the attempt: its latest usable grant, or else its latest
    /// request.
    fn attempt_by_node(&self) -> BTreeMap<usize, usize> {
        let Some(anchor) = self.anchor() else { return BTreeMap::new() };
        let has_value_per_node = self.has_value_per_node();

        let mut by_node = BTreeMap::new();
        for (position, access) in self.accesses.iter().enumerate().rev() {
            let may_acquire = access.is_acquire() || access.operation.effect == Effect::Unknown;
            let is_same_attempt = has_value_per_node || access.operation.value == anchor.operation.value;
            if !may_acquire || !is_same_attempt {
                continue;
            }

            let chosen = by_node.entry(access.node).or_insert(position);
            if self.is_usable_grant(position) && !self.is_usable_grant(*chosen) {
                *chosen = position;
            }
        }

        by_node
    }

    /// The request whose value identifies the attempt.
    fn anchor(&self) -> Option<&'t Access<'t>> {
        // The latest usable grant comes first, because other tasks of the process may have tried
        // since.
        if let Some(position) = (0..self.accesses.len()).rfind(|&position| self.is_usable_grant(position)) {
            return Some(self.accesses[position]);
        }

        self.accesses
            .iter()
            .copied()
            .rfind(|access| access.is_acquire() && access.sent >= self.previous_entry)
    }

    /// Some clients use another value on each node.
    fn has_value_per_node(&self) -> bool {
        let mut requests = self.accesses.iter().filter(|access| access.is_acquire());
        let Some(last) = requests.next_back() else { return false };
        let Some(previous) = requests.next_back() else { return false };

        last.node != previous.node && last.operation.value != previous.operation.value
    }

    /// Whether a command is a grant that the client had received, and not released, when it
    /// entered.
    fn is_usable_grant(&self, position: usize) -> bool {
        let access = self.accesses[position];
        if !access.is_grant() || !access.is_delivered_by(self.entered) {
            return false;
        }

        !self.accesses[position + 1..].iter().any(|later| releases(later, access))
    }
}

fn releases(access: &Access<'_>, grant: &Access<'_>) -> bool {
    access.node == grant.node && access.is_delete() && access.may_have_value_of(grant)
}
