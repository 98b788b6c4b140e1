//! The combinations of faults that a schedule must avoid.

use std::time::Duration;

use redlock_testkit::network::Protocol;

use super::FaultKind;
use super::injection::{Figures, Injection};
use super::schedule::{Plan, Scope};
use super::span::{Span, most_at_once, sweep};
use crate::fleet::Servers;
use crate::history::Target;

/// The least time between two faults of one target.
const MIN_GAP: Duration = Duration::from_millis(200);

/// The time that an ensemble needs to elect a leader.
const ELECTION_TIME: Duration = Duration::from_secs(2);

pub(super) struct Limits<'a> {
    plan: &'a Plan,
    moves_clocks: bool,
}

impl<'a> Limits<'a> {
    pub(super) fn new(plan: &'a Plan) -> Self {
        let mut limits = Self { plan, moves_clocks: false };
        limits.moves_clocks = plan.kinds.iter().any(|&kind| kind.moves_clock() && limits.allow(kind));
        limits
    }

    pub(super) const fn quorum(&self) -> usize {
        self.plan.nodes / 2 + 1
    }

    /// The earliest start of a fault.
    pub(super) fn first(&self) -> Duration {
        (self.plan.length / 10).min(Duration::from_secs(1))
    }

    /// The latest end of a fault.
    pub(super) fn last(&self) -> Duration {
        self.plan.length - (self.plan.length / 10).min(Duration::from_secs(1))
    }

    /// Whether this kind has a possible target.
    pub(super) fn allow(&self, kind: FaultKind) -> bool {
        let has_nodes = self.plan.nodes > 0;
        match kind {
            _ if kind.moves_clock() => self.quorum() > 1,
            _ if kind.waits_for_step() => {
                has_nodes && self.plan.clients > 0 && self.plan.store.protocol == Protocol::Resp
            }
            FaultKind::Outage => self.most_down() > 0,
            FaultKind::ClientKill | FaultKind::ClientPause | FaultKind::ClientStop => self.plan.clients > 0,
            FaultKind::Partition | FaultKind::Delay | FaultKind::Reset | FaultKind::ReplyLost => {
                has_nodes && self.plan.clients > 0
            }
            _ => has_nodes,
        }
    }

    /// Kinds that need the most room come first.
    pub(super) fn needs_room(&self, kind: FaultKind) -> u8 {
        match kind {
            FaultKind::Slew => 0,
            FaultKind::Clock => 1,
            FaultKind::Outage => 2,
            _ if kind.may_lose_data() => 3,
            FaultKind::Pause => 4,
            _ => 5,
        }
    }

    /// The most nodes that may be down while another one restarts. With wrong clocks, the rest must
    /// know all tokens.
    pub(super) fn most_down(&self) -> usize {
        let most = self.plan.nodes - self.quorum().min(self.plan.nodes);
        if self.moves_clocks { most.min(self.quorum().saturating_sub(2)) } else { most }
    }

    /// The shortest outage: the restarted node must be admitted and grant locks before the others
    /// return.
    pub(super) fn outage(&self) -> Duration {
        3 * (self.plan.max_ttl + self.margin())
    }

    /// Whether clients must assume that the node lost its data. The members of an ensemble
    /// replicate theirs.
    fn forgets(&self, kind: FaultKind) -> bool {
        self.plan.store.servers == Servers::Nodes && kind.may_lose_data()
    }

    /// A margin for periodic clock checks, rounded TTLs and a slow machine.
    pub(super) fn margin(&self) -> Duration {
        self.plan.max_ttl / 5 + Duration::from_millis(500) + 3 * self.plan.store.granularity
    }

    /// The span in which the clocks of fewer than a quorum may be moved.
    pub(super) fn clock_window(&self) -> Duration {
        self.plan.max_ttl + self.margin()
    }

    /// The longest time without a quorum.
    pub(super) fn longest_quorum_loss(&self) -> Duration {
        4 * (self.plan.max_ttl + self.margin())
    }

    /// The least time with a quorum between two spans without one.
    pub(super) fn recovery_between(&self, one: Span, other: Span) -> Duration {
        (2 * self.plan.max_ttl).max(one.length().max(other.length()) * 3 / 2)
    }

    /// The node that does not vote because of a fault, and when.
    pub(super) fn away(&self, injection: &Injection) -> Option<(usize, Span)> {
        let Target::Node(node) = injection.target else { return None };
        let after = match injection.kind {
            kind if kind.is_harmless() => return None,
            // A restarted node is admitted later if too few other nodes are up.
            FaultKind::Outage if self.forgets(injection.kind) && !self.moves_clocks => {
                2 * (self.plan.max_ttl + self.margin())
            }
            kind if self.forgets(kind) => self.plan.max_ttl + self.margin(),
            kind if kind.moves_clock() => 2 * self.plan.max_ttl + self.margin(),
            FaultKind::Reset => return None,
            kind if Place::of(kind) == Place::Node && self.plan.store.servers == Servers::Members => {
                ELECTION_TIME
            }
            _ => Duration::ZERO,
        };

        Some((node, Span::new(injection.after, injection.ends() + after)))
    }

    /// Whether the new faults fit. Only with `may_break_quorum` may they make a majority
    /// unavailable.
    pub(super) fn admit(&self, new: &[Injection], placed: &[Injection], may_break_quorum: bool) -> bool {
        for (index, injection) in new.iter().enumerate() {
            let is_in_time = self.first() <= injection.after && injection.ends() <= self.last();
            let mut others = placed.iter().chain(&new[..index]);
            if !is_in_time || others.any(|other| self.collide(injection, other)) {
                return false;
            }
        }

        self.clocks_are_in_bounds(new, placed)
            && self.clients_are_left(new, placed)
            && self.nodes_are_left(new, placed, may_break_quorum)
    }

    /// Whether two faults conflict.
    pub(super) fn collide(&self, one: &Injection, other: &Injection) -> bool {
        if self.removes_holder(one, other) || self.removes_holder(other, one) {
            return true;
        }
        if !with_gap(one).meets(with_gap(other)) {
            return false;
        }

        // A fault at a step extends a hold, which is safe only if no other fault has slowed the
        // acquire.
        if one.kind.waits_for_step() || other.kind.waits_for_step() {
            return true;
        }

        match (Place::of(one.kind), Place::of(other.kind)) {
            (Place::Network, Place::Network) => {
                let Plan { clients, nodes, .. } = *self.plan;
                let taken = other.links(clients, nodes);
                one.links(clients, nodes).iter().any(|link| taken.contains(link))
            }
            (Place::Network, Place::Node) => leads_nowhere(one, other),
            (Place::Node, Place::Network) => leads_nowhere(other, one),
            (place, another) => place == another && one.target == other.target,
        }
    }

    /// Whether a fault kills or pauses the holder that a split aims at.
    fn removes_holder(&self, fault: &Injection, split: &Injection) -> bool {
        matches!(fault.kind, FaultKind::ClientKill | FaultKind::ClientPause)
            && matches!(split.figures, Figures::Reaches(_))
            && fault.after.abs_diff(split.after) <= self.plan.ttl
    }

    /// Whether fewer than a quorum of clocks move in any window. A fault counts until one window
    /// after its end.
    fn clocks_are_in_bounds(&self, new: &[Injection], placed: &[Injection]) -> bool {
        if !new.iter().any(|injection| injection.kind.moves_clock()) {
            return true;
        }

        let mut moved = Vec::new();
        for injection in placed.iter().chain(new) {
            if injection.kind.moves_clock()
                && let Target::Node(node) = injection.target
            {
                moved.push((node, Span::new(injection.after, injection.ends() + self.clock_window())));
            }
        }

        most_at_once(&moved) < self.quorum()
    }

    fn clients_are_left(&self, new: &[Injection], placed: &[Injection]) -> bool {
        if self.plan.clients < 2 || new.iter().all(|injection| hindered_client(injection).is_none()) {
            return true;
        }

        let hindered: Vec<_> = placed.iter().chain(new).filter_map(hindered_client).collect();
        most_at_once(&hindered) < self.plan.clients
    }

    fn nodes_are_left(&self, new: &[Injection], placed: &[Injection], may_break_quorum: bool) -> bool {
        let spans: Vec<_> =
            new.iter().filter_map(|injection| self.away(injection)).map(|(_, span)| span).collect();
        let Some(from) = spans.iter().map(|span| span.from).min() else { return true };
        let to = spans.iter().map(|span| span.to).fold(from, Duration::max);

        // More distant faults cannot interact with the new ones.
        let horizon = 3 * self.longest_quorum_loss();
        let near = Span::new(from.saturating_sub(horizon), to + horizon);
        let away: Vec<_> = placed
            .iter()
            .chain(new)
            .filter_map(|injection| {
                self.away(injection).map(|(node, span)| (node, span, self.forgets(injection.kind)))
            })
            .filter(|(_, span, _)| span.meets(near))
            .collect();

        let losses = self.quorum_losses(&away);
        let is_outage = new.iter().any(|injection| injection.kind == FaultKind::Outage);
        let may_lose_quorum = self.plan.scope != Scope::Minority
            && (may_break_quorum || is_outage || self.plan.nodes == self.quorum());
        let loses_quorum = spans.iter().any(|span| losses.iter().any(|loss| loss.meets(*span)));
        if loses_quorum && !may_lose_quorum {
            return false;
        }

        let are_short = losses.iter().all(|span| span.length() <= self.longest_quorum_loss());
        let are_apart = losses
            .windows(2)
            .all(|pair| pair[1].from - pair[0].to >= self.recovery_between(pair[0], pair[1]));
        are_short && are_apart && (!self.moves_clocks || self.tokens_are_known(&away))
    }

    /// The spans without a quorum.
    fn quorum_losses(&self, away: &[(usize, Span, bool)]) -> Vec<Span> {
        let mut losses: Vec<Span> = Vec::new();
        for (moment, count, _) in sweep(away) {
            let lacks_quorum = count > self.plan.nodes - self.quorum();
            match losses.last_mut() {
                Some(last) if last.to == Duration::MAX && !lacks_quorum => last.to = moment,
                Some(last) if last.to == Duration::MAX => {}
                _ if lacks_quorum => losses.push(Span::new(moment, Duration::MAX)),
                _ => {}
            }
        }
        losses
    }

    /// Whether a node that lost its data can read the counters of N - quorum + 1 others.
    fn tokens_are_known(&self, away: &[(usize, Span, bool)]) -> bool {
        sweep(away).iter().all(|&(_, count, forgotten)| forgotten == 0 || count < self.quorum())
    }
}

/// The type of target of a kind of fault.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Place {
    Node,
    Network,
    Client,
}

impl Place {
    pub(super) const fn of(kind: FaultKind) -> Self {
        match kind {
            FaultKind::Partition | FaultKind::ReplyLost | FaultKind::Delay | FaultKind::Reset => {
                Self::Network
            }
            FaultKind::ClientKill | FaultKind::ClientPause | FaultKind::ClientStop => Self::Client,
            _ if kind.waits_for_step() => Self::Client,
            _ => Self::Node,
        }
    }
}

/// Whether a network fault has no effect, because its node is down or paused.
fn leads_nowhere(network: &Injection, node: &Injection) -> bool {
    let is_down =
        matches!(node.kind, FaultKind::Kill | FaultKind::Amnesia | FaultKind::Pause | FaultKind::Outage);
    let is_there = match network.target {
        Target::Node(at) | Target::Way { node: at, .. } => Target::Node(at) == node.target,
        Target::Client(_) => false,
    };
    is_down && is_there && network.kind != FaultKind::Partition
}

fn with_gap(injection: &Injection) -> Span {
    Span::new(injection.after, injection.ends() + MIN_GAP)
}

/// The client that a fault pauses, cuts off or slows down, and when.
fn hindered_client(injection: &Injection) -> Option<(usize, Span)> {
    let Target::Client(client) = injection.target else { return None };
    let hinders = matches!(injection.kind, FaultKind::ClientPause | FaultKind::Partition | FaultKind::Delay);

    hinders.then(|| (client, Span::new(injection.after, injection.ends())))
}
