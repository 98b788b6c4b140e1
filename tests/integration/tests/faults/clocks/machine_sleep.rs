//! A machine is suspended while it holds a lock, on virtual time. Its tasks pause, and the others
//! continue.
//!
//! Its view after the suspend depends on its clock. `CLOCK_BOOTTIME` counts the suspend,
//! `CLOCK_MONOTONIC` does not.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use redlock::backend::memory::MemoryNode;
use redlock::env::Env;
use redlock::node::Node;
use redlock::testing::virtual_env::{ClientClock, ClientEnv, VirtualEnv};
use redlock::{Instant, LockGuard, Locks, LostReason, RunError};

const TTL: Duration = Duration::from_secs(10);
const MILLI: Duration = Duration::from_millis(1);
const NANO: Duration = Duration::from_nanos(1);

struct World {
    sim: VirtualEnv,
    nodes: Vec<Arc<MemoryNode>>,
}

struct Machine {
    env: Arc<ClientEnv>,
    locks: Locks,
}

impl World {
    fn new() -> Self {
        let sim = VirtualEnv::new(7);
        let nodes = (0..3).map(|index| MemoryNode::new(format!("node-{index}"), sim.env())).collect();
        Self { sim, nodes }
    }

    /// A client without the restart guard. The guard would detect an uncounted suspend, because all
    /// nodes' clocks would be ahead.
    fn machine(&self) -> Machine {
        let env = self.sim.client(ClientClock::default());
        let builder = Locks::builder().env(Arc::clone(&env) as Arc<dyn Env>).restart_guard(false).ttl(TTL);
        let reach = |node: &Arc<MemoryNode>| env.reach(Arc::clone(node) as Arc<dyn Node>);
        let builder = self.nodes.iter().map(reach).fold(builder, |builder, node| builder.node(node));
        Machine { locks: self.sim.block_on(builder.build()).unwrap(), env }
    }

    fn try_acquire(&self, machine: &Machine) -> Option<LockGuard> {
        self.sim.block_on(machine.locks.lock("a").try_acquire()).unwrap()
    }
}

#[test]
fn is_valid_is_exact_right_after_a_suspend() {
    let validity = {
        let world = World::new();
        world.try_acquire(&world.machine()).unwrap().remaining()
    };
    for sleep in [validity / 2, validity - MILLI, validity - NANO, validity, validity + NANO, 2 * validity] {
        let world = World::new();
        let (sleeper, other) = (world.machine(), world.machine());
        let guard = world.try_acquire(&sleeper).unwrap();
        let valid_until = guard.valid_until();
        // The first check comes before any task has run. The tasks resume a nanosecond later.
        sleeper.env.pause_until(world.sim.now().saturating_add(sleep + NANO));
        world.sim.advance(sleep);
        assert!(sleeper.env.is_paused());
        assert_eq!(guard.is_valid(), sleep < validity, "after {sleep:?} of {validity:?}");
        assert_eq!(guard.valid_until(), valid_until);
        assert_eq!(guard.remaining(), validity.saturating_sub(sleep));
        let others = world.try_acquire(&other);
        assert!(others.is_none() || !guard.is_valid(), "two holders after {sleep:?}");

        // The tasks do not change the result, except that they give the lock up just before its
        // expiry.
        world.sim.advance(2 * NANO);
        assert!(!sleeper.env.is_paused());
        assert_eq!(guard.is_valid(), sleep + MILLI < validity, "after {sleep:?} of {validity:?}");
    }
}

/// Runs work with a step every 100 ms, and suspends the machine beyond the validity. Returns the
/// reason of the loss, its delay after the wake-up, and the number of late steps.
fn work_over_a_sleep(counts_sleep: bool) -> (Option<LostReason>, Duration, usize) {
    let world = World::new();
    let sleeper = world.machine();
    let steps = Arc::new(Mutex::new(Vec::<Instant>::new()));
    let (notes, true_clock, env) = (Arc::clone(&steps), world.sim.env(), Arc::clone(&sleeper.env));
    let lock = sleeper.locks.lock("a");
    let ended_at = world.sim.env();
    let work = sleeper.env.run(async move {
        let result = lock
            .run(|_| async move {
                for _ in 0..1_000 {
                    notes.lock().unwrap().push(true_clock.now());
                    env.sleep_until(env.now().saturating_add(100 * MILLI)).await;
                }
            })
            .await;
        (result, ended_at.now())
    });
    world.sim.advance(250 * MILLI);
    assert_eq!(steps.lock().unwrap().len(), 3);
    let wakes = world.sim.now().saturating_add(3 * TTL);
    sleeper.env.pause_until(wakes);
    if !counts_sleep {
        sleeper.env.stop_clock_until(wakes);
    }
    world.sim.advance(2 * TTL);
    let _others = world.try_acquire(&world.machine()).unwrap();
    let (result, at) = world.sim.block_on(work).unwrap();
    let lost = match result {
        Err(RunError::Lost(reason)) => Some(reason),
        _ => None,
    };
    let late = steps.lock().unwrap().iter().filter(|&&step| step >= wakes).count();
    (lost, at.saturating_since(wakes), late)
}

#[test]
fn work_stops_after_a_suspend_beyond_the_validity() {
    // An overdue timer fires at the wake-up, so the loss is reported before the work continues.
    assert_eq!(work_over_a_sleep(true), (Some(LostReason::Expired), Duration::ZERO, 0));
    let (_, _, late_steps) = work_over_a_sleep(false);
    assert!(late_steps > 0, "this is what the suspend-aware clock is for");
}
