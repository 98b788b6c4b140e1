//! Many calls at once, on names that nobody else wants.

use std::time::Duration;

use futures::future::{join, join_all};
use redlock::LockName;

use super::Process;
use crate::simulation::call::{Kind, Method, Request, Target};
use crate::simulation::event::Event;

#[derive(Debug, Clone, Copy)]
enum Burst {
    /// Each call drops its guards at once.
    Cycles(Method),
    /// All guards are dropped together.
    Guards,
    Looks,
}

impl Process {
    /// Holds one lock during a burst, and for long enough afterwards to need a renewal. A node may
    /// die meanwhile.
    pub(super) async fn burst(&self) {
        use {Burst::*, Method::*};
        let (world, dice) = (&self.world, self.world.dice());
        let burst = dice.one_of(&[Cycles(Acquire), Cycles(Try), Cycles(AcquireEach), Guards, Looks]);
        let size = dice.one_of(&[20, 40, 100]);
        let Some(names) = world.ledger.now().scene.load.begin_burst(size + 1) else { return };
        world.ledger.tell(&Event::Fault(format_args!("client {} bursts: {size} {burst:?}", self.client)));
        let wait = Duration::from_millis(dice.one_of(&[150, 400, 2_000]));
        let request = |method, names: &[LockName]| {
            let targets: Vec<_> = names.iter().map(|name| Target::new(name, Kind::Lock)).collect();
            let plain = Request::new(targets[0].clone(), world.setting.longest_ttl, wait);
            Request { method, targets, ..plain }
        };
        let ttl = Duration::from_millis(dice.one_of(&[500, 1_000]));
        let held = self.take(Request { ttl, ..request(Acquire, &names[..1]) }).await;
        let names = &names[1..];
        let calls = async {
            match burst {
                Cycles(method) => {
                    let names_per_call = if method == AcquireEach { dice.one_of(&[2, 5, 20]) } else { 1 };
                    let each = names.chunks(names_per_call);
                    join_all(each.map(|names| async { drop(self.obtain(&request(method, names)).await) }))
                        .await;
                }
                Guards => drop(join_all(names.chunks(1).map(|name| self.take(request(Acquire, name)))).await),
                Looks => drop(join_all(names.iter().map(|name| self.look_at(name.clone()))).await),
            }
        };
        let death = async {
            self.rest(world.millis(100)).await;
            if world.nodes.len() > 2 && !world.is_calm() && dice.below(4) == 0 {
                world.ledger.count("a node dies in a burst");
                world.take_down(world.any_node());
            }
        };
        join(self.as_crowd(calls), death).await;
        world.ledger.now().scene.end_burst(size);
        self.rest(ttl).await;
        drop(held);
    }

    /// Records that these calls may fill the process's queue for room on the nodes.
    pub(crate) async fn as_crowd<T>(&self, calls: impl Future<Output = T>) -> T {
        let crowd = self.world.ledger.now().scene.load.begin_crowd(self.id);
        let output = calls.await;
        self.world.ledger.now().scene.load.end_crowd(crowd, self.world.sim.now());
        output
    }
}
