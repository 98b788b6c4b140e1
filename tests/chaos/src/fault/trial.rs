//! The faults that a complete run must contain, with their order and their lengths.

use std::time::Duration;

use redlock_testkit::network::Direction;

use super::draw::Draw;
use super::injection::{CUT_OFF, SPLIT};
use super::limits::{Limits, Place};
use super::schedule::can_hit_majority;
use super::sizing::{FULL_RUN_TTLS, SHORT_FAULT};
use super::{FaultKind, Figures, Injection, Plan, Scope};
use crate::history::Target;

/// The kinds that can make nodes unavailable, in the order of preference. A quarantine follows a
/// kill.
pub(super) const QUORUM_LOSS_KINDS: [FaultKind; 3] =
    [FaultKind::Partition, FaultKind::Kill, FaultKind::Pause];
/// The attempts to draw a fault within the limits.
const DRAWS: usize = 16;

/// One entry of the checklist.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Trial {
    Kind(FaultKind),
    /// No client reaches a majority.
    QuorumLoss,
    Split,
    /// A holder reaches no node for longer than its TTL.
    CutOff,
}

impl Trial {
    /// The trials that the plan allows. Short ones come first.
    pub(super) fn all(plan: &Plan) -> Vec<Self> {
        let kinds = plan.kinds.iter().copied().map(Self::Kind);
        let mut trials: Vec<_> = kinds.chain([Self::QuorumLoss, Self::Split, Self::CutOff]).collect();

        trials.retain(|trial| trial.draw(plan, 0, short_length(plan)).is_some());
        trials.sort_by_key(|trial| trial.rank());
        trials
    }

    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Kind(kind) => kind.name(),
            Self::QuorumLoss => "quorum-loss",
            Self::Split => SPLIT,
            Self::CutOff => CUT_OFF,
        }
    }

    fn rank(self) -> u8 {
        match self {
            // These two can delay the next fault by a quarantine, or by a lost release.
            Self::Kind(FaultKind::Kill) => 1,
            Self::QuorumLoss => 2,
            _ if self.is_short() => 0,
            // A later kill would end the work of a deposed leader before its time to stop is over.
            Self::Kind(FaultKind::ClientStop) => 3,
            Self::Kind(FaultKind::ClientKill) => 5,
            Self::Kind(kind) if kind.loses_data() => 4,
            // A new hold follows the kill, and no pause excuses its work yet.
            Self::CutOff => 6,
            Self::Kind(FaultKind::LateRelease) => 7,
            Self::Kind(kind) if Place::of(kind) == Place::Client => 8,
            Self::Split => 9,
            Self::Kind(_) => 10,
        }
    }

    /// Whether the fault need not outlast a lock.
    pub(super) const fn is_short(self) -> bool {
        use FaultKind::{Backup, Delay, Full, Kill, Partition, Pause, Replica, ReplyLost, Reset};

        matches!(
            self,
            Self::QuorumLoss
                | Self::Kind(Backup | Delay | Full | Kill | Partition | Pause | Replica | ReplyLost | Reset)
        )
    }

    /// Whether a bug shows only if the clients' timing suits, so that a second try is worth its
    /// time.
    pub(super) const fn is_race(self) -> bool {
        match self {
            Self::Kind(kind) => kind.waits_for_step() || kind.pauses_client() || kind.loses_data(),
            Self::QuorumLoss | Self::CutOff => false,
            Self::Split => true,
        }
    }

    /// The usual time until the clients are ready for the next fault.
    pub(super) fn expected_length(self, plan: &Plan) -> Duration {
        match self {
            Self::QuorumLoss => 2 * short_length(plan) + plan.ttl,
            _ if self.is_short() => 2 * short_length(plan),
            Self::Kind(FaultKind::Outage) => 2 * Limits::new(plan).outage(),
            Self::Kind(kind) if kind.moves_clock() => 3 * plan.max_ttl,
            Self::Kind(kind) if kind.may_lose_data() => plan.ttl + plan.max_ttl,
            Self::Kind(_) | Self::CutOff => plan.ttl * 5 / 4,
            Self::Split => 2 * plan.ttl,
        }
    }

    /// The parts of the fault, from time zero. Each `turn` has other targets. Returns `None` if the
    /// plan forbids it.
    pub(super) fn draw(self, plan: &Plan, turn: u64, short: Duration) -> Option<Vec<Injection>> {
        // The length of the run must not shorten the fault.
        let length = Limits::new(plan).clock_window() * FULL_RUN_TTLS;
        let plan = Plan { seed: plan.seed.wrapping_add(turn), length, ..plan.clone() };
        let limits = Limits::new(&plan);
        let mut draw = Draw::new(&plan);

        for _ in 0..DRAWS {
            let mut parts = self.draw_parts(&plan, &limits, &mut draw)?;
            for part in &mut parts {
                part.lasts = part.lasts.map(|drawn| self.length(&plan, short, drawn));
            }
            if !limits.admit(&parts, &[], true) {
                continue;
            }

            let start = parts.iter().map(|part| part.after).min()?;
            for part in &mut parts {
                part.after -= start;
            }
            return Some(parts);
        }

        None
    }

    fn length(self, plan: &Plan, short: Duration, drawn: Duration) -> Duration {
        let rounding = 3 * plan.store.granularity;
        match self {
            // A client may retry for a while before it gives up.
            Self::QuorumLoss => 2 * short,
            _ if self.is_short() => short,
            Self::Kind(FaultKind::ClientPause) | Self::CutOff => plan.ttl * 9 / 8 + rounding,
            Self::Split => plan.ttl * 7 / 4 + rounding,
            Self::Kind(_) => drawn,
        }
    }

    fn draw_parts(self, plan: &Plan, limits: &Limits<'_>, draw: &mut Draw<'_>) -> Option<Vec<Injection>> {
        let mut nodes: Vec<_> = (0..plan.nodes).collect();
        draw.shuffle(&mut nodes);

        match self {
            Self::Kind(kind) if !limits.allow(kind) => None,
            Self::Kind(kind) if plan.scope == Scope::Majority && can_hit_majority(kind) => {
                Some(draw.majority(kind, limits.first(), limits))
            }
            // A client that is cut off from all nodes could block its lock for a TTL.
            Self::Kind(FaultKind::Partition) if plan.nodes > limits.quorum() => {
                Some(on_nodes(&draw.injection(FaultKind::Partition, limits), &nodes[..1]))
            }
            Self::Kind(kind) => Some(draw.injections(kind, limits)),
            Self::QuorumLoss => {
                let kind = QUORUM_LOSS_KINDS.into_iter().find(|kind| plan.kinds.contains(kind))?;
                // After a restart of all nodes, this library can wait for far longer than a TTL.
                if kind == FaultKind::Kill {
                    nodes.truncate(limits.quorum());
                }
                Some(on_nodes(&draw.injection(kind, limits), &nodes))
            }
            Self::CutOff => {
                let can_cut =
                    plan.kinds.contains(&FaultKind::Partition) && plan.nodes > 0 && plan.clients > 1;
                if !can_cut {
                    return None;
                }

                let cut = draw.injection(FaultKind::Partition, limits);
                Some(vec![Injection { target: Target::Client(0), figures: Figures::CutOff, ..cut }])
            }
            Self::Split => {
                let can_split =
                    plan.kinds.contains(&FaultKind::Partition) && plan.nodes > 1 && plan.clients > 1;
                can_split.then(|| draw.split(&nodes, limits))
            }
        }
    }
}

/// The length of a fault that need not outlast a lock. Even a brief run has room for several.
pub(super) fn short_length(plan: &Plan) -> Duration {
    SHORT_FAULT.min(plan.ttl).min(plan.length / 10)
}

fn on_nodes(fault: &Injection, nodes: &[usize]) -> Vec<Injection> {
    let mut fault = fault.clone();
    if let Figures::Cut(direction) = &mut fault.figures {
        *direction = Direction::Both;
    }

    nodes.iter().map(|&node| Injection { target: Target::Node(node), ..fault.clone() }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fault::{Store, expected_length};

    fn plan(seed: u64, ttl_seconds: u64) -> Plan {
        let names = "kill,pause,partition,client-kill,client-pause,stall,late-grant,late-release,client-stop";
        let ttl = Duration::from_secs(ttl_seconds);

        Plan {
            seed,
            kinds: names.split(',').map(|name| name.parse().unwrap()).collect(),
            nodes: 5,
            store: Store::REDIS,
            clients: 3,
            length: Duration::from_secs(60),
            ttl,
            max_ttl: ttl,
            scope: Scope::Mixed,
            interval: ttl,
        }
    }

    #[test]
    fn every_seed_has_every_trial_with_short_ones_first() {
        for seed in 0..100 {
            let plan = plan(seed, 30);
            let trials = Trial::all(&plan);

            assert_eq!(trials.len(), plan.kinds.len() + 3);
            assert!(trials.is_sorted_by_key(|trial| !trial.is_short()));
        }
    }

    #[test]
    fn only_long_faults_grow_with_the_ttl() {
        let plan = plan(1, 30);
        for trial in Trial::all(&plan) {
            let Some(length) = trial.draw(&plan, 0, short_length(&plan)).unwrap()[0].lasts else { continue };

            assert_eq!(length <= 2 * SHORT_FAULT, trial.is_short(), "{trial:?}");
            assert_eq!(length > plan.ttl, !trial.is_short(), "{trial:?}");
        }
    }

    #[test]
    fn cut_off_needs_only_one_node_and_a_rival() {
        assert!(Trial::all(&Plan { nodes: 1, ..plan(1, 10) }).contains(&Trial::CutOff));
        assert!(!Trial::all(&Plan { clients: 1, ..plan(1, 10) }).contains(&Trial::CutOff));
    }

    #[test]
    fn minority_scope_keeps_its_quorum() {
        let plan = Plan { scope: Scope::Minority, ..plan(1, 10) };
        assert!(!Trial::all(&plan).contains(&Trial::QuorumLoss));
    }

    #[test]
    fn expected_length_stays_within_minutes() {
        for (ttl, limit) in [(2, 80), (10, 240), (30, 600)] {
            assert!(expected_length(&plan(1, ttl)).as_secs() <= limit, "{ttl} s");
        }
    }
}
