//! A second fleet with equal settings. Its addresses get into a list, or its servers take over all
//! addresses.

use std::time::Duration;

use super::Procedure;
use crate::simulation::call::Action;
use crate::simulation::event::Event;
use crate::simulation::network::Cut;
use crate::simulation::scene::Role;
use crate::simulation::sets::List;
use crate::simulation::spy::Group;
use crate::simulation::world::World;

const POLL_INTERVAL: Duration = Duration::from_millis(50);

impl World {
    pub(super) async fn use_other_fleet(&self) {
        if self.setting.has_procedure(Procedure::MixList) {
            self.found_other_fleet().await;
            loop {
                self.mix_list().await;
            }
        } else if self.setting.has_procedure(Procedure::BlueGreen) {
            self.sim.sleep(self.millis(800)).await;
            self.found_other_fleet().await;
            self.sim.sleep(self.millis(self.dice().one_of(&[1, 1_000]))).await;
            self.switch_fleets().await;
        }
    }

    async fn found_other_fleet(&self) {
        let list = List { number: 0, addresses: self.setting.other_fleet().collect() };
        let init = self.operator_builder(&list, Group::Main, &self.ways(true)).init();
        Box::pin(init).await.expect("the servers are new").shutdown(Duration::ZERO).await;
    }

    /// Replaces some addresses of one client, but not all, and later restores its list.
    async fn mix_list(&self) {
        self.sim.sleep(self.millis(300)).await;
        let (client, mut list) = (self.any_client(), self.latest_list());
        let count = list.addresses.len();
        let (first, replaced) =
            (self.below(count as u64) as usize, 1 + self.below(count as u64 - 1) as usize);
        for (place, other) in (first..first + replaced).zip(self.setting.other_fleet()) {
            list.addresses[place % count] = other;
        }
        self.ledger.tell(&Event::Edited { client, list: &list });
        self.sim.sleep(self.millis(3_000)).await;
        self.reconfigure(client);
    }

    /// Stops all servers, and points their addresses to the other fleet.
    async fn switch_fleets(&self) {
        // A process that has never seen the old fleet cannot know of its locks. None starts until
        // they have ended.
        loop {
            self.ledger.now().scene.fleets.next_start = self.sim.now() + self.setting.longest_ttl * 11 / 10;
            if self.do_all_know_the_fleet() {
                break;
            }
            self.sim.sleep(POLL_INTERVAL).await;
        }
        self.ledger.tell(&Event::Switched);
        for (address, node) in self.setting.other_fleet().enumerate() {
            self.bind(address, node, false);
            self.cut_all(node, Cut::Refused);
        }
        for node in self.setting.other_fleet() {
            self.sim.sleep(self.millis(self.dice().one_of(&[1, 1, 300]))).await;
            self.mend_node(node);
        }
    }

    fn do_all_know_the_fleet(&self) -> bool {
        let processes: Vec<_> = self.spies().iter().filter_map(|spy| spy.process()).collect();
        let scene = &self.ledger.now().scene;
        processes.into_iter().all(|id| {
            let process = &scene.processes[id];
            // A client chooses its fleet during its start.
            let is_starting =
                scene.open_calls().any(|(_, call)| call.process == id && call.action == Action::Build);
            let knows =
                !is_starting && process.role == Role::Member && process.probed.len() >= process.list.quorum();
            knows || process.is_dropped || scene.crashed[process.client]
        })
    }
}
