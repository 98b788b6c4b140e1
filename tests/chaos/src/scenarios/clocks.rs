//! Clocks of nodes that jump, run fast, or stand still with their server.

use std::thread;
use std::time::{Duration, Instant};

use futures::executor::block_on;
use redlock_testkit::network::Direction;
use redlock_testkit::support::LIMIT;

use super::scene::{KEY, NAME, built};
use super::{Result, Scenario, Scene, SceneError, gets_in, joined, scenario, two_hold};
use crate::fleet::Action;

pub(super) const SCENARIOS: &[Scenario] = &[
    scenario("clock-jump", clock_jump)
        .about("a node whose clock is set ahead lets a lock expire early, and with a node that never had it makes a quorum")
        .source("Kleppmann 2016")
        .patient().kills(&["clock_guard"]),
    scenario("clocks-jump-together", clocks_jump_together)
        .about("one wrong time source advances all clocks, and the lock expires early on every node")
        .source("Kleppmann 2016")
        .patient().kills(&["own_clock"]),
    scenario("fast-nodes", fast_nodes)
        .about("a holder believes in its lock for its whole TTL, and nodes whose clocks run faster have let it expire")
        .source("Redis' own page (the drift); redsync, pottery and Redisson, which allow for none")
        .ttl(3_000).kills(&["drift_allowance"]),
    scenario("memcached-clock-jump", |scene| {
        two_hold(scene, || scene.act_on(0..3, Action::ClockForward(2 * scene.ttl())))
    })
        .about("the machine's wall clock is set ahead, and locks end by it")
        .source("Kleppmann 2016; memcached counts by a monotonic clock")
        .on("memcached")
        .patient(),
    scenario("memcached-stopped", memcached_stopped)
        .about("a paused server executes queued requests with its stale clock, and the lock expires early")
        .source("our own experiments: with relative exptimes two holders in 5 of 5 tries")
        .on("memcached").nodes(1).kills(&["stale_deadline"]),
];

fn clock_jump(scene: &Scene) -> Result {
    two_hold(scene, || {
        // Imitates an acquire that did not reach the last node.
        scene.command(2, &["DEL", KEY])?;
        scene.act(0, Action::ClockForward(2 * scene.ttl()))
    })
}

fn clocks_jump_together(scene: &Scene) -> Result {
    // The holder gives the lock up as soon as it has seen the clocks.
    two_hold(scene, || scene.act_on(0..scene.nodes(), Action::ClockForward(2 * scene.ttl())))
}

/// Allows an error of 2.5 % for each clock, which makes the effect long enough to observe.
const DRIFT_FACTOR: f64 = 0.05;
/// 4 %, which is within the drift factor.
const RATE: i32 = 40_000;

fn fast_nodes(scene: &Scene) -> Result {
    let locks = |client| Ok::<_, SceneError>(built(scene.builder(client)?.drift_factor(DRIFT_FACTOR))?);
    let (locks, other) = (locks(0)?, locks(1)?);
    scene.act_on(0..scene.nodes(), Action::ClockRate(RATE))?;
    let guard = scene.hold(&locks)?;
    gets_in(&guard, &other)
}

/// The length of the server's pause. A TTL that starts at its stale clock would end this much too early.
const STANDS_STILL: Duration = Duration::from_millis(2_200);

/// A resumed memcached updates its clock in one thread, and runs requests in another. On a busy machine, the request
/// comes first only half of the time. So this many servers are paused side by side, each with its own clients.
const PAUSED_SERVERS: usize = 12;

fn memcached_stopped(scene: &Scene) -> Result {
    const ONE: Scenario = scenario("memcached-stopped", acquire_during_pause).on("memcached").nodes(1);
    let others = [(); PAUSED_SERVERS - 1].map(|()| {
        let (program, protections) = (scene.program().to_owned(), scene.protections());
        thread::spawn(move || Ok(ONE.play("process", &program, protections)?.finding))
    });
    let own = acquire_during_pause(scene);
    let others = others.map(|other| joined(other)?);
    others.into_iter().try_fold(own?, |worst, other| if worst.is_good() { other } else { Ok(worst) })
}

fn acquire_during_pause(scene: &Scene) -> Result {
    let (locks, other) = (scene.locks(0)?, scene.locks(1)?);
    scene.act(0, Action::Pause)?;
    let paused = Instant::now();
    scene.eventually("its clock is late", || Ok(paused.elapsed() > STANDS_STILL))?;
    let lock = locks.lock(NAME).renew_at_most(Duration::from_nanos(1)).wait_at_most(LIMIT);
    let proxy = scene.proxy(0, 0);
    proxy.cut(Direction::Requests);
    let acquiring = thread::spawn(move || block_on(lock.acquire()));
    scene.eventually("the client has asked", || Ok(proxy.waiting() > 0))?;
    proxy.mend();
    scene.eventually("its request has queued up", || Ok(proxy.waiting() == 0))?;
    scene.act(0, Action::Resume)?;
    let guard = joined(acquiring)??;
    gets_in(&guard, &other)
}
