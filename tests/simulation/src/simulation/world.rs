//! The nodes, the clients and the links between them.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use futures::future::BoxFuture;
use redlock::backend::memory::MemoryNode;
use redlock::env::Env;
use redlock::node::Node;
use redlock::testing::faulty::FaultyNode;
use redlock::testing::virtual_env::{ClientClock, ClientEnv, VirtualEnv};
use redlock::{Instant, LockName, Protections};

use super::eager::EagerEnv;
use super::event::Event;
use super::health::RECOVERY;
use super::ledger::Ledger;
use super::operators::{Console, Procedure};
use super::plans::{self, Dice};
use super::scene::{Lease, Scene, time_of};
use super::sets::Resolver;
use super::setting::Setting;
use super::spy::Spy;
use super::watched::Watched;
use super::workload::{Feature, Process};
use crate::capacity::LimitedNode;

pub(crate) struct World {
    pub(crate) sim: VirtualEnv,
    /// A second source of random numbers. A draw from it leaves all draws from `sim` as they are.
    side: VirtualEnv,
    pub(crate) setting: Setting,
    pub(crate) protections: Protections,
    /// Whether operators give `redlock init` the flag `--force`.
    pub(crate) forces_init: bool,
    pub(crate) nodes: Vec<Arc<Watched>>,
    pub(crate) names: Vec<LockName>,
    pub(crate) ledger: Arc<Ledger>,
    pub(crate) clients: Vec<Client>,
    pub(crate) resolver: Arc<Resolver>,
    pub(crate) console: Console,
    /// The nodes of all processes of clients.
    spies: Mutex<Vec<Weak<Spy>>>,
    /// The processes of the initial clients, for scripted plans.
    first_processes: Mutex<Vec<Weak<Process>>>,
    /// Set when the node clocks need no more adjustment.
    over: Arc<AtomicBool>,
    calm: AtomicBool,
    /// Whether each request to a node with a fixed distance takes any time up to its round trip.
    pub(crate) has_jitter: AtomicBool,
}

/// A machine: its clock, and its connections to the nodes.
pub(crate) struct Client {
    pub(crate) env: Arc<ClientEnv>,
    pub(crate) ways: Vec<Arc<FaultyNode>>,
    /// Whether half of its requests get their reply inside the call that sends them.
    pub(crate) is_eager: bool,
    /// The current one-way latency to each node, as in `Profile::distances`.
    pub(crate) distances: Mutex<Vec<Duration>>,
    /// The latest process of the workload.
    pub(crate) process: Mutex<Weak<Process>>,
    /// Whether that process has operations left.
    pub(crate) is_working: AtomicBool,
}

/// The share of eager clients, among those without fixed distances.
const EAGER_ONE_IN: u64 = 4;
/// No workload needs more requests a second of a node.
pub(crate) const AMPLE_CAPACITY: u32 = 20_000;
/// The interval of the small steps that give node clocks their rates.
const TURN: Duration = Duration::from_millis(100);

impl World {
    pub(crate) fn new(seed: u64, protections: Protections, forces_init: bool) -> Arc<Self> {
        let sim = VirtualEnv::new(seed);
        let setting = plans::setting_of(seed, &Dice(&sim));
        let node = |index| MemoryNode::guarded(format!("node-{index}"), sim.env(), protections);
        let nodes: Vec<_> = (0..setting.servers()).map(node).collect();
        setting
            .other_fleet()
            .for_each(|node| nodes[node].step_clock(-(setting.other_fleet_lag.as_micros() as i64)));
        let envs = setting.clients.iter().map(|profile| {
            let offset = Duration::from_secs(sim.random() % 100_000);
            sim.client(ClientClock { rate_ppm: profile.rate_ppm, offset })
        });
        let envs: Vec<_> = envs.collect();
        let resolver = Arc::new(Resolver::new(nodes.len()));
        let scene = Scene::new(setting.clone(), nodes.clone(), envs.clone(), Arc::clone(&resolver));
        let ledger = Ledger::new(&sim, scene);
        let watched = |(index, node)| Watched::new(node, index, &ledger, setting.tells);
        let nodes: Vec<_> = nodes.into_iter().enumerate().map(watched).collect();
        let mut servers: Vec<_> = nodes.iter().map(|node| Arc::clone(node) as Arc<dyn Node>).collect();
        for (server, &capacity) in servers.iter_mut().zip(&setting.capacities) {
            let limited = LimitedNode::new(Arc::clone(server), sim.env(), capacity);
            ledger.now().scene.load.servers.push(Arc::clone(&limited));
            *server = limited;
        }
        let clients = envs.into_iter().zip(&setting.clients).map(|(env, profile)| {
            let is_eager = profile.distances.is_empty() && Dice(&sim).below(EAGER_ONE_IN) == 0;
            let network = if is_eager { Arc::new(EagerEnv(sim.env())) } else { sim.env() };
            let way = |server| FaultyNode::new(Arc::clone(server), Arc::clone(&network));
            Client {
                env,
                ways: servers.iter().map(way).collect(),
                is_eager,
                distances: Mutex::new(profile.distances.clone()),
                process: Mutex::default(),
                is_working: AtomicBool::new(false),
            }
        });
        let clients: Vec<_> = clients.collect();
        let names =
            ["a", "b", "c"][..setting.names].iter().map(|name| LockName::new(name).expect("a valid name"));
        let (names, (first_processes, over, calm)) = (names.collect(), Default::default());
        let side = VirtualEnv::new(!seed);
        let world = Self {
            has_jitter: AtomicBool::new(Dice(&side).below(4) == 0),
            side,
            protections,
            forces_init,
            nodes,
            names,
            ledger,
            clients,
            resolver,
            console: Console::default(),
            spies: Mutex::default(),
            first_processes,
            over,
            calm,
            setting,
            sim,
        };
        world.run_clocks();
        Arc::new(world)
    }

    /// Lets the clocks of nodes run at their rates.
    fn run_clocks(&self) {
        if self.setting.node_rates.is_empty() {
            return;
        }
        let nodes: Vec<_> = self.nodes.iter().map(|node| Arc::clone(&node.node)).collect();
        let rates = self.setting.node_rates.clone();
        let (env, over) = (self.sim.env(), Arc::clone(&self.over));
        self.sim.env().spawn(Box::pin(async move {
            while !over.load(Ordering::Relaxed) {
                env.sleep_until(env.now().saturating_add(TURN)).await;
                for (node, ppm) in nodes.iter().zip(&rates) {
                    node.step_clock(i64::from(*ppm) * TURN.as_micros() as i64 / 1_000_000);
                }
            }
        }));
    }

    /// Ends the faults that last as long as the workload: small capacities, and clocks of nodes
    /// with wrong rates.
    pub(crate) async fn end_slow_faults(&self) {
        self.ledger.now().scene.load.servers.iter().for_each(|server| server.set_capacity(AMPLE_CAPACITY));
        if !self.setting.node_rates.is_empty() {
            self.over.store(true, Ordering::Relaxed);
            self.sim.sleep(RECOVERY).await;
        }
    }

    pub(crate) fn dice(&self) -> Dice<'_> {
        Dice(&self.sim)
    }

    /// The dice for a new kind of fault. Seeds that do not draw the fault keep their runs.
    pub(crate) fn side_dice(&self) -> Dice<'_> {
        Dice(&self.side)
    }

    /// True once in `one_in` times if the feature is on.
    pub(crate) fn sometimes(&self, feature: Feature, one_in: u64) -> bool {
        self.setting.has(feature) && self.below(one_in) == 0
    }

    pub(crate) fn below(&self, bound: u64) -> u64 {
        Dice(&self.sim).below(bound)
    }

    pub(crate) fn millis(&self, bound: u64) -> Duration {
        Duration::from_micros(self.below(bound * 1_000))
    }

    pub(crate) fn in_less_than(&self, millis: u64) -> Instant {
        self.sim.now().saturating_add(self.millis(millis))
    }

    pub(crate) fn quorum(&self) -> usize {
        self.nodes.len() / 2 + 1
    }

    pub(crate) fn any_client(&self) -> usize {
        self.below(self.clients.len() as u64) as usize
    }

    pub(crate) fn any_node(&self) -> usize {
        self.below(self.nodes.len() as u64) as usize
    }

    pub(crate) fn first_processes(&self) -> MutexGuard<'_, Vec<Weak<Process>>> {
        self.first_processes.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn add_spy(&self, spy: &Arc<Spy>) {
        self.spies.lock().unwrap_or_else(PoisonError::into_inner).push(Arc::downgrade(spy));
    }

    /// The nodes of those processes that still exist.
    pub(crate) fn spies(&self) -> Vec<Arc<Spy>> {
        self.spies.lock().unwrap_or_else(PoisonError::into_inner).iter().filter_map(Weak::upgrade).collect()
    }

    /// Completes after this time by a client's clock.
    pub(crate) fn rest(&self, client: usize, time: Duration) -> BoxFuture<'static, ()> {
        let env = &self.clients[client].env;
        env.sleep_until(env.now() + time)
    }

    /// Pauses a process. Its clock keeps running.
    pub(crate) fn pause(&self, client: usize, until: Instant) {
        let time = until.saturating_since(self.sim.now());
        self.ledger.tell(&Event::Fault(format_args!("client {client} is paused for {time:.1?}")));
        self.clients[client].env.pause_until(until);
        self.ledger.now().scene.paused(client, until);
    }

    /// Suspends a client's machine, including its clock.
    pub(crate) fn stop(&self, client: usize, until: Instant) {
        self.pause(client, until);
        self.clients[client].env.stop_clock_until(until);
        self.ledger.now().scene.stopped(client, until);
    }

    /// Ends all faults.
    pub(crate) fn calm(&self) {
        self.ledger.tell(&Event::Fault(format_args!("all faults end")));
        self.calm.store(true, Ordering::SeqCst);
        if self.setting.other_fleet_lag.is_zero() {
            self.synchronise();
        }
        self.clients.iter().for_each(|client| client.env.resume());
        self.console.hide(None);
        if let Some(gone) = self.setting.dead_node.filter(|_| self.setting.has_procedure(Procedure::Gone)) {
            // A node that is permanently gone never returns with its data.
            self.flush(gone);
        }
        self.heal();
    }

    /// Aligns the node clocks if two differ by more than tokens allow. All move to the latest time,
    /// because setting a clock back would prolong its keys.
    fn synchronise(&self) {
        let times: Vec<i64> =
            self.nodes.iter().map(|node| (time_of(&node.node).as_nanos() / 1_000) as i64).collect();
        let (Some(&first), Some(&last)) = (times.iter().min(), times.iter().max()) else { return };
        if last - first >= self.setting.longest_ttl.as_micros() as i64 / 2 {
            self.ledger.now().scene.excuse();
            for (node, time) in times.into_iter().enumerate() {
                self.ledger.tell(&Event::ClockSet { node, micros: last - time });
                self.nodes[node].node.step_clock(last - time);
            }
        }
    }

    pub(crate) fn is_calm(&self) -> bool {
        self.calm.load(Ordering::SeqCst)
    }

    /// Drops all that refers to the world, also if the run has stopped half-way.
    pub(crate) fn abort(&self) {
        self.clients.iter().for_each(|client| client.env.crash());
        self.ledger.now().scene.load.servers.clear();
        self.drop_holds();
    }

    fn drop_holds(&self) {
        let mut state = self.ledger.now();
        state.scene.open.clear();
        let holds = std::mem::take(&mut state.scene.holds);
        // Dropping a hold may report to the ledger.
        drop(state);
        drop(holds);
    }

    /// Checks that no key and no task is left after all clients have ended.
    pub(crate) fn close(&self) {
        self.sim.advance(Duration::from_secs(5) + self.setting.longest_delay());
        let mut state = self.ledger.now();

        // A key that stays for a takeover delay can have a TTL of a minute, and so can one that was
        // stored when all clocks were set back.
        let scene = &state.scene;
        let may_stay = |lease: &Lease| {
            let is_delayed = lease.hold.is_some_and(|hold| scene.may_be_delayed(&scene.holds[hold]));
            is_delayed || scene.set_back >= Some(lease.sent)
        };
        let keys =
            scene.stored().count() - scene.stored_leases().filter(|(_, _, lease)| may_stay(lease)).count();
        if keys > 0 && !state.scene.crashed.contains(&true) {
            state.violate("nothing left", format!("{keys} keys are left after all clients have ended"));
        }
        drop(state);
        self.drop_holds();
        self.over.store(true, Ordering::Relaxed);
        for _ in 0..30 {
            self.sim.advance(Duration::from_secs(10));
            if self.sim.tasks() == 0 {
                return;
            }
        }
        self.ledger.violate("tasks", format!("{} tasks are left when all is over", self.sim.tasks()));
    }
}
