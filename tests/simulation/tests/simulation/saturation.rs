//! A client's own traffic on nodes that are distant, unequal or saturated.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, FutureExt as _, join_all};
use redlock::testing::faulty::{Fault, FaultyNode};
use redlock::{AcquireError, Leadership, Lock, LockGuard, Locks, LocksBuilder};
use redlock_simulation::capacity::LimitedNode;

use crate::world::{Client, HOUR, MS, SECOND, World};

/// The round trip in milliseconds, and the requests a second, of each node.
type Layout = [(u32, u32); 3];

const NEAR: Layout = [(2, 1_000); 3];
const FAR: Layout = [(80, 1_000); 3];
const ONE_FAR: Layout = [(2, 3_000), (2, 3_000), (80, 600)];
const ONE_WEAK: Layout = [(2, 3_000), (2, 3_000), (2, 300)];
/// A capacity that no test uses up.
const FAST: u32 = 50_000;

const NODE_TIMEOUT: Duration = Duration::from_millis(500);
const WAIT: Duration = Duration::from_millis(800);
const LEADER_TTL: Duration = Duration::from_secs(2);
/// The TTL of all other locks, whose renewals every node can carry.
const TTL: Duration = Duration::from_secs(30);

/// Nodes, and clients that each have a leader.
struct Fleet {
    leaders: Vec<Leadership>,
    clients: Vec<Client>,
    servers: Vec<Arc<LimitedNode>>,
    world: World,
}

impl Fleet {
    fn start(layout: Layout, clients: usize) -> Self {
        Self::start_with(layout, clients, |builder| builder.ttl(TTL).node_timeout(NODE_TIMEOUT))
    }

    fn start_with(layout: Layout, clients: usize, configure: fn(LocksBuilder) -> LocksBuilder) -> Self {
        let world = World::fresh(layout.len());
        let limit =
            |node: usize| LimitedNode::new(world.nodes[node].clone(), world.sim.env(), layout[node].1);
        let servers: Vec<_> = (0..layout.len()).map(limit).collect();
        let link = |node: usize| {
            let (link, delay) =
                (FaultyNode::new(servers[node].clone(), world.sim.env()), layout[node].0 * MS / 2);
            link.set(Fault::delay(delay, delay));
            link
        };
        let client = |_| {
            let links = (0..layout.len()).map(link).collect();
            world.start(links, |builder| configure(builder).init())
        };
        let clients: Vec<_> = (0..clients).map(client).collect();
        let mut fleet = Self { leaders: Vec::new(), clients, servers, world };
        fleet.leaders = fleet.burst(0..fleet.clients.len(), |locks, index| async move {
            locks.election(format!("leader-{index}")).ttl(LEADER_TTL).campaign().await.unwrap()
        });
        fleet.world.sim.advance(SECOND);
        fleet
    }

    /// Starts a task after each `gap`. The clients take turns.
    fn offer<F: Future<Output: Send> + Send + 'static>(
        &self,
        calls: Range<usize>,
        gap: Duration,
        call: impl Fn(Locks, usize) -> F,
    ) -> BoxFuture<'static, Vec<F::Output>> {
        let tasks = calls.zip(0..).map(|(index, place)| {
            let client = &self.clients[index % self.clients.len()];
            let call = call(client.locks.clone(), index);
            client.env.run(self.world.sim.sleep(gap * place).then(|()| call)).map(Option::unwrap)
        });
        join_all(tasks).boxed()
    }

    fn burst<F: Future<Output: Send> + Send + 'static>(
        &self,
        calls: Range<usize>,
        call: impl Fn(Locks, usize) -> F,
    ) -> Vec<F::Output> {
        self.world.within(HOUR, self.offer(calls, Duration::ZERO, call))
    }

    fn kill_first_node(&self) {
        for client in &self.clients {
            client.links[0].set(Fault::refuse());
            client.links[0].break_connection();
        }
    }

    fn links(&self) -> impl Iterator<Item = &Arc<FaultyNode>> {
        self.clients.iter().flat_map(|client| &client.links)
    }

    fn set_round_trip(&self, time: Duration) {
        self.links().for_each(|link| link.set(Fault::delay(time / 2..time / 2 + MS, time / 2)));
    }

    /// Requires that after `time` no backlog is left, free locks are granted, and no leader was
    /// lost.
    #[track_caller]
    fn assert_recovers_in(&self, time: Duration) {
        self.world.sim.advance(time);
        assert!(self.leaders.iter().all(|leader| leader.term().is_valid()), "a leader was lost");
        let backlogs: Vec<_> = self.servers.iter().map(|server| server.backlog()).collect();
        assert!(backlogs.iter().all(|backlog| *backlog < 50 * MS), "{backlogs:?}");
        let tries = self.burst(1_000_000..1_000_010, cycle);
        assert!(tries.iter().all(Result::is_ok), "{tries:?}");
    }
}

fn named(locks: &Locks, index: usize) -> Lock {
    locks.lock(format!("name-{index}"))
}

async fn hold(locks: Locks, index: usize) -> LockGuard {
    named(&locks, index).wait_at_most(TTL).acquire().await.unwrap()
}

async fn cycle(locks: Locks, index: usize) -> Result<(), AcquireError> {
    named(&locks, index).try_acquire().await.map(|guard| drop(guard.expect("a free lock is busy")))
}

/// Returns the error of a call with this wait limit, if it fails.
async fn error_within(limit: Duration, locks: Locks, index: usize) -> Option<AcquireError> {
    named(&locks, index).wait_at_most(limit).acquire().await.err()
}

/// Defines a module with one test for each list of arguments. Only the first is in the first tier.
macro_rules! cases {
    ($test:ident: $first:ident $first_arguments:tt $(, $case:ident $arguments:tt)+) => {
        mod $test {
            use super::*;
            #[test]
            fn $first() {
                $test $first_arguments;
            }
            $(#[test]
            #[ignore = "second tier: a variant that needs much CPU time"]
            fn $case() {
                $test $arguments;
            })+
        }
    };
}

#[test]
fn call_with_many_names_leaves_capacity_for_others() {
    let fleet = Fleet::start([(2, 300); 3], 1);
    let many = fleet.offer(0..1, MS, |locks, _| {
        Lock::acquire_all((0..600).map(|index| named(&locks, index).wait_at_most(WAIT)).collect::<Vec<_>>())
    });
    let others = fleet.offer(1_000..1_020, 100 * MS, |locks, index| error_within(WAIT, locks, index));

    let errors = fleet.world.within(HOUR, others);
    assert!(errors.iter().all(Option::is_none), "{errors:?}");
    assert_eq!(fleet.world.within(SECOND, many).remove(0).unwrap().len(), 600);
    fleet.assert_recovers_in(4 * SECOND);
}

cases!(dropped_guards_cost_no_lock: far(FAR, 1), one_weak(ONE_WEAK, 1), four_clients(NEAR, 4));

fn dropped_guards_cost_no_lock(layout: Layout, clients: usize) {
    let fleet = Fleet::start(layout, clients);
    drop(fleet.burst(0..2_000, hold));
    fleet.assert_recovers_in(4 * SECOND);
    assert!((0..2_000).all(|index| fleet.world.holders(&format!("name-{index}")) == 0));
}

cases!(
    death_under_load_costs_no_lock: one_far(ONE_FAR, 1), one_weak(ONE_WEAK, 1), four_clients(ONE_FAR, 4)
);

fn death_under_load_costs_no_lock(layout: Layout, clients: usize) {
    let fleet = Fleet::start(layout, clients);
    let load = fleet.offer(100..2_600, MS, cycle);
    fleet.world.sim.advance(1_800 * MS);
    // The slow node may have skipped these locks.
    let guards = fleet.burst(0..20, |locks, index| named(&locks, index).ttl(LEADER_TTL).acquire());
    fleet.kill_first_node();
    let results = fleet.world.within(HOUR, load);
    assert!(results[..1_700].iter().all(Result::is_ok), "the slow node has held up a quorum");
    fleet.assert_recovers_in(3 * SECOND);
    assert!(guards.into_iter().all(|guard| guard.unwrap().is_valid()));
}

#[test]
fn locks_that_a_weak_node_has_skipped_survive_the_death_of_a_fast_one() {
    let fleet = Fleet::start([(2, 3_000), (2, 3_000), (2, 100)], 1);
    let guards = fleet.burst(0..300, |locks, index| named(&locks, index).ttl(4 * SECOND).acquire());
    fleet.world.sim.advance(100 * MS);
    fleet.kill_first_node();

    // The next request shows the failure. The weak node needs nearly the whole TTL to store all
    // keys.
    fleet.burst(10_000..10_001, cycle);
    fleet.world.sim.advance(4 * SECOND);
    let valid = guards.iter().flatten().filter(|guard| guard.is_valid()).count();
    assert_eq!(valid, 300);
}

#[test]
fn node_in_quarantine_causes_no_rounds_that_a_weak_one_would_skip() {
    let fleet = Fleet::start(ONE_WEAK, 1);
    fleet.world.nodes[0].crash_losing_memory();

    let calls = fleet.offer(0..300, 2 * MS, |locks, index| error_within(WAIT, locks, index));
    let served = fleet.world.within(HOUR, calls).iter().filter(|error| error.is_none()).count();
    let requests = fleet.clients[0].links[1].log().len();
    assert!(requests < 5 * served, "{requests} requests for {served} calls");
}

cases!(
    queries_cost_no_lock: far(FAR, 1), one_weak(ONE_WEAK, 1), four_clients(NEAR, 4)
);

fn queries_cost_no_lock(layout: Layout, clients: usize) {
    let fleet = Fleet::start(layout, clients);
    let views = fleet.offer(0..2_000, Duration::ZERO, |locks, index| async move {
        locks.look(format!("name-{index}")).await.unwrap().is_known()
    });
    fleet.world.sim.advance(500 * MS);
    fleet.kill_first_node();
    let unknown = fleet.world.within(10 * SECOND, views).iter().filter(|is_known| !**is_known).count();
    fleet.assert_recovers_in(LEADER_TTL);
    assert_eq!(unknown, 0);
}

cases!(
    tenfold_load_keeps_the_throughput: pairs_of_four_clients(NEAR, 4, 2), near(NEAR, 1, 1), pairs(FAR, 1, 2),
    five_names(NEAR, 1, 5)
);

/// Each call wants `names` free locks. It gets them, or fails in time as overloaded.
fn tenfold_load_keeps_the_throughput(layout: Layout, clients: usize, names: usize) {
    let fleet = Fleet::start(layout, clients);
    // A lock takes an acquire and a release.
    let capacity = layout[0].1 as usize / 2 / names;
    let start = fleet.world.sim.now();
    let calls = fleet.offer(0..25 * capacity, SECOND / 10 / capacity as u32, |locks, index| {
        let env = fleet.world.sim.env();
        async move {
            let each = (0..names).map(|name| named(&locks, index * names + name).wait_at_most(WAIT));
            let began = env.now();
            let result = Lock::acquire_each(each.collect::<Vec<_>>()).await;
            let took = env.now().saturating_since(began);
            assert!(took <= WAIT + NODE_TIMEOUT, "{took:?}");
            result.map(|_| env.now()).map_err(|error| assert!(error.is_overloaded(), "{error}")).ok()
        }
    });
    let last_second = start + 1_500 * MS..start + 2_500 * MS;
    let served =
        fleet.world.within(HOUR, calls).iter().flatten().filter(|at| last_second.contains(at)).count();
    assert!(served * 10 >= capacity * 8, "{served} of {capacity} calls a second");
    fleet.assert_recovers_in(LEADER_TTL);
}

#[test]
#[ignore = "second tier: needs much CPU time"]
fn waiters_and_free_locks_take_turns() {
    let fleet = Fleet::start([(2, 300); 3], 2);
    let guards = fleet.burst(0..800, |_, index| hold(fleet.clients[0].locks.clone(), index));
    let locks = || fleet.clients[1].locks.clone();
    let waiters =
        fleet.offer(0..800, 15 * MS, |_, index| named(&locks(), index).acquire().map(Result::unwrap));
    fleet.world.sim.advance(14 * SECOND);
    let free = fleet.offer(1_000..1_020, 100 * MS, |_, index| cycle(locks(), index));
    fleet.world.within(HOUR, free).into_iter().for_each(Result::unwrap);
    let flood = fleet.offer(2_000..10_000, 5 * MS / 2, |_, index| cycle(locks(), index));
    drop(guards);
    assert_eq!(fleet.world.within(18 * SECOND, waiters).len(), 800);
    fleet.world.within(HOUR, flood);
}

#[test]
fn queries_and_acquires_take_turns() {
    let fleet = Fleet::start([(2, 300); 3], 1);
    let views = fleet.offer(0..1_500, Duration::ZERO, |locks, index| async move {
        locks.look(format!("name-{index}")).await.unwrap().is_known()
    });
    fleet.world.within(HOUR, fleet.offer(0..20, 100 * MS, cycle)).into_iter().for_each(Result::unwrap);
    assert!(fleet.world.within(HOUR, views).into_iter().all(|is_known| is_known));
}

/// The node timeout of the short TTL is hardly longer than the round trip.
#[test]
#[ignore = "second tier: needs much CPU time"]
fn flood_with_a_short_ttl_costs_no_lock() {
    let fleet = Fleet::start_with([(95, 1_000); 3], 1, |builder| builder.ttl(TTL / 3));
    let guards = fleet.burst(0..300, hold);
    let short = |locks, index| named(&locks, index).ttl(2 * SECOND).try_acquire().map(drop);
    fleet.world.within(HOUR, fleet.offer(1_000..6_000, MS, short));
    fleet.world.sim.advance(TTL / 3);
    assert_eq!(guards.iter().filter(|guard| !guard.is_valid()).count(), 0);
    assert!(fleet.leaders[0].term().is_valid());
}

#[test]
#[ignore = "second tier: needs much CPU time"]
fn far_node_serves_bursts_after_a_near_one_dies() {
    let fleet = Fleet::start([(1, FAST), (1, FAST), (80, FAST)], 1);
    let quiet = fleet.offer(0..60, 50 * MS, cycle);
    fleet.world.sim.advance(SECOND);
    fleet.kill_first_node();
    fleet.world.within(HOUR, quiet);
    for first in [1_000, 2_000] {
        assert_eq!(fleet.burst(first..first + 1_000, cycle).iter().flatten().count(), 1_000);
        fleet.assert_recovers_in(LEADER_TTL);
    }
}

#[test]
fn many_queries_take_few_round_trips() {
    let fleet = Fleet::start([(80, FAST); 3], 1);
    let began = fleet.world.sim.now();
    fleet.burst(0..500, |locks, index| async move {
        let leader = locks.election(format!("leader-{index}")).leader().await.unwrap();
        assert_eq!(leader.is_some(), index == 0);
    });
    assert!(fleet.world.since(began) < 4 * 80 * MS, "{:?}", fleet.world.since(began));
}

cases!(
    slower_route_costs_no_calls: near_target(55, WAIT), short_limit(100, 150 * MS), third_of_timeout(160, WAIT)
);

fn slower_route_costs_no_calls(round_trip: u32, limit: Duration) {
    let fleet = Fleet::start([(2, FAST); 3], 1);
    let guards = fleet.burst(0..300, |locks, index| named(&locks, index).ttl(4 * SECOND).acquire());
    let calls = fleet.offer(1_000..1_900, 5 * MS, |locks, index| error_within(limit, locks, index));
    for step in 1..=10 {
        fleet.world.sim.advance(50 * MS);
        fleet.set_round_trip(MS * round_trip * step / 10);
    }
    // These calls begin 2 s after the change, or later.
    let failed = fleet.world.within(HOUR, calls)[500..].iter().flatten().count();
    assert!(failed <= 4, "{failed} of 400 calls have failed");
    assert!(guards.into_iter().all(|guard| guard.unwrap().is_valid()));
    fleet.assert_recovers_in(SECOND);
}

cases!(varying_delay_costs_no_calls:
    alternating_routes(&[(140..141, 850), (2..3, 150)]),
    bursts(&[(140..141, 600), (2..3, 600)]),
    jitter(&[(2..140, 1_000)])
);

/// The phases repeat. Each has a range of round trips and a length, in milliseconds.
fn varying_delay_costs_no_calls(phases: &[(Range<u32>, u32)]) {
    let fleet = Fleet::start([(2, FAST); 3], 1);
    let calls = fleet.offer(0..600, 5 * MS, |locks, index| error_within(400 * MS, locks, index));
    fleet.world.sim.advance(100 * MS);
    for (round_trips, length) in phases.iter().cycle().take(6) {
        let delay = Fault::delay(round_trips.start * MS..round_trips.end * MS, Duration::ZERO);
        fleet.links().for_each(|link| link.set(delay.clone()));
        fleet.world.sim.advance(*length * MS);
    }
    let failed = fleet.world.within(HOUR, calls).iter().flatten().count();
    assert!(failed <= 6, "{failed} of 600 calls have failed");
    fleet.assert_recovers_in(SECOND);
}

/// One slow reply widens the windows, but only until the queue shows that the nodes are saturated.
#[test]
#[ignore = "second tier: needs much CPU time"]
fn overload_after_a_stall_keeps_a_short_queue() {
    let fleet = Fleet::start(NEAR, 1);
    fleet.set_round_trip(200 * MS);
    fleet.burst(10_000..10_001, cycle);
    fleet.set_round_trip(2 * MS);
    let calls = fleet.offer(0..2_500, MS, |locks, index| error_within(WAIT, locks, index));
    for step in 0..50 {
        fleet.world.sim.advance(50 * MS);
        let (backlog, limit) = (fleet.servers[0].backlog(), if step < 40 { 300 * MS } else { 100 * MS });
        assert!(backlog < limit, "{backlog:?} at step {step}");
    }
    fleet.world.within(HOUR, calls);
    fleet.assert_recovers_in(SECOND);
}

#[test]
#[ignore = "second tier: needs much CPU time"]
fn busy_clients_do_not_take_their_queue_for_distance() {
    let fleet = Fleet::start(NEAR, 8);
    let calls = fleet.offer(0..5_000, MS, |locks, index| error_within(WAIT, locks, index));
    fleet.world.sim.advance(2 * SECOND);
    for _ in 0..60 {
        fleet.world.sim.advance(50 * MS);
        let backlog = fleet.servers[0].backlog();
        assert!(backlog < NODE_TIMEOUT / 2, "{backlog:?}");
    }
    fleet.world.within(HOUR, calls);
    fleet.assert_recovers_in(SECOND);
}

cases!(stall_is_no_overload: long_limit(800 * MS, SECOND), short_limit(400 * MS, 150 * MS));

fn stall_is_no_overload(stall: Duration, limit: Duration) {
    let fleet = Fleet::start([(2, FAST); 3], 1);
    let calls = fleet.offer(0..400, 5 * MS, |locks, index| error_within(limit, locks, index));
    fleet.world.sim.advance(500 * MS);
    fleet.links().for_each(|link| link.hang());
    fleet.world.sim.advance(stall);
    fleet.links().for_each(|link| link.resume());
    let errors: Vec<_> = fleet.world.within(HOUR, calls).into_iter().flatten().collect();
    assert_eq!(errors.is_empty(), limit > stall, "{:?}", errors.first());
    errors.iter().for_each(|error| assert!(!error.is_overloaded(), "{error}"));
}
