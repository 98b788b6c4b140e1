//! Draws the random parameters of a fault.

use std::time::Duration;

use rand::rngs::StdRng;
use rand::seq::SliceRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use redlock_testkit::network::{Direction, Protocol};

use super::FaultKind;
use super::injection::{Figures, Injection};
use super::limits::Limits;
use super::schedule::{Plan, Scope};
use crate::history::Target;

/// One fault in this many may make a majority unavailable.
const QUORUM_LOSS_ODDS: u32 = 8;

/// The range of clock jumps in seconds. Their distribution is logarithmic.
const MIN_JUMP: f64 = 0.005;
const MAX_JUMP: f64 = 300.0;

/// The highest slew rate of chrony, in parts per million.
const MAX_SLEW_PPM: i32 = 80_000;

pub(super) struct Draw<'a> {
    plan: &'a Plan,
    rng: StdRng,
}

impl<'a> Draw<'a> {
    pub(super) fn new(plan: &'a Plan) -> Self {
        Self { plan, rng: StdRng::seed_from_u64(plan.seed) }
    }

    pub(super) fn shuffle<T>(&mut self, items: &mut [T]) {
        items.shuffle(&mut self.rng);
    }

    pub(super) fn may_break_quorum(&mut self) -> bool {
        self.rng.random_ratio(1, QUORUM_LOSS_ODDS) && self.plan.scope != Scope::Minority
    }

    /// A fault of this kind at any time. The kind must have a target.
    pub(super) fn injection(&mut self, kind: FaultKind, limits: &Limits<'_>) -> Injection {
        let room = limits.last().saturating_sub(limits.first());
        let lasts = self.lasts(kind, limits).map(|lasts| lasts.min(room * 4 / 5));
        let after =
            limits.first() + self.between(Duration::ZERO, room.saturating_sub(lasts.unwrap_or_default()));

        let target = self.target(kind);
        let figures = self.figures(kind);
        Injection { id: 0, after, lasts, kind, target, figures }
    }

    /// The parts of one fault. Most kinds have only one.
    pub(super) fn injections(&mut self, kind: FaultKind, limits: &Limits<'_>) -> Vec<Injection> {
        let first = self.injection(kind, limits);
        match kind {
            FaultKind::Outage => self.outage(&first, limits),
            FaultKind::Backup => self.backups(&first),
            _ => vec![first],
        }
    }

    /// Keeps some nodes down for the duration of `first`, and restarts another node halfway
    /// through.
    fn outage(&mut self, first: &Injection, limits: &Limits<'_>) -> Vec<Injection> {
        let mut nodes: Vec<_> = (0..self.plan.nodes).collect();
        nodes.shuffle(&mut self.rng);
        let down = nodes.split_off(nodes.len() - limits.most_down());

        let long = first.lasts.unwrap_or_default();
        let restart = Injection {
            after: first.after + long / 20,
            lasts: Some(self.between(long / 100, long / 10)),
            target: Target::Node(nodes[0]),
            figures: Figures::While(down.clone()),
            ..first.clone()
        };

        let down = down.into_iter().map(|node| Injection { target: Target::Node(node), ..first.clone() });
        down.chain([restart]).collect()
    }

    /// A partition in which one client reaches the first of the nodes, at most half, and the others
    /// reach the rest.
    pub(super) fn split(&mut self, order: &[usize], limits: &Limits<'_>) -> Vec<Injection> {
        let Plan { ttl, nodes, clients, .. } = *self.plan;
        // Both sides need time to acquire the lock after the old one has expired.
        let lasts = self.between(ttl * 7 / 4, ttl * 5 / 2);
        let after = self.between(limits.first(), limits.last().saturating_sub(lasts));
        let client = self.rng.random_range(0..clients);
        let reached = &order[..self.rng.random_range((nodes - limits.quorum()).max(1)..=nodes / 2)];

        // The client comes first, because its real target is chosen when it begins.
        let of_client = Injection {
            id: 0,
            after,
            lasts: Some(lasts),
            kind: FaultKind::Partition,
            target: Target::Client(client),
            figures: Figures::Reaches(reached.to_vec()),
        };
        let mut parts = vec![of_client.clone()];
        for &node in reached {
            parts.push(Injection {
                target: Target::Node(node),
                figures: Figures::ReachedBy(client),
                ..of_client
            });
        }

        parts
    }

    /// A backup covers all nodes, one after the other.
    fn backups(&self, first: &Injection) -> Vec<Injection> {
        let apart = self.plan.ttl / 20;
        let nodes = (0..self.plan.nodes).zip(0..);
        nodes
            .map(|(node, turn)| Injection {
                after: first.after + apart * turn,
                target: Target::Node(node),
                ..first.clone()
            })
            .collect()
    }

    /// The same fault on so many nodes, nearly at once, that no quorum is left. Other kinds are
    /// drawn as usual.
    pub(super) fn burst(&mut self, kind: FaultKind, limits: &Limits<'_>) -> Vec<Injection> {
        if matches!(kind, FaultKind::Outage | FaultKind::Backup) {
            return self.injections(kind, limits);
        }

        let first = self.injection(kind, limits);
        let Target::Node(_) = first.target else { return vec![first] };

        let enough = self.plan.nodes - limits.quorum() + 1;
        let count = self.rng.random_range(enough..=self.plan.nodes);
        let mut nodes: Vec<_> = (0..self.plan.nodes).collect();
        nodes.shuffle(&mut self.rng);

        let apart = self.plan.ttl / 10;
        let others = nodes.into_iter().take(count).map(|node| {
            let after = first.after.saturating_sub(self.between(Duration::ZERO, apart)).max(limits.first());
            Injection { after, target: Target::Node(node), ..first.clone() }
        });
        others.collect()
    }

    /// The same fault on a quorum of nodes at the same time.
    pub(super) fn majority(
        &mut self,
        kind: FaultKind,
        after: Duration,
        limits: &Limits<'_>,
    ) -> Vec<Injection> {
        let mut first = Injection { after, ..self.injection(kind, limits) };
        if kind == FaultKind::Amnesia {
            // Empty nodes do harm only if they are back before the lock expires.
            first.lasts = Some(self.plan.ttl / 50);
        }

        let mut nodes: Vec<_> = (0..self.plan.nodes).collect();
        nodes.shuffle(&mut self.rng);
        nodes.truncate(limits.quorum());
        nodes.into_iter().map(|node| Injection { target: Target::Node(node), ..first.clone() }).collect()
    }

    fn between(&mut self, from: Duration, to: Duration) -> Duration {
        self.rng.random_range(from..=to.max(from))
    }

    fn lasts(&mut self, kind: FaultKind, limits: &Limits<'_>) -> Option<Duration> {
        let Plan { ttl, max_ttl, .. } = *self.plan;
        let (from, to) = match kind {
            FaultKind::Kill | FaultKind::Amnesia => (max_ttl / 20, max_ttl),
            FaultKind::Outage => (limits.outage(), limits.outage() * 4 / 3),
            FaultKind::Pause | FaultKind::Full => (ttl / 10, ttl * 3 / 2),
            FaultKind::Replica => (ttl / 10, ttl * 3),
            // The clock is corrected, because a node with a wrong clock issues no tokens.
            FaultKind::Clock | FaultKind::Slew => (max_ttl / 2, max_ttl * 3 / 2),
            FaultKind::Partition => (ttl / 5, ttl * 2),
            FaultKind::Delay => (ttl / 2, ttl * 3),
            // A client probably sends a command in that time.
            FaultKind::ReplyLost => (ttl / 2, ttl),
            FaultKind::ClientPause if self.rng.random_ratio(2, 3) => (ttl * 11 / 10, ttl * 5 / 2),
            FaultKind::ClientPause => (ttl / 50, ttl * 4 / 5),
            // The time that the schedule reserves. The fault itself ends with the next hold.
            FaultKind::Stall | FaultKind::LateGrant | FaultKind::LateRelease => (ttl * 5 / 4, ttl * 5 / 4),
            FaultKind::Power
            | FaultKind::Flush
            | FaultKind::Promote
            | FaultKind::Switchover
            | FaultKind::Backup
            | FaultKind::Reset
            | FaultKind::ClientStop
            | FaultKind::ClientKill => return None,
        };

        Some(self.between(from, to))
    }

    fn target(&mut self, kind: FaultKind) -> Target {
        let node = self.rng.random_range(0..self.plan.nodes.max(1));
        let client = self.rng.random_range(0..self.plan.clients.max(1));

        match kind {
            FaultKind::ClientKill | FaultKind::ClientStop | FaultKind::ClientPause => Target::Client(client),
            _ if kind.waits_for_step() => Target::Client(client),
            FaultKind::ReplyLost => Target::Way { client, node },
            FaultKind::Partition | FaultKind::Delay | FaultKind::Reset => match self.rng.random_range(0..4) {
                0 => Target::Node(node),
                1 => Target::Client(client),
                _ => Target::Way { client, node },
            },
            _ => Target::Node(node),
        }
    }

    fn figures(&mut self, kind: FaultKind) -> Figures {
        match kind {
            FaultKind::Clock => {
                let by = MIN_JUMP * (MAX_JUMP / MIN_JUMP).powf(self.rng.random());
                let back = self.rng.random();

                // Whole milliseconds are easier to read.
                Figures::Jump {
                    back,
                    by: Duration::from_millis(Duration::from_secs_f64(by).as_millis() as u64),
                }
            }
            FaultKind::Slew => {
                let rate = if self.rng.random_bool(0.5) {
                    MAX_SLEW_PPM
                } else {
                    self.rng.random_range(MAX_SLEW_PPM / 8..MAX_SLEW_PPM)
                };
                Figures::Rate(if self.rng.random() { rate } else { -rate })
            }
            FaultKind::Partition => {
                let directions = [Direction::Requests, Direction::Replies, Direction::Both];
                Figures::Cut(directions[self.rng.random_range(0..3)])
            }
            FaultKind::Delay => {
                let most = self.between(self.plan.ttl / 100, self.plan.ttl / 4);
                let least = self.between(Duration::ZERO, most / 2);
                Figures::Late(least..most, self.rng.random())
            }
            FaultKind::ReplyLost => {
                let is_chosen = self.rng.random_ratio(3, 4) && self.plan.store.protocol == Protocol::Resp;
                Figures::ReplyTo(is_chosen.then(|| "EVALSHA".to_owned()))
            }
            _ => Figures::None,
        }
    }
}
