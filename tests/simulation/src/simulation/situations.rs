//! Situations that a set of runs must have come to: what needs them was not tested otherwise.

use std::collections::BTreeMap;

use redlock::node::{Mark, RefusalReason, Reply};
use redlock::testing::faulty::Op;
use redlock::{LockState, LostReason, Observation};

use super::event::{Event, Ran};
use super::scene::Scene;

const ALL: [&str; 20] = [
    "split vote",
    "raise round",
    "stale refusal",
    "quarantine",
    "restore",
    "clock of a node moved",
    "admission with a floor from others",
    "admission while others are away",
    "floor raised",
    "lost by its own clock",
    "lost by expiry",
    "an extension fails",
    "handed over",
    "span used up",
    "led after another had resigned",
    "led after another had expired",
    "a leader seen",
    "shut out with an old node set",
    "a permit of another slot",
    "lost since it was revoked",
];

/// How often each situation came up, in one run or in many.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub struct Record(BTreeMap<&'static str, u64>);

impl Record {
    /// Notes the situation that an event is, before the scene has changed by it.
    pub(super) fn see(&mut self, scene: &Scene, event: &Event<'_>) {
        if let Some(situation) = situation(scene, event) {
            *self.0.entry(situation).or_default() += 1;
        }
    }

    /// Takes in what another run has come to.
    pub(super) fn add(&mut self, other: &Self) {
        other.0.iter().for_each(|(situation, count)| *self.0.entry(situation).or_default() += count);
    }

    /// Every situation there is, with how often it came up.
    pub fn counts(&self) -> impl Iterator<Item = (&'static str, u64)> {
        ALL.into_iter().map(|situation| (situation, self.0.get(situation).copied().unwrap_or(0)))
    }
}

fn situation(scene: &Scene, event: &Event<'_>) -> Option<&'static str> {
    Some(match event {
        Event::Ran(ran) => return of_request(scene, ran),
        Event::Heard(asked, Err(_)) if asked.op == Op::Extend => "an extension fails",
        Event::Marked { mark, was_admitted, is_admitted, .. } => match mark {
            // Nobody else marks a node that is in good order.
            Mark::Quarantine { .. } if *was_admitted => "clock of a node moved",
            Mark::Admit { .. } if *is_admitted && !was_admitted => "admission with a floor from others",
            Mark::AdmitProvisionally { .. } if *is_admitted && !was_admitted => {
                "admission while others are away"
            }
            Mark::Raise { .. } if *is_admitted => "floor raised",
            _ => return None,
        },
        Event::Acquired { hold } => match &scene.holds[*hold] {
            new if new.handed > 0 && new.handed == scene.bounds[new.client] => "span used up",
            new if new.handed > 0 => "handed over",
            new if new.name.permit().is_some_and(|(_, slot)| slot > 0) => "a permit of another slot",
            _ => return None,
        },
        Event::LetGo { hold } => match scene.holds[*hold].held.state() {
            LockState::Lost(LostReason::ClockMoved) => "lost by its own clock",
            LockState::Lost(LostReason::Expired) => "lost by expiry",
            LockState::Lost(LostReason::Revoked) => "lost since it was revoked",
            _ => return None,
        },
        Event::Led { office } => match scene.offices[..*office].last()? {
            last if last.has_expired() => "led after another had expired",
            _ => "led after another had resigned",
        },
        Event::Observed { observation: Observation::Leader(_), .. } => "a leader seen",
        Event::ShutOut => "shut out with an old node set",
        _ => return None,
    })
}

fn of_request(scene: &Scene, ran: &Ran) -> Option<&'static str> {
    match (&ran.reply, ran.op) {
        (Reply::Refused(refusal), _) => match refusal.reason {
            RefusalReason::Quarantined => Some("quarantine"),
            RefusalReason::Stale => Some("stale refusal"),
            _ => None,
        },
        (_, Op::Raise) => Some("raise round"),
        (_, Op::Extend) if !ran.before.held => Some("restore"),
        (_, Op::Acquire) => is_split(scene, ran).then_some("split vote"),
        _ => None,
    }
}

/// Whether a quorum of nodes has the name for somebody, and nobody has a quorum.
fn is_split(scene: &Scene, ran: &Ran) -> bool {
    let others = (0..scene.promises.len()).filter(|&node| node != ran.node);
    let others = others.filter_map(|node| Some(scene.promised(node, &ran.name)?.owner));
    let owners: Vec<_> = others.chain([ran.owner]).collect();
    let of = |one| owners.iter().filter(|other| *other == one).count();
    owners.len() >= scene.quorum && owners.iter().all(|one| of(one) < scene.quorum)
}
