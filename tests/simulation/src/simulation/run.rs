//! One run, from its seed to its outcome.

use std::any::Any;
use std::hash::Hasher as _;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::channel::oneshot;
use futures::future::{Either, join, join_all, select};
use redlock::Protections;
use redlock::testing::mutex_around_user_code;

use super::call::Action;
use super::event::Event;
use super::outcome::{Outcome, Run};
use super::plans::{self, Plan};
use super::workload::{Operation, Process};
use super::world::World;

/// The interval at which invariants see the scene when nothing happens.
const TICK: Duration = Duration::from_millis(40);
/// A run with more ticks than these hangs.
const MAX_TICKS: usize = 50_000;

/// Runs the simulation that follows from `seed`, on a library with these safeguards. A panic is a
/// violation.
pub fn run(seed: u64, protections: Protections) -> Run {
    run_with(World::new(seed, protections, false), seed, false).0
}

/// As [`run`] with all safeguards, but `redlock init` ignores the locks that it sees, as with
/// `--force`.
pub fn run_with_forced_init(seed: u64) -> Run {
    run_with(World::new(seed, Protections::default(), true), seed, false).0
}

/// As [`run`], and returns the journal: the setting, and one line for each event up to the first
/// violation.
pub fn replay(seed: u64, protections: Protections) -> (Run, String) {
    run_with(World::new(seed, protections, false), seed, true)
}

fn run_with(world: Arc<World>, seed: u64, keeps_journal: bool) -> (Run, String) {
    let plan = plans::of(seed);
    world.ledger.now().journal =
        keeps_journal.then(|| format!("seed {seed}, plan {}\n{}\n", plan.name, world.setting));

    // An earlier run on this thread may have ended before it reported its finding.
    mutex_around_user_code();

    if let Err(panic) = catch_unwind(AssertUnwindSafe(|| play(&world, plan))) {
        world.ledger.violate("no panic", message_of(&*panic));
    }
    world.abort();
    let mut state = world.ledger.now();
    let outcome = Outcome {
        seed,
        plan: plan.name,
        acquired: state.acquired,
        violations: std::mem::take(&mut state.violations),
        trace: state.trace.finish(),
    };
    (Run { outcome, record: std::mem::take(&mut state.record) }, state.journal.take().unwrap_or_default())
}

fn play(world: &Arc<World>, plan: &Plan) {
    world.heal();
    let Some(first) = world.sim.block_on(first_processes(world)) else {
        return world.ledger.violate("available", "a client cannot start before the first fault".to_owned());
    };
    *world.first_processes() = first.iter().map(Arc::downgrade).collect();
    world.mend();
    let (faults_end, calm) = oneshot::channel::<()>();
    let (calm, mut first) = (calm.shared(), first.into_iter());
    let lives =
        world.clients.iter().enumerate().map(|(number, client)| {
            client.env.run(Arc::clone(world).live(number, first.next(), calm.clone()))
        });
    let all = join(join_all(lives), async {
        (plan.course)(Arc::clone(world)).await;
        world.calm();
        world.recover().await;
        world.repair().await;
        world.expect_no_strays().await;
        drop(faults_end);
    });
    if let Either::Left(_) = world.sim.block_on(select(pin!(all), pin!(tick_until_violation(world)))) {
        world.close();
    }
}

/// Starts the clients that are there from the beginning.
async fn first_processes(world: &Arc<World>) -> Option<Vec<Arc<Process>>> {
    let setting = &world.setting;
    let early = setting.clients.len() - setting.late;
    let with_init = if setting.does(Operation::Init) { early } else { usize::from(setting.init) };
    let mut all = join_all((0..with_init).map(|client| world.try_start(client, Action::Init))).await;
    all.extend(join_all((with_init..early).map(|client| world.try_start(client, Action::Build))).await);
    all.into_iter().collect()
}

async fn tick_until_violation(world: &World) {
    for _ in 0..MAX_TICKS {
        world.sim.sleep(TICK).await;
        world.ledger.tell(&Event::Tick);
        if !world.ledger.now().violations.is_empty() {
            return;
        }
    }
    let calls: Vec<_> = world.ledger.now().scene.open_calls().map(|(number, _)| number).collect();
    world.ledger.violate("termination", format!("the run does not end; calls {calls:?} are in progress"));
}

fn message_of(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<String>().cloned();
    text.or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned())).unwrap_or_default()
}
