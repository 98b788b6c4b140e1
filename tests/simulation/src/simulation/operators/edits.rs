//! Lists that are edited by hand.

use super::Procedure;
use crate::simulation::event::Event;
use crate::simulation::world::World;

impl World {
    /// Replaces, removes or adds an address in the list of one client, and later restores the list.
    pub(super) async fn edit_lists(&self) {
        while self.setting.has_procedure(Procedure::EditList) {
            self.sim.sleep(self.millis(1_000)).await;
            let (client, mut list) = (self.any_client(), self.latest_list());
            // Before a roster is stored, nothing tells the two lists apart.
            if !self.ledger.now().scene.is_whole(&list) {
                continue;
            }
            let place = self.below(list.addresses.len() as u64) as usize;
            // A change may be adding this server, or have removed it.
            let others = (0..=self.setting.stand_in()).filter(|other| !list.addresses.contains(other));
            let stranger = self.dice().one_of(&others.collect::<Vec<_>>());
            match self.below(6) {
                0 => drop(list.addresses.remove(place)),
                1 => list.addresses.push(stranger),
                _ => list.addresses[place] = stranger,
            }
            // A list without any address of the roster is exempt.
            if list.addresses.iter().all(|&address| address == stranger) {
                continue;
            }
            self.ledger.tell(&Event::Edited { client, list: &list });
            self.sim.sleep(self.millis(5_000)).await;
            self.reconfigure(client);
        }
    }
}
