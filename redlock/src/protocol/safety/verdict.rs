//! Decides whether the server behind each address is a member. This *verdict* is based on the
//! server's marker, and applies only to replies that carry the same marker.
//!
//! A probe reads a server's marker and roster. [`Verdicts::judge`] then applies the rules of the
//! modules `membership` and `fleet` to all nodes. The same steps run at startup, when a node comes
//! up late, and after a reconnect. A server cannot vote until it has been judged.

#[cfg(test)]
mod tests;

use std::time::Duration;

use super::fleet::{Candidate, Home, Leases, ProbedMarker};
use super::membership::{self, Entry, Judgement, RosterCopy, ServerHistory};
use super::restart::{ConfigMismatch, NodeSets, ObservedNode, RestartGuard, mismatch_except_fleet};
use super::validation::Membership;
use crate::id::{Incarnation, Instant, Members, MemoryStatus, NodeSetConfig, Roster, Ttl, micros};
use crate::protocol::DriftFactor;

/// The incarnation and configuration from the marker that a node had when it replied.
pub(crate) type MarkerId = (Incarnation, NodeSetConfig);

pub(crate) fn marker_id(status: MemoryStatus) -> Option<MarkerId> {
    status.marker().map(|marker| (marker.incarnation, marker.node_set))
}

/// The parts of a marker that a verdict applies to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Subject {
    incarnation: Incarnation,
    fleet: u64,
    /// The marker's node set number, or the client's if that is lower. A verdict thus survives when
    /// the node moves on to a later set. `Verdicts::of` checks for each reply whether that set is
    /// still open to the client.
    set: u64,
}

/// The result of the latest judgement for one address.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Verdict {
    /// The server cannot vote yet. It has no marker, has not been probed, or has yet to join our
    /// fleet.
    #[default]
    Unjudged,
    /// The node does not keep a marker, so there is nothing to judge.
    Unguarded,
    /// Replies count as long as the node has this marker.
    Member(Subject),
    /// Replies do not count as long as the node has this marker. `None` stands for a server without
    /// a marker.
    Excluded(Option<Subject>, ConfigMismatch),
}

/// The known state of one address.
#[derive(Debug, Clone, Default)]
struct Record {
    address: String,
    roster: RosterCopy,
    /// The marker that the latest conclusive probe confirmed.
    probed: Option<ProbedMarker>,
    history: ServerHistory,
    verdict: Verdict,
    /// The last server at this address that was judged to be a member. It is used to notice when a
    /// new server takes over.
    voter: Option<Subject>,
    /// When the [longer quarantine](Verdicts::covering) of the server with this incarnation ends.
    longer_quarantine: Option<(Incarnation, Instant)>,
}

/// The reply to a probe.
#[derive(Debug, Clone)]
pub(crate) struct Probe {
    /// The known status of the node before the request, and after the reply.
    pub(crate) status: (MemoryStatus, MemoryStatus),
    pub(crate) roster: RosterCopy,
    /// An upper bound on the node's fencing counters. `None` if the server's marker differs from
    /// the one that the client knows.
    pub(crate) counter_bound: Option<u64>,
    pub(crate) sent: Instant,
    /// The node's own time at `sent`, in microseconds.
    pub(crate) time: Option<u64>,
}

/// What the engine must do after the nodes have been judged.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Effects {
    /// Whether the engine must end all leases, including those that are being acquired.
    pub(crate) ends_leases: bool,
    /// Whether a member may now vote with a different incarnation, fleet or node set than before,
    /// for example after a restart or a replacement. It may lack the keys of the locks that are
    /// currently held.
    pub(crate) has_new_voter: bool,
    /// Whether any verdict changed, in which case markers may need updating.
    pub(crate) has_changed: bool,
}

/// The verdicts of one client on all its nodes.
#[derive(Debug)]
pub(crate) struct Verdicts {
    guard: RestartGuard,
    /// How long after the end of a node's quarantine this client still ignores its grants.
    extra_quarantine: Duration,
    /// Whether to detect servers that return to an address. This is off for read-only clients,
    /// which cannot quarantine such a server and would exclude it forever.
    keeps_history: bool,
    nodes: Vec<Record>,
    /// The fleet whose votes count. A fleet is the nodes that vote together.
    home: Home,
    /// The fleet whose roster was used for the latest judgement.
    judged_by: Option<u64>,
    /// Set if the client's list mixes two fleets, to the index of the node that revealed it.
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
        Self {
            guard,
            extra_quarantine: Duration::ZERO,
            keeps_history,
            nodes,
            home: Home::default(),
            judged_by: None,
            mixed: None,
        }
    }

    /// Prolongs each quarantine for this client, so that it covers the client's default TTL.
    ///
    /// That TTL can exceed a `maxExpiration` that was adopted from the nodes. A holder of version
    /// 0.3 with the same configuration relies on all of it, even if another program has since
    /// given the emptied nodes a shorter quarantine.
    pub(crate) fn covering(self, ttl: Ttl, drift: DriftFactor) -> Self {
        let needed = ttl.get().saturating_add(drift.allowance(ttl));
        Self { extra_quarantine: needed.saturating_sub(self.guard.quarantine), ..self }
    }

    /// Looks up the verdict for a reply with this marker, without contacting the node.
    pub(crate) fn of(&self, node: usize, marker_id: Option<MarkerId>, now: Instant) -> Membership {
        let protections = &self.guard.protections;
        let verdict = self.nodes[node].verdict;
        let subject = self.subject(marker_id);

        if let Verdict::Excluded(judged, mismatch) = verdict
            && judged == subject
        {
            return Membership::Excluded(mismatch);
        }

        // Check the marker's settings for every reply, because the client's node set may have been
        // closed since the verdict.
        if let Some((_, theirs)) = &marker_id
            && let Some(mismatch) =
                mismatch_except_fleet(theirs, &self.guard.wanted, NodeSets::of(protections))
        {
            return Membership::Excluded(mismatch);
        }

        if let Some(stray) = self.mixed {
            return Membership::MixedList(stray);
        }
        if matches!(verdict, Verdict::Unguarded) || (subject.is_none() && !protections.marker_check()) {
            return self.short_quarantine(node).map_or(Membership::Unguarded, Membership::ShortQuarantine);
        }

        // A verdict covers only the marker that was judged, and only while the client stays with
        // that fleet.
        let Verdict::Member(judged) = verdict else { return Membership::Unjudged };
        if Some(judged) != subject || Some(judged.fleet) != self.home.fleet {
            return Membership::Unjudged;
        }

        if let Some((_, end)) = self.nodes[node].longer_quarantine
            && now < end
        {
            return Membership::LongerQuarantine(end.saturating_since(now));
        }

        let wait = self.home.waits_until.saturating_since(now);
        Membership::Member { wait, token_floor: self.home.token_floor }
    }

    /// Why this client would end the quarantine of a node without a marker too early: the marker of
    /// another node has a longer `maxExpiration`. A client can only start beside such a marker
    /// while that node is unreachable.
    ///
    /// Once any marker has agreed with the client, even one that it wrote itself, a longer value is
    /// ignored. One client with wrong settings could otherwise stop all others.
    pub(crate) fn short_quarantine(&self, node: usize) -> Option<ConfigMismatch> {
        let is_confirmed = self.nodes.iter().any(|record| record.voter.is_some());
        if is_confirmed || self.nodes[node].verdict != Verdict::Unguarded {
            return None;
        }

        let mut mismatches = (0..self.nodes.len()).filter_map(|other| self.exclusion(other));
        mismatches
            .find(|mismatch| matches!(mismatch, ConfigMismatch::MaxTtl { theirs, ours } if theirs > ours))
    }

    /// Whether the node must be probed before this marker can be judged.
    pub(crate) fn needs_probe(&self, node: usize, status: MemoryStatus) -> bool {
        status.marker().is_some() && self.probed(node, status).is_none()
    }

    /// Records the reply to a probe. The node's marker counts as probed only if it did not change
    /// during the probe, because the roster in the reply could otherwise belong to a different
    /// marker.
    pub(crate) fn record_probe(&mut self, node: usize, probe: Probe) {
        let (before, after) = probe.status;

        // The connection is lost, so the reply cannot be attributed to a marker.
        if after == MemoryStatus::Unknown {
            return;
        }

        // Check that the marker did not change during the probe. A probe that began without a
        // connection passes, because there is no earlier marker to compare with.
        let is_steady = before == MemoryStatus::Unknown || self.has_same_subject(before, after);
        if is_steady
            && let Some(marker) = after.marker()
            && let Some(counter_bound) = probe.counter_bound
        {
            self.nodes[node].probed =
                Some(ProbedMarker { marker, counter_bound, at: probe.sent, time: probe.time });
        } else {
            // This probe did not confirm the node's marker. Keep the result of the previous probe
            // if it matches the marker that the node has now, and discard it otherwise.
            self.nodes[node].probed = self.probed(node, after);
        }

        self.record_roster(node, probe.roster);
    }

    pub(crate) fn record_roster(&mut self, node: usize, roster: RosterCopy) {
        self.nodes[node].roster = roster;
    }

    /// Judges all nodes. An unreachable one keeps its verdict.
    pub(crate) fn judge(&mut self, seen: &[ObservedNode], now: Instant) -> (Judgement, Effects) {
        let judgement = self.judgement(seen);
        self.judged_by = Some(judgement.agreed.ours.fleet);

        // Update the client's current fleet first, because the verdicts below depend on it.
        let candidate = self.candidate(seen, &judgement);
        let leases = self.home.follow(candidate, &self.guard, now);

        // End all leases if the list turns out to mix two fleets, because others may hold the same
        // locks in the other fleet.
        let has_become_mixed = self.mixed.is_none() && judgement.mixed.is_some();
        self.mixed = judgement.mixed;
        let ends_leases = leases == Leases::Lost || has_become_mixed;

        let mut effects = Effects { ends_leases, ..Effects::default() };
        for (node, observed) in seen.iter().enumerate() {
            if observed.status == MemoryStatus::Unknown {
                continue;
            }

            let verdict = self.verdict(node, observed.status, judgement.exclusions[node]);
            debug_assert!(
                !matches!(verdict, Verdict::Member(_)) || self.probed(node, observed.status).is_some(),
                "a server votes before its probe"
            );
            self.record_verdict(node, verdict, &mut effects);
            self.nodes[node].longer_quarantine = self.longer_quarantine(node, observed.status, now);
        }

        (judgement, effects)
    }

    /// The incarnation of a probed server and the end of its [longer quarantine](Self::covering),
    /// if it needs one.
    fn longer_quarantine(
        &self,
        node: usize,
        status: MemoryStatus,
        now: Instant,
    ) -> Option<(Incarnation, Instant)> {
        // Whoever runs `init` states that no lock is held.
        let marker = status.marker()?;
        if self.extra_quarantine.is_zero() || marker.skipped_quarantine {
            return None;
        }

        // Without the node's time, assume that its quarantine has only just begun.
        let probed = self.probed(node, status)?;
        let since_probe = micros(now.saturating_since(probed.at));
        let began = marker.until.saturating_sub(micros(self.guard.quarantine));
        let node_time = probed.time.map_or(began, |time| time.saturating_add(since_probe));

        let node_end = marker.until.saturating_add(micros(self.extra_quarantine));
        let mut end = now.saturating_add(Duration::from_micros(node_end.saturating_sub(node_time)));

        // The quarantine of an admitted node is over, so a clock that was set back must not prolong
        // the wait.
        if status.may_grant() {
            end = end.min(now.saturating_add(self.extra_quarantine));
        }
        if let Some((incarnation, earlier_end)) = self.nodes[node].longer_quarantine
            && incarnation == marker.incarnation
        {
            end = end.min(earlier_end);
        }

        Some((marker.incarnation, end))
    }

    /// Stores a node's verdict, and adds its consequences to `effects`.
    fn record_verdict(&mut self, node: usize, verdict: Verdict, effects: &mut Effects) {
        let record = &mut self.nodes[node];
        if record.verdict != verdict {
            record.verdict = verdict;
            effects.has_changed = true;
        }

        let Verdict::Member(subject) = verdict else { return };

        let replaces_voter = record.voter.is_some_and(|earlier| earlier != subject);
        if replaces_voter {
            effects.has_new_voter = true;
        }
        record.voter = Some(subject);

        if self.keeps_history {
            record.history.observe(subject.incarnation);
        }
    }

    /// The client's own list of addresses.
    fn members(&self) -> Members {
        Members::of(self.nodes.iter().map(|node| node.address.as_str()))
    }

    /// The verdict on a reachable node. To be a member, it must have been probed, belong to the
    /// client's current fleet, and not be excluded.
    fn verdict(&self, node: usize, status: MemoryStatus, exclusion: Option<ConfigMismatch>) -> Verdict {
        let subject = self.subject(marker_id(status));
        if let Some(mismatch) = exclusion {
            return Verdict::Excluded(subject, mismatch);
        }
        if status == MemoryStatus::Unguarded {
            return Verdict::Unguarded;
        }
        if self.needs_probe(node, status) {
            return Verdict::Unjudged;
        }

        let Some(subject) = subject else { return Verdict::Unjudged };
        let Some(home) = self.home.fleet else { return Verdict::Unjudged };
        if subject.fleet == home {
            return Verdict::Member(subject);
        }

        // Do not exclude a node that is in quarantine, because it can still join our fleet.
        if !status.may_grant() {
            return Verdict::Unjudged;
        }

        // If the node's roster is exactly our list, its fleet and ours were created from the same
        // list. Report a divided fleet, which clients resolve by quarantining the node.
        let has_our_list = self.roster(node).is_only(self.guard.wanted.epoch, &self.members());
        if has_our_list {
            return Verdict::Excluded(Some(subject), ConfigMismatch::DividedFleet);
        }

        Verdict::Excluded(Some(subject), ConfigMismatch::OtherFleet { theirs: subject.fleet, ours: home })
    }

    /// Collects what [`Home::follow`] needs to know about the fleet that this judgement chose.
    fn candidate(&self, seen: &[ObservedNode], judgement: &Judgement) -> Candidate {
        let fleet = judgement.agreed.ours.fleet;

        let mut markers = vec![None; judgement.seen.len()];
        let mut nodes = vec![None; judgement.seen.len()];
        for (node, member) in judgement.seen.iter().enumerate() {
            let Some(marker) = member.status.marker() else { continue };
            if marker.node_set.fleet != fleet {
                continue;
            }
            markers[node] = Some(marker);

            // Use the probe's data with the node's current marker, because the node may have been
            // admitted since the probe.
            nodes[node] = self.probed(node, member.status).map(|probed| ProbedMarker { marker, ..probed });
        }

        // Nodes that do not keep markers count towards every fleet's quorum. At least one marker is
        // still needed to identify the fleet.
        let unguarded = seen.iter().filter(|node| node.status == MemoryStatus::Unguarded).count();
        let needed = self.guard.quorum.size().saturating_sub(unguarded).max(1);

        let roster = membership::merged(fleet, &self.list(seen)).set(judgement.agreed.ours.epoch).cloned();
        Candidate { fleet, nodes, markers, needed, roster, list: self.members() }
    }

    /// Runs the rules of `membership` without changing any verdict.
    pub(crate) fn judgement(&self, seen: &[ObservedNode]) -> Judgement {
        membership::judge(
            self.guard.wanted,
            self.home.established(),
            &self.list(seen),
            &self.guard.protections,
        )
    }

    /// Combines the current state of each node with the record of its address, as input for
    /// `membership`.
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

    /// Forgets the previous fleet after this client has run `init`, whose caller guarantees that
    /// nobody holds a lock.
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

    /// Whether any node is excluded because the fleet is divided, which means that several fleets
    /// were created from the client's list.
    pub(crate) fn is_divided(&self) -> bool {
        (0..self.nodes.len()).any(|node| self.exclusion(node) == Some(ConfigMismatch::DividedFleet))
    }

    /// The node set that a client should be configured with to resolve this node's mismatch, as its
    /// number and its members.
    pub(crate) fn expected_set(&self, node: usize, mismatch: ConfigMismatch) -> Option<(u64, Members)> {
        let fleet_of_node = self.roster(node).roster().map(|roster| roster.fleet);

        match mismatch {
            ConfigMismatch::LaterNodeSet { theirs, .. } => {
                self.find_set(theirs, [fleet_of_node, self.judged_by])
            }
            // Prefer our fleet's roster. Fall back on the node's own, in case none of our nodes is
            // a member of that set.
            ConfigMismatch::EarlierNodeSet { ours, .. } | ConfigMismatch::NotInRoster { ours } => {
                self.find_set(ours, [self.judged_by, fleet_of_node])
            }
            _ => None,
        }
    }

    /// Looks up node set `number` in the roster of each of the `fleets` in turn, and returns the
    /// first match.
    fn find_set(&self, number: u64, fleets: [Option<u64>; 2]) -> Option<(u64, Members)> {
        for fleet in fleets.into_iter().flatten() {
            let copies = self.nodes.iter().filter_map(|node| node.roster.roster());
            if let Some(members) = Roster::merged(fleet, copies).set(number) {
                return Some((number, members.clone()));
            }
        }

        None
    }

    /// Whether locks of an earlier fleet may still be valid.
    pub(crate) fn is_waiting(&self, now: Instant) -> bool {
        now < self.home.waits_until
    }

    /// The minimum value for this node's fencing counters. It keeps new tokens above those of the
    /// client's previous fleet, and is zero for a non-member.
    pub(crate) fn token_floor(&self, node: usize) -> u64 {
        if matches!(self.nodes[node].verdict, Verdict::Member(_)) { self.home.token_floor } else { 0 }
    }

    /// The result of the node's latest probe, or `None` if the probed marker does not match the one
    /// in `status`.
    fn probed(&self, node: usize, status: MemoryStatus) -> Option<ProbedMarker> {
        let probed = self.nodes[node].probed?;
        if !self.has_same_subject(MemoryStatus::Marked(probed.marker), status) {
            return None;
        }

        Some(probed)
    }

    /// Whether the two statuses have the same incarnation, fleet and node set, so that one verdict
    /// applies to both.
    fn has_same_subject(&self, one: MemoryStatus, other: MemoryStatus) -> bool {
        self.subject(marker_id(one)) == self.subject(marker_id(other))
    }

    fn subject(&self, marker_id: Option<MarkerId>) -> Option<Subject> {
        let (incarnation, config) = marker_id?;
        Some(Subject { incarnation, fleet: config.fleet, set: config.epoch.min(self.guard.wanted.epoch) })
    }
}
