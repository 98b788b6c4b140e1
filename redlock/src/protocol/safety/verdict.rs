//! Judges the server behind each address, and lets a reply count only under the verdict on its own marker.
//!
//! A probe reads a server's marker and roster. [`Verdicts::judge`] then applies `membership` and `fleet` to all
//! nodes. The path is the same at the start, for a late node and after a reconnect. A server has no vote before that.

#[cfg(test)]
mod tests;

use super::admit::Membership;
use super::fleet::{Candidate, Home, Leases, ProbedMarker};
use super::membership::{self, Entry, Judgement, RosterCopy, ServerHistory};
use super::restart::{ConfigMismatch, NodeSets, ObservedNode, RestartGuard, mismatch_except_fleet};
use crate::id::{Incarnation, Instant, Members, MemoryStatus, NodeSetConfig, Roster};

/// The incarnation and the configuration in the marker under which a node has replied.
pub(crate) type MarkerId = (Incarnation, NodeSetConfig);

pub(crate) fn marker_id(status: MemoryStatus) -> Option<MarkerId> {
    status.marker().map(|marker| (marker.incarnation, marker.charter))
}

/// The parts of a marker that a verdict names.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Subject {
    incarnation: Incarnation,
    fleet: u64,
    /// A later set than the client's counts as its own. Each reply shows whether that is still open.
    set: u64,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Verdict {
    #[default]
    Unjudged,
    /// The node keeps no marker, so there is nothing to judge.
    Unguarded,
    Member(Subject),
    Excluded(Option<Subject>, ConfigMismatch),
}

/// The known state of one address.
#[derive(Debug, Clone, Default)]
struct Record {
    address: String,
    roster: RosterCopy,
    /// The marker that `roster` was read under.
    probed: Option<ProbedMarker>,
    history: ServerHistory,
    verdict: Verdict,
    /// The latest server that had a vote.
    voter: Option<Subject>,
}

/// The reply to a probe.
#[derive(Debug, Clone)]
pub(crate) struct Probe {
    /// The known status of the node before the request, and after the reply.
    pub(crate) status: (MemoryStatus, MemoryStatus),
    pub(crate) roster: RosterCopy,
    /// `None` if the server has another marker than the known one.
    pub(crate) counter_bound: Option<u64>,
    pub(crate) sent: Instant,
    /// The node's own time at `sent`, in microseconds.
    pub(crate) time: Option<u64>,
}

/// The actions that a judgement asks for.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Effects {
    /// All leases end, also those that are being acquired.
    pub(crate) ends_leases: bool,
    /// A new server has got a vote. It lacks the keys of held locks.
    pub(crate) has_new_voter: bool,
    /// A verdict has changed, so a marker may need a change.
    pub(crate) has_changed: bool,
}

/// The verdicts of one client on all its nodes.
#[derive(Debug)]
pub(crate) struct Verdicts {
    guard: RestartGuard,
    /// A client that only reads cannot quarantine a server that returns. It would exclude it for ever.
    keeps_history: bool,
    nodes: Vec<Record>,
    home: Home,
    /// The fleet whose roster has decided the latest judgement.
    judged_by: Option<u64>,
    /// The node that shows that the list is mixed.
    mixed: Option<usize>,
}

impl Verdicts {
    pub(crate) fn new<'a>(
        guard: RestartGuard,
        addresses: impl Iterator<Item = &'a str>,
        keeps_history: bool,
    ) -> Self {
        let nodes =
            addresses.map(|address| Record { address: address.to_owned(), ..Record::default() }).collect();
        Self { guard, keeps_history, nodes, home: Home::default(), judged_by: None, mixed: None }
    }

    /// The verdict on a reply under this marker. It needs no request.
    pub(crate) fn of(&self, node: usize, marker_id: Option<MarkerId>, now: Instant) -> Membership {
        let (subject, RestartGuard { wanted, on, .. }) = (self.subject(marker_id), &self.guard);
        let by_marker =
            marker_id.and_then(|(_, theirs)| mismatch_except_fleet(&theirs, wanted, NodeSets::of(on)));
        match (self.nodes[node].verdict, by_marker, self.mixed) {
            (Verdict::Excluded(judged, mismatch), ..) if judged == subject => Membership::Excluded(mismatch),
            (_, Some(mismatch), _) => Membership::Excluded(mismatch),
            (_, _, Some(stray)) => Membership::MixedList(stray),
            (Verdict::Unguarded, ..) => Membership::Unguarded,
            _ if subject.is_none() && !on.marker_check() => Membership::Unguarded,
            (Verdict::Member(judged), ..)
                if Some(judged) == subject && Some(judged.fleet) == self.home.fleet =>
            {
                let wait = self.home.waits_until.saturating_since(now);
                Membership::Member { wait, token_floor: self.home.token_floor }
            }
            _ => Membership::Unjudged,
        }
    }

    /// Whether the node must be probed before this marker can be judged.
    pub(crate) fn needs_probe(&self, node: usize, status: MemoryStatus) -> bool {
        status.marker().is_some() && self.probed(node, status).is_none()
    }

    /// Records a probe. Its roster belongs to the known marker only if that has not changed meanwhile.
    pub(crate) fn record_probe(&mut self, node: usize, probe: Probe) {
        let Probe { status: (before, after), roster, counter_bound, sent, time } = probe;
        if after == MemoryStatus::Unknown {
            return;
        }
        let is_steady = before == MemoryStatus::Unknown
            || self.subject(marker_id(before)) == self.subject(marker_id(after));
        let confirmed = after.marker().zip(counter_bound).filter(|_| is_steady);
        let probed =
            confirmed.map(|(marker, counter_bound)| ProbedMarker { marker, counter_bound, at: sent, time });
        self.nodes[node].probed = probed.or(self.probed(node, after));
        self.record_roster(node, roster);
    }

    pub(crate) fn record_roster(&mut self, node: usize, roster: RosterCopy) {
        self.nodes[node].roster = roster;
    }

    /// Judges all nodes. An unreachable one keeps its verdict.
    pub(crate) fn judge(&mut self, seen: &[ObservedNode], now: Instant) -> (Judgement, Effects) {
        let judgement = self.judgement(seen);
        self.judged_by = Some(judgement.agreed.ours.fleet);
        let leases = self.home.follow(self.candidate(seen, &judgement), &self.guard, now);
        let was_mixed = std::mem::replace(&mut self.mixed, judgement.mixed).is_some();
        let ends_leases = leases == Leases::Lost || (self.mixed.is_some() && !was_mixed);
        let mut effects = Effects { ends_leases, ..Effects::default() };
        for (node, seen) in seen.iter().enumerate().filter(|(_, seen)| seen.status != MemoryStatus::Unknown) {
            let verdict = self.verdict(node, seen.status, judgement.exclusions[node]);
            debug_assert!(
                !matches!(verdict, Verdict::Member(_)) || self.probed(node, seen.status).is_some(),
                "a server votes before its probe"
            );
            let record = &mut self.nodes[node];
            effects.has_changed |= std::mem::replace(&mut record.verdict, verdict) != verdict;
            if let Verdict::Member(subject) = verdict {
                effects.has_new_voter |=
                    record.voter.replace(subject).is_some_and(|earlier| earlier != subject);
                if self.keeps_history {
                    record.history.observe(subject.incarnation);
                }
            }
        }
        (judgement, effects)
    }

    fn members(&self) -> Members {
        Members::of(self.nodes.iter().map(|node| node.address.as_str()))
    }

    fn verdict(&self, node: usize, status: MemoryStatus, exclusion: Option<ConfigMismatch>) -> Verdict {
        let subject = self.subject(marker_id(status));
        match (exclusion, subject.zip(self.home.fleet)) {
            (Some(mismatch), _) => Verdict::Excluded(subject, mismatch),
            _ if status == MemoryStatus::Unguarded => Verdict::Unguarded,
            _ if self.needs_probe(node, status) => Verdict::Unjudged,
            (None, Some((subject, home))) if subject.fleet == home => Verdict::Member(subject),
            (None, Some((Subject { fleet: theirs, .. }, ours))) if status.may_grant() => {
                let is_divided = self.roster(node).is_only(self.guard.wanted.epoch, &self.members());
                let mismatch =
                    if is_divided { ConfigMismatch::Divided } else { ConfigMismatch::Fleet { theirs, ours } };
                Verdict::Excluded(subject, mismatch)
            }
            // The node has no marker, or is in quarantine and must join our fleet first.
            _ => Verdict::Unjudged,
        }
    }

    fn candidate(&self, seen: &[ObservedNode], judgement: &Judgement) -> Candidate {
        let NodeSetConfig { fleet, epoch, .. } = judgement.agreed.ours;
        let marker =
            |member: &ObservedNode| member.status.marker().filter(|marker| marker.charter.fleet == fleet);
        let probed = |(node, member): (usize, &ObservedNode)| {
            Some(ProbedMarker { marker: marker(member)?, ..self.probed(node, member.status)? })
        };
        let unguarded = seen.iter().filter(|seen| seen.status == MemoryStatus::Unguarded).count();
        let roster = membership::merged(fleet, &self.list(seen)).set(epoch).cloned();
        Candidate {
            fleet,
            nodes: judgement.seen.iter().enumerate().map(probed).collect(),
            markers: judgement.seen.iter().map(marker).collect(),
            needed: self.guard.quorum.size().saturating_sub(unguarded).max(1),
            list: self.members(),
            roster,
        }
    }

    /// The decisions of `membership`. Changes no verdict.
    pub(crate) fn judgement(&self, seen: &[ObservedNode]) -> Judgement {
        membership::judge(self.guard.wanted, self.home.established(), &self.list(seen), &self.guard.on)
    }

    pub(crate) fn list(&self, seen: &[ObservedNode]) -> Vec<Entry<'_>> {
        let entries = self.nodes.iter().zip(seen).enumerate().map(|(node, (record, &seen))| Entry {
            address: &record.address,
            seen,
            copy: &record.roster,
            history: &record.history,
            probed: record.probed.map(|probed| probed.marker),
            was_member: self.home.probed(node).is_some(),
        });
        entries.collect()
    }

    /// Forgets the home, because this client has run `init` itself.
    pub(crate) fn forget_home(&mut self) {
        self.home = Home::default();
    }

    pub(crate) fn roster(&self, node: usize) -> &RosterCopy {
        &self.nodes[node].roster
    }

    /// The reason why the latest server at this address was excluded.
    pub(crate) fn exclusion(&self, node: usize) -> Option<ConfigMismatch> {
        if let Verdict::Excluded(_, mismatch) = self.nodes[node].verdict { Some(mismatch) } else { None }
    }

    /// Whether a node is in another fleet of the same list.
    pub(crate) fn is_divided(&self) -> bool {
        (0..self.nodes.len()).any(|node| self.exclusion(node) == Some(ConfigMismatch::Divided))
    }

    /// The number and the members of the set that a client needs in order to resolve this node's mismatch.
    pub(crate) fn expected_set(&self, node: usize, mismatch: ConfigMismatch) -> Option<(u64, Members)> {
        let own = self.roster(node).roster().map(|own| own.fleet);
        let (fleets, number) = match mismatch {
            ConfigMismatch::Replaced { theirs, .. } => ([own, self.judged_by], theirs),
            // A list without any member has no fleet. Only the node's own roster knows the set then.
            ConfigMismatch::Behind { ours, .. } | ConfigMismatch::Stranger { ours } => {
                ([self.judged_by, own], ours)
            }
            _ => return None,
        };
        let copies = || self.nodes.iter().filter_map(|node| node.roster.roster());
        let members = |fleet: u64| Roster::merged(fleet, copies()).set(number).cloned();
        Some((number, fleets.into_iter().flatten().find_map(members)?))
    }

    /// Whether locks of an earlier fleet may still be valid.
    pub(crate) fn is_waiting(&self, now: Instant) -> bool {
        now < self.home.waits_until
    }

    /// The floor that a member needs because of the tokens of an earlier fleet.
    pub(crate) fn token_floor(&self, node: usize) -> u64 {
        if matches!(self.nodes[node].verdict, Verdict::Member(_)) { self.home.token_floor } else { 0 }
    }

    /// The node's latest probe, if it has shown this marker.
    fn probed(&self, node: usize, status: MemoryStatus) -> Option<ProbedMarker> {
        let subject = |status| self.subject(marker_id(status));
        self.nodes[node].probed.filter(|seen| subject(MemoryStatus::Marked(seen.marker)) == subject(status))
    }

    fn subject(&self, marker_id: Option<MarkerId>) -> Option<Subject> {
        let (incarnation, NodeSetConfig { fleet, epoch, .. }) = marker_id?;
        Some(Subject { incarnation, fleet, set: epoch.min(self.guard.wanted.epoch) })
    }
}
