//! Clients start one job in turn. Starts are cancelled, writes of the period record are lost or
//! arrive again, and later only one node remembers it. Then all nodes restart in turn. At the end,
//! a holder gives its period back after the next one has started.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use redlock::testing::faulty::{Fault, Op};

use super::{Dice, Plan, quiet};
use crate::simulation::call::{Kind, Request, Target};
use crate::simulation::event::Event;
use crate::simulation::health::Link;
use crate::simulation::network::Cut;
use crate::simulation::setting::{Network, Profile, Setting};
use crate::simulation::world::World;

pub(super) const PLAN: Plan = Plan { name: "jobs", setting, course };

const TTL: Duration = Duration::from_millis(500);
const WAIT: Duration = Duration::from_secs(3);
const DAY: Duration = Duration::from_secs(86_400);
/// A connection applies the faults of this operation to writes of period records.
const WRITE: Op = Op::Release;

fn setting(dice: &Dice<'_>) -> Setting {
    let clients = dice.alike(2, &Profile { rounds: 0, ..Profile::new(400..500) });
    Setting { names: 2, late: 0, network: Network::Slow, tracks_health: true, ..quiet(dice, 3, TTL, clients) }
}

fn course(world: Arc<World>) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        // A start must be rolled back only if its client has been free of faults for a while.
        world.sim.sleep(Duration::from_millis(2_500)).await;
        for _ in 0..6 {
            start(&world, world.any_client(), 0, TTL / 2, world.millis(20)).await;
            world.sim.sleep(world.millis(300)).await;
        }
        let node = world.any_node();
        for _ in 0..16 {
            let client = world.any_client();
            disturb(&world, client, node);
            start(&world, client, 0, TTL * world.dice().one_of(&[1, 2]), 2 * WAIT).await;
            world.mend();
            world.sim.sleep(world.millis(800)).await;
        }
        outlive_memories(&world, node).await;
        give_back_late(&world).await;
    })
}

/// Lets a client try the job with this name, and cancels the call after `limit`. Returns whether
/// the job started.
async fn start(world: &Arc<World>, client: usize, name: usize, period: Duration, limit: Duration) -> bool {
    let Some(process) = world.first_processes()[client].upgrade() else { return false };
    let target = Target::new(&world.names[name], Kind::Lock);
    let request = Request { once_per: Some(period), ..Request::new(target, TTL, WAIT) };
    let own_world = Arc::clone(world);
    let attempt = async move { own_world.within(client, limit, Box::pin(process.take(request))).await?.ok() };
    let Some(held) = world.clients[client].env.run(attempt).await.flatten() else { return false };
    world.give_back(client, held).await;
    true
}

/// Gives the next start of a client one fault, or none.
fn disturb(world: &World, client: usize, node: usize) {
    let on_writes = |to, fault| disturb_writes(world, client, to, fault);
    let nodes = 0..world.nodes.len();
    match world.below(5) {
        0 => nodes.filter(|&other| other != node).for_each(|other| on_writes(other, Fault::refuse())),
        1 => nodes.for_each(|to| on_writes(to, Fault::duplicate(2 * TTL))),
        2 | 3 => world.cut(client, node, Cut::Refused),
        _ => {}
    }
}

fn disturb_writes(world: &World, client: usize, to: usize, fault: Fault) {
    world.ledger.tell(&Event::Fault(format_args!("writes of client {client} to node {to}: {fault:?}")));
    world.ledger.now().scene.health.set_link(client, to, Link::Lossy, world.sim.now());
    world.clients[client].ways[to].set_for(WRITE, fault);
}

/// Requires that a period lasts while one node that replies has its record, and through a rolling
/// restart without any attempt in between.
async fn outlive_memories(world: &Arc<World>, keeper: usize) {
    let has_started = start(world, 0, 1, DAY, 2 * WAIT).await;

    // Refuse the copies that follow an admission.
    for node in (0..world.nodes.len()).filter(|&node| node != keeper) {
        (0..world.clients.len()).for_each(|client| disturb_writes(world, client, node, Fault::refuse()));
        restart(world, node).await;
    }
    world.mend();
    if has_started && start(world, 1, 1, DAY, 2 * WAIT).await {
        let what = format!("a job starts again, and node {keeper} has its record");
        return world.ledger.violate("once per period", what);
    }

    for node in 0..world.nodes.len() {
        restart(world, node).await;
    }
    if has_started && start(world, 1, 1, DAY, 2 * WAIT).await {
        world.ledger.violate("once per period", "a job starts again after a rolling restart".to_owned());
    }
}

/// Empties a node, and waits for its admission and the copy that follows.
async fn restart(world: &World, node: usize) {
    world.forget(node);
    world.all_admitted().await;
    world.sim.sleep(WAIT).await;
}

/// Lets a holder lose its lock, and give its period back within that of the next holder.
async fn give_back_late(world: &Arc<World>) {
    let Some(process) = world.first_processes()[0].upgrade() else { return };
    let (env, starter) = (&world.clients[0].env, Arc::clone(&process));
    let request =
        Request { once_per: Some(TTL), ..Request::new(Target::new(&world.names[0], Kind::Lock), TTL, WAIT) };
    let Some(Ok(held)) = env.run(async move { starter.take(request).await }).await else { return };
    (0..world.nodes.len()).for_each(|node| world.cut(0, node, Cut::Refused));
    world.sim.sleep(2 * TTL).await;
    start(world, 1, 0, DAY, 2 * WAIT).await;
    world.mend();
    let give_back = async move {
        process.give_back_period(&held.0).await;
        held
    };
    if let Some(held) = env.run(give_back).await {
        world.give_back(0, held).await;
    }
    start(world, 1, 0, DAY, 2 * WAIT).await;
}
