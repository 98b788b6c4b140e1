//! Calls of every kind wait behind long holders while faults come and go. Afterwards they are
//! served like new calls.
//!
//! Each name has a holder, two callers that wait through the faults, and one that arrives after the
//! recovery.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{BoxFuture, Shared, join, join_all};
use redlock::node::LockMode;
use redlock::testing::faulty::Op;
use redlock::{Instant, LockName};

use super::{Dice, Plan, quiet};
use crate::simulation::call::{Kind, Request, Target};
use crate::simulation::health::WAITER_RECOVERY;
use crate::simulation::network::Cut;
use crate::simulation::setting::{Network, Profile, Setting};
use crate::simulation::workload::Process;
use crate::simulation::world::World;

pub(super) const PLAN: Plan = Plan { name: "waiters", setting, course };

/// The holders keep their locks through each fault.
const TTL: Duration = Duration::from_secs(9);
/// The time between two arrivals. The clients' clocks drift apart by less during a run.
const SPACING: Duration = Duration::from_secs(1);
const HOLD_TIME: Duration = Duration::from_millis(300);
/// The longest time from a release to the next grant, or to its observation.
const MAX_HANDOVER: Duration = Duration::from_millis(100);
/// An observer that only polls will almost always miss [`MAX_HANDOVER`].
const OBSERVER_INTERVAL: Duration = Duration::from_secs(5);

const HOLDER: usize = 0;
const LATECOMER: usize = 3;
const ELECTION: &str = "election";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Role {
    Writer,
    Reader,
    Retrier,
    Permit,
    Candidate(u64),
}

/// The calls for one name.
struct Contest {
    name: &'static str,
    /// The role of each client.
    roles: [Role; 4],
    /// The waiting clients, in the order in which they must be served.
    order: [usize; 3],
}

const CONTESTS: [Contest; 5] = {
    use Role::*;
    [
        Contest { name: "behind readers", roles: [Reader, Writer, Writer, Reader], order: [1, 2, 3] },
        Contest { name: "behind a writer", roles: [Writer, Writer, Reader, Writer], order: [1, 2, 3] },
        Contest { name: "retries", roles: [Writer, Retrier, Writer, Writer], order: [1, 2, 3] },
        Contest { name: "permits", roles: [Permit; 4], order: [1, 2, 3] },
        Contest {
            name: ELECTION,
            roles: [Candidate(0), Candidate(1), Candidate(9), Candidate(5)],
            order: [2, 3, 1],
        },
    ]
};

/// A fault of a majority of the nodes.
#[derive(Debug, Clone, Copy)]
enum Incident {
    Reset,
    Cut(Cut),
    /// A full server rejects only acquires, and one without room for a second connection only
    /// watches.
    Rejects(Op),
    /// The nodes restart empty, one after the other.
    Quarantine,
}

const INCIDENTS: [Incident; 8] = [
    Incident::Reset,
    Incident::Cut(Cut::Refused),
    Incident::Cut(Cut::Hung),
    Incident::Cut(Cut::RequestsLost),
    Incident::Cut(Cut::RepliesLost),
    Incident::Rejects(Op::Acquire),
    Incident::Rejects(Op::Watch),
    Incident::Quarantine,
];

/// Completes when the waiters must have recovered, with the time at which the holders will release.
type Recovered = Shared<BoxFuture<'static, Instant>>;

fn setting(dice: &Dice<'_>) -> Setting {
    let millis = TTL.as_millis() as u64;
    let base = Profile {
        rounds: 0,
        usual_ttl: TTL,
        acquire_interval: Duration::from_millis(400),
        ..Profile::new(millis..millis + 1)
    };
    Setting {
        features: Vec::new(),
        tracks_health: true,
        tells: true,
        late: 0,
        network: Network::Slow,
        ..quiet(dice, dice.one_of(&[1, 3, 3, 3, 5]), TTL, dice.alike(LATECOMER + 1, &base))
    }
}

fn course(world: Arc<World>) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let recovered = cause_incidents(Arc::clone(&world)).boxed().shared();
        let contests = CONTESTS.iter().map(|contest| contest.play(&world, &recovered));
        join(join_all(contests), check_observer(&world, &recovered)).await;
    })
}

async fn cause_incidents(world: Arc<World>) -> Instant {
    for _ in 0..1 + world.below(3) {
        // The first callers arrive meanwhile, and the holders renew.
        world.sim.sleep(TTL / 2 + world.millis(1_000)).await;
        world.dice().one_of(&INCIDENTS).cause(&world).await;
    }

    world.sim.sleep(WAITER_RECOVERY).await;
    world.sim.now() + SPACING / 2
}

impl Incident {
    async fn cause(self, world: &World) {
        let first = world.any_node();
        let majority: Vec<_> = (first..first + world.quorum()).map(|node| node % world.nodes.len()).collect();
        let reset = |node| (0..world.clients.len()).for_each(|client| world.reset(client, node));

        for &node in &majority {
            match self {
                Self::Cut(cut) => world.cut_all(node, cut),
                Self::Rejects(op) => world.reject(node, op),
                Self::Quarantine if world.nodes.len() > 1 => {
                    world.restart_empty(node);
                    // The holders restore their keys with the next renewal.
                    world.sim.sleep(TTL / 2).await;
                }
                Self::Quarantine | Self::Reset => reset(node),
            }
        }

        world.sim.sleep(Duration::from_secs(1) + world.millis(2_000)).await;
        world.mend();

        // A real backend replaces a connection that has lost a message. A simulated request would
        // wait forever.
        if matches!(self, Self::Cut(Cut::RequestsLost | Cut::RepliesLost)) {
            majority.into_iter().for_each(reset);
        }
        world.all_admitted().await;
    }
}

impl Contest {
    async fn play(&self, world: &Arc<World>, recovered: &Recovered) {
        let waiters = self.order.map(|client| self.wait(world, client, recovered));
        let ((), grants) = join(self.hold(world, recovered), join_all(waiters)).await;

        let mut free_at = recovered.clone().await;
        for (client, granted_at) in self.order.into_iter().zip(grants) {
            let Some(granted_at) = granted_at.filter(|&at| follows_promptly(at, free_at)) else {
                let what = format!("client {client} did not get {:?} in its turn", self.name);
                return world.ledger.violate("waiters return", what);
            };
            free_at = granted_at + HOLD_TIME;
        }
    }

    async fn hold(&self, world: &Arc<World>, recovered: &Recovered) {
        let hold = |extra_time: Duration| {
            let env = world.sim.env();
            let release = recovered.clone().then(move |at| env.sleep_until(at + extra_time));
            self.call(world, HOLDER, release.boxed())
        };

        // The second permit stays taken, so that the waiters are served one at a time.
        let second_permit = (self.roles[HOLDER] == Role::Permit).then(|| hold(2 * SPACING));
        join(hold(Duration::ZERO), join_all(second_permit)).await;
    }

    /// Returns the time of the grant.
    async fn wait(&self, world: &Arc<World>, client: usize, recovered: &Recovered) -> Option<Instant> {
        if client == LATECOMER {
            recovered.clone().await;
        } else {
            world.sim.sleep(client as u32 * SPACING).await;
        }

        let env = world.sim.env();
        let work = async move { env.sleep_until(env.now() + HOLD_TIME).await };
        self.call(world, client, work.boxed()).await
    }

    async fn call(&self, world: &World, client: usize, work: BoxFuture<'static, ()>) -> Option<Instant> {
        let process = process_of(world, client);
        let request = self.roles[client].request(self.name);
        world.clients[client].env.run(async move { process.hold_during(request, work).await }).await?
    }
}

impl Role {
    fn request(self, name: &str) -> Request {
        let name = LockName::new(name).expect("a valid name");
        let plain = |target| Request::new(target, TTL, Duration::from_secs(300));
        let lock = Target::new(&name, Kind::Lock);

        match self {
            Self::Writer => plain(lock),
            Self::Reader => plain(Target { mode: LockMode::Shared, ..lock }),
            Self::Retrier => Request { retries: Some(100_000), ..plain(lock) },
            Self::Permit => plain(Target::new(&name, Kind::Semaphore(2))),
            Self::Candidate(priority) => Request { priority, ..plain(Target::new(&name, Kind::Election)) },
        }
    }
}

async fn check_observer(world: &World, recovered: &Recovered) {
    world.sim.sleep(SPACING).await;

    let process = process_of(world, LATECOMER);
    let name = LockName::new(ELECTION).expect("a valid name");
    let observe = async move { process.observe_end_of_term(&name, OBSERVER_INTERVAL).await };
    let seen_at = world.clients[LATECOMER].env.run(observe).await;

    let resigned_at = recovered.clone().await;
    if !seen_at.is_some_and(|at| follows_promptly(at, resigned_at)) {
        world.ledger.violate("waiters return", "the observer was not notified of the resignation".to_owned());
    }
}

fn follows_promptly(time: Instant, released_at: Instant) -> bool {
    (released_at..=released_at + MAX_HANDOVER).contains(&time)
}

fn process_of(world: &World, client: usize) -> Arc<Process> {
    world.first_processes()[client].upgrade().expect("no process of this plan ends early")
}
