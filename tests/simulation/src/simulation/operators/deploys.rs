//! `redlock init` and `redlock wait`, run at any moment. Restarts often come just before.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::future::select;
use redlock::node::{MemoryStatus, Node};

use super::Procedure;
use crate::simulation::event::Event;
use crate::simulation::network::Cut;
use crate::simulation::sets::List;
use crate::simulation::spy::Group;
use crate::simulation::world::World;

/// The pause between two checks of a command.
const PAUSE: Duration = Duration::from_millis(100);

impl World {
    pub(super) async fn deploy(&self) {
        while self.setting.has_procedure(Procedure::InitCommand) {
            self.sim.sleep(self.millis(1_500)).await;
            let (first, count) = (self.any_node(), self.setting.nodes);
            let restarts = self.dice().one_of(&[0, 1, count / 2 + 1, count]);
            (first..first + restarts).for_each(|node| self.forget(node % count));
            self.sim.sleep(self.millis(self.dice().one_of(&[1, 1, 500]))).await;
            select(pin!(self.init()), self.sim.sleep(2 * self.setting.longest_ttl)).await;
        }
        while self.setting.has_procedure(Procedure::WaitCommand) {
            self.sim.sleep(self.millis(800)).await;
            let (node, is_alone) = (self.any_node(), self.below(4) > 0);
            if !self.may_lose(node) || self.ledger.now().scene.has_stray() {
                continue;
            }
            if self.below(4) > 0 {
                self.forget(node);
                // Clients need some time to reconnect.
                self.cut_all(node, Cut::Refused);
            }
            let list = if is_alone { List { number: 0, addresses: vec![node] } } else { self.latest_list() };
            let reconnect_and_interrupt = async {
                self.sim.sleep(self.millis(100)).await;
                self.mend_node(node);
                self.sim.sleep(self.millis(4_000)).await;
            };
            select(pin!(self.wait(&list)), pin!(reconnect_and_interrupt)).await;
            self.mend_node(node);
        }
    }

    /// Follows `redlock-cli/src/commands/init.rs`: no node is changed while one of them shows a
    /// lock.
    async fn init(&self) {
        let builder = || self.operator_builder(&self.latest_list(), Group::Main, &self.ways(false));
        let stored =
            || Vec::from_iter(self.ledger.now().scene.stored().map(|(node, _, owner)| (node, owner)));
        let (reader, limit) = (builder(), self.sim.now() + self.setting.longest_ttl);
        let nodes = Box::pin(reader.look()).await.expect("valid settings");
        loop {
            let before = stored();
            let held = reader.held_locks(&nodes).await.expect("an environment");
            if held.iter().all(|names| names.as_ref().is_ok_and(Vec::is_empty)) {
                let visible = stored().into_iter().filter(|key| before.contains(key));
                let visible: Vec<_> = visible.map(|(_, owner)| owner).collect();
                self.ledger.tell(&Event::Initialising { visible: &visible });
                return drop(Box::pin(builder().init()).await);
            }
            if are_admitted(&nodes) || self.sim.now() > limit {
                return;
            }
            self.ledger.count("init waits for a lock");
            self.sim.sleep(PAUSE).await;
        }
    }

    /// Follows `redlock-cli/src/commands/wait.rs`: a client runs until all its nodes are admitted.
    async fn wait(&self, list: &List) {
        self.ledger.tell(&Event::Fault(format_args!("an operator waits for {list}")));
        let builder = self.operator_builder(list, Group::Main, &self.ways(false)).start_without_quorum();
        let Ok(locks) = Box::pin(builder.build()).await else { return };
        while !are_admitted(locks.nodes()) {
            self.sim.sleep(PAUSE).await;
            Box::pin(locks.preflight()).await;
        }
        locks.shutdown(Duration::ZERO).await;
    }
}

fn are_admitted(nodes: &[Arc<dyn Node>]) -> bool {
    nodes
        .iter()
        .all(|node| matches!(node.memory_status(), MemoryStatus::Marked(marker) if marker.floor.is_some()))
}
