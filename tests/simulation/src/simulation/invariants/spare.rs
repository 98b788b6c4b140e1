//! Decides from the nodes' own state which permits may be taken out of turn.
//!
//! A slot is spare only above a free one. So the lowest slot that becomes free is left to the
//! queue, and "no idle waiter" requires that the queue takes it. Together, the two rules let no
//! waiter starve.

use std::collections::{BTreeMap, HashSet};
use std::time::Duration;

use redlock::testing::faulty::Op;
use redlock::{Instant, LockName, OwnerToken};

use crate::simulation::event::{Asked, Event};
use crate::simulation::health::MAX_ROUND_TRIP;
use crate::simulation::scene::{Hold, Scene};

/// The time in which a process may take a spare permit again, by a clock that is somewhat slow.
const SPARE_TIME: Duration = Duration::from_millis(101);

#[derive(Default)]
pub(super) struct SparePermits {
    /// By node: the latest time at which a free slot was taken.
    taken: BTreeMap<(usize, LockName), Instant>,
    /// By process: the latest request for a slot above a free one.
    seen_spare: BTreeMap<(usize, LockName), Instant>,
    /// The owners of the rounds for spare slots.
    owners: HashSet<OwnerToken>,
}

impl SparePermits {
    pub(super) fn record(&mut self, scene: &Scene, event: &Event<'_>) {
        match event {
            Event::Ran(ran) if ran.granted() && !ran.before.held && ran.name.permit().is_some() => {
                self.taken.insert((ran.node, ran.name.clone()), scene.now);
            }
            Event::Asked(asked) if asked.op == Op::Acquire && asked.name.permit().is_some() => {
                self.record_request(scene, asked);
            }
            _ => {}
        }
    }

    pub(super) fn is_spare(&self, hold: &Hold) -> bool {
        self.owners.contains(&hold.owner)
    }

    fn record_request(&mut self, scene: &Scene, asked: &Asked) {
        let key = (asked.process, asked.name.clone());
        if self.leaves_lower_slot(scene, asked) {
            self.seen_spare.insert(key.clone(), scene.now);
        }

        if self.seen_spare.get(&key).is_some_and(|&seen| scene.now < seen + SPARE_TIME) {
            self.owners.insert(asked.owner);
        }
    }

    /// Whether the inspection before this request can have shown a lower slot as free.
    fn leaves_lower_slot(&self, scene: &Scene, asked: &Asked) -> bool {
        let mut calls = scene.open_calls().map(|(_, call)| call);
        let Some(call) = calls.find(|call| call.process == asked.process && call.wants(&asked.name)) else {
            return false;
        };

        // An inspection can wait for a dead node, and a round for its room.
        let may_be_slow =
            scene.setting.dead_node.is_some() || scene.setting.clients[asked.client].max_rounds.is_some();
        let inspected = if may_be_slow {
            call.began
        } else {
            scene.now.saturating_sub(3 * MAX_ROUND_TRIP).max(call.began)
        };

        let targets = call.request().into_iter().flat_map(|request| &request.targets);
        let slots =
            targets.filter(|target| target.keys.contains(&asked.name)).flat_map(|target| &target.keys);
        slots
            .take_while(|&slot| *slot != asked.name)
            .any(|slot| self.nodes_free_since(scene, slot, inspected) >= scene.quorum_of(asked.process))
    }

    /// The number of nodes on which the slot was free at some time since then.
    fn nodes_free_since(&self, scene: &Scene, slot: &LockName, since: Instant) -> usize {
        let free = scene.nodes().filter(|&node| {
            !scene.has_writer(node, slot) || self.taken.get(&(node, slot.clone())) >= Some(&since)
        });
        free.count()
    }
}
