//! Clocks of nodes that jump, run fast, or stand still with their server.

use std::thread;
use std::time::{Duration, Instant};

use futures::executor::block_on;
use redlock_testkit::network::Direction;
use redlock_testkit::support::LIMIT;

use super::fixture::{KEY, NAME, build_client};
use super::{
    Finding, Fixture, Result, Scenario, check_exclusion_after, check_refused_until_expiry, join_client,
    scenario,
};
use crate::fleet::Action;

pub(super) const SCENARIOS: &[Scenario] = &[
    scenario("clock-jump", clock_jump)
        .about(
            "a node whose clock is set ahead lets a lock expire early, \
             and with a node that never had it makes a quorum",
        )
        .source("Kleppmann 2016")
        .patient()
        .kills(&["clock_guard"])
        .not_in_containers(),
    scenario("clocks-jump-together", clocks_jump_together)
        .about("one wrong time source advances all clocks, and the lock expires early on every node")
        .source("Kleppmann 2016")
        .patient()
        .kills(&["own_clock"])
        .not_in_containers(),
    scenario("fast-nodes", fast_nodes)
        .about(
            "a holder believes in its lock for its whole TTL, \
             and nodes whose clocks run faster have let it expire",
        )
        .source("Redis' own page (the drift); redsync, pottery and Redisson, which allow for none")
        .ttl(3_000)
        .kills(&["drift_allowance"])
        .not_in_containers()
        .needs_real_time(),
    scenario("memcached-clock-jump", memcached_clock_jump)
        .about("the machine's wall clock is set ahead, and locks end by it")
        .source("Kleppmann 2016; memcached counts by a monotonic clock")
        .on("memcached")
        .patient(),
    scenario("memcached-stopped", memcached_stopped)
        .about("a paused server executes queued requests with its stale clock, and the lock expires early")
        .source("our own experiments: with relative exptimes two holders in 5 of 5 tries")
        .on("memcached")
        .nodes(1)
        .kills(&["stale_deadline"])
        .needs_real_time(),
];

fn clock_jump(fixture: &Fixture) -> Result {
    check_exclusion_after(fixture, || {
        // Imitates an acquire that did not reach the last node.
        fixture.command(2, &["DEL", KEY])?;
        fixture.act(0, Action::ClockForward(2 * fixture.ttl()))
    })
}

fn clocks_jump_together(fixture: &Fixture) -> Result {
    // The holder gives the lock up as soon as it has seen the clocks.
    check_exclusion_after(fixture, || {
        fixture.act_on(0..fixture.nodes(), Action::ClockForward(2 * fixture.ttl()))
    })
}

/// Allows an error of 2.5 % for each clock, which makes the effect long enough to observe.
const DRIFT_FACTOR: f64 = 0.05;
/// 4 %, which is within the drift factor.
const RATE_ERROR_PPM: i32 = 40_000;

fn fast_nodes(fixture: &Fixture) -> Result {
    let locks = build_client(fixture.builder(0)?.drift_factor(DRIFT_FACTOR))?;
    let other = build_client(fixture.builder(1)?.drift_factor(DRIFT_FACTOR))?;

    fixture.act_on(0..fixture.nodes(), Action::ClockRate(RATE_ERROR_PPM))?;
    let guard = fixture.acquire_unrenewed(&locks)?;
    check_refused_until_expiry(&guard, &other)
}

fn memcached_clock_jump(fixture: &Fixture) -> Result {
    check_exclusion_after(fixture, || fixture.act_on(0..3, Action::ClockForward(2 * fixture.ttl())))
}

/// The length of the server's pause. A TTL that starts at its stale clock would end this much too
/// early.
const PAUSE_LENGTH: Duration = Duration::from_millis(2_200);

/// A resumed memcached updates its clock in one thread, and runs requests in another.
/// On a busy machine, the request comes first only half of the time.
/// So this many servers are paused side by side, each with its own clients.
const PAUSED_SERVERS: usize = 12;

fn memcached_stopped(fixture: &Fixture) -> Result {
    const ONE_SERVER: Scenario = scenario("memcached-stopped", acquire_during_pause).on("memcached").nodes(1);

    let others = [(); PAUSED_SERVERS - 1].map(|()| {
        let program = fixture.program().to_owned();
        let protections = fixture.protections();
        thread::spawn(move || Ok(ONE_SERVER.play("process", &program, protections)?.finding))
    });
    let own = acquire_during_pause(fixture);

    // Every thread must have stopped its server before this returns.
    let others = others.map(|other| join_client(other)?);

    for result in [own].into_iter().chain(others) {
        let finding = result?;
        if !finding.is_good() {
            return Ok(finding);
        }
    }
    Ok(Finding::Good)
}

fn acquire_during_pause(fixture: &Fixture) -> Result {
    let locks = fixture.client(0)?;
    let other = fixture.client(1)?;

    fixture.act(0, Action::Pause)?;
    let paused = Instant::now();
    fixture.eventually("its clock is late", || Ok(paused.elapsed() > PAUSE_LENGTH))?;

    // The proxy holds the request back for a moment, which shows when it is passed on to the
    // server.
    let lock = locks.lock(NAME).renew_at_most(Duration::from_nanos(1)).wait_at_most(LIMIT);
    let proxy = fixture.proxy(0, 0);
    proxy.cut(Direction::Requests);
    let acquiring = thread::spawn(move || block_on(lock.acquire()));
    fixture.eventually("the client has asked", || Ok(proxy.waiting() > 0))?;
    proxy.mend();
    fixture.eventually("its request has queued up", || Ok(proxy.waiting() == 0))?;

    fixture.act(0, Action::Resume)?;
    let guard = join_client(acquiring)??;
    check_refused_until_expiry(&guard, &other)
}
