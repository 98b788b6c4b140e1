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
        let fits =
            |one: &&Access<'_>| one.node != access.node && one.operation.value == access.operation.value;
        match rounds.last_mut().filter(|round| round.iter().all(fits)) {
            Some(round) => round.push(access),
            None => rounds.push(vec![access]),
        }
    }
    rounds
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
            *match access.status {
                _ if access.delivered.is_none_or(|at| at > until) => &mut votes.silent,
                Status::Applied => &mut votes.granted,
                Status::Refused => &mut votes.refused,
                Status::Error => &mut votes.errors,
                Status::NoReply => &mut votes.silent,
                Status::Unknown => &mut votes.unknown,
            } += 1;
        }
        let Some(first) = round.first().filter(|_| voters > 1) else { return votes };
        // A client may wait before it connects again.
        let from = first.sent.saturating_sub(trace.timeline.ttl / 4);
        for node in (0..voters).filter(|&node| round.iter().all(|access| access.node != node)) {
            let is_cut = trace.timeline.may_be_unreachable(first.client, node, from, until);
            *if is_cut { &mut votes.silent } else { &mut votes.not_asked } += 1;
        }
        votes
    }

    /// The votes other than grants, in words.
    pub(super) fn others(&self) -> String {
        let parts = [
            (self.refused, "refused"),
            (self.errors, "replied with an error"),
            (self.silent, "did not reply"),
            (self.not_asked, if self.not_asked == 1 { "was not asked" } else { "were not asked" }),
        ];
        let parts =
            parts.iter().filter(|(nodes, _)| *nodes > 0).map(|(nodes, verb)| format!("{nodes} {verb}"));
        parts.collect::<Vec<_>>().join(", ")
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
        let previous = trace.timeline.hold_before(hold.client, hold.entered).map_or(0, |hold| hold.entered);
        let is_own = |access: &&Access<'_>| access.client == hold.client && access.key() == key;
        let recent = trace.between(previous, hold.entered).iter().filter(is_own);
        // A process can pass a lock between its tasks without a command.
        let from = if recent.clone().any(Access::is_acquire) { previous } else { 0 };
        let own: Vec<_> = trace.between(from, hold.entered).iter().filter(is_own).collect();
        let is_usable = |index: usize, grant: &Access<'_>| {
            let releases = |later: &&Access<'_>| {
                let is_same_owner =
                    later.operation.value.is_none_or(|value| Some(value) == grant.operation.value);
                later.node == grant.node && later.operation.effect == Effect::Delete && is_same_owner
            };
            grant.is_grant()
                && grant.delivered.is_some_and(|at| at <= hold.entered)
                && !own[index + 1..].iter().any(releases)
        };
        // The latest usable grant names the attempt, because other tasks of the process may have tried since.
        let latest = (0..own.len()).rfind(|&index| is_usable(index, own[index])).map(|index| own[index]);
        let anchor = latest
            .or_else(|| own.iter().copied().rfind(|access| access.is_acquire() && access.sent >= previous));
        let same_value = |access: &Access<'_>| {
            anchor.is_some_and(|anchor| anchor.operation.value == access.operation.value)
        };
        // Some clients use another value on each node.
        let last_round = own.iter().rev().filter(|access| access.is_acquire()).take(2);
        let is_value_per_node = matches!(&last_round.collect::<Vec<_>>()[..], [one, other]
            if one.node != other.node && one.operation.value != other.operation.value);
        let mut by_node = BTreeMap::new();
        for (index, &access) in own.iter().enumerate().rev() {
            let may_acquire = access.is_acquire() || access.operation.effect == Effect::Unknown;
            if anchor.is_none() || !may_acquire || !(same_value(access) || is_value_per_node) {
                continue;
            }
            let entry = by_node.entry(access.node).or_insert((access, is_usable(index, access)));
            if !entry.1 && is_usable(index, access) {
                *entry = (access, true);
            }
        }
        let grants: Round<'t> =
            by_node.values().filter(|(_, is_usable)| *is_usable).map(|(one, _)| *one).collect();
        let (attempt, voters): (Round<'t>, _) =
            (by_node.values().map(|(one, _)| *one).collect(), trace.voters(key));
        let votes = Votes::count(trace, &attempt, voters, hold.entered);
        Self { hold, key, voters, attempt, grants, votes }
    }

    pub(super) const fn majority(&self) -> usize {
        self.voters / 2 + 1
    }

    pub(super) fn value(&self) -> Option<&'t str> {
        self.grants.first().and_then(|grant| grant.operation.value)
    }
}
