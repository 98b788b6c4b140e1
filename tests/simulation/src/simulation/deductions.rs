//! Nodes that vouch for only a part of each grant, as a master behind Sentinel does.

use std::sync::Arc;
use std::time::Duration;

use redlock::LocksBuilder;
use redlock::testing::deductions::{PendingGrant, add_node};
use redlock::testing::virtual_env::VirtualEnv;

use super::plans::Dice;
use super::spy::Spy;
use super::world::World;

impl World {
    /// Adds a node that takes none, half or all of the leeway, and records its promises.
    pub(crate) fn add_deducting_node(
        &self,
        builder: LocksBuilder,
        spy: Arc<Spy>,
        client: usize,
        address: usize,
    ) -> LocksBuilder {
        let ledger = Arc::clone(&self.ledger);
        let dice = VirtualEnv::new(self.side_dice().below(u64::MAX));
        let deduct = move |PendingGrant { owner, until, leeway }| {
            let deduction = Dice(&dice).one_of(&[Duration::ZERO, leeway / 2, leeway, leeway]);
            if !deduction.is_zero() {
                ledger.count("a validity shortened");
            }

            if let Some(lease) = ledger.now().scene.leases.get_mut(&owner) {
                let promised = lease.promised_until.entry(address).or_default();
                *promised = until.saturating_sub(deduction).max(*promised);
            }
            deduction
        };

        add_node(builder, spy, self.clients[client].env.clone(), deduct)
    }
}
