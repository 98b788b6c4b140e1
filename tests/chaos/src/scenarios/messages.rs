//! Requests and replies that are late, lost, or overtake each other.

use std::thread;
use std::time::Duration;

use futures::FutureExt as _;
use futures::executor::block_on;
use redlock::Instant;
use redlock::testing::faulty::{Fault, FaultyNode, Op};
use redlock_testkit::moved_env::MovedEnv;
use redlock_testkit::network::{Direction, Proxy};
use redlock_testkit::support::LIMIT;

use super::fixture::{KEY, NAME, NODE_TIMEOUT, arrivals, build_client};
use super::{
    Finding, Fixture, Result, Scenario, Unplayed, bad_if, check_no_overlap, check_refused, join_client,
    scenario,
};
use crate::fleet::Action;

pub(super) const SCENARIOS: &[Scenario] = &[
    scenario("late-replies", late_replies)
        .about(
            "a client that was busy while the replies came is handed a lock that has expired, \
             and that another holds",
        )
        .source("Kleppmann 2016 and antirez' answer (read the clock again); node-redlock and Redisson do not")
        .ttl(3_000)
        .kills(&["validity_check"])
        .needs_real_time(),
    scenario("late-extension", late_extension)
        .about("a lost lock becomes valid again when the replies to its renewal arrive late")
        .source("pottery (an extension skips the check of the validity)")
        .ttl(900)
        .kills(&["extend_in_time"])
        .needs_real_time(),
    scenario("delayed-request", delayed_request)
        .about("paused nodes execute the request of a dead client, which blocks the lock")
        .source("Kleppmann 2016 (delayed packets); a stopped server runs what its kernel has queued up")
        .kills(&["stale_deadline"])
        .needs_real_time(),
    scenario("late-release", late_release)
        .about("the late release of one holder deletes the lock of the next, and a third one gets in")
        .source("Redis' own page (compare and delete); due, whose token is the locker's")
        .patient()
        .kills(&["release_owner_check"]),
    scenario("earlier-round", earlier_round)
        .about(
            "the late release of a round that failed deletes the lock that the next round of the same \
             client has got",
        )
        .source("due and others, which draw one token an acquisition; our own randomized checker")
        .nodes(1)
        .kills(&["fresh_owner"])
        .needs_real_time(),
    scenario("lost-reply", lost_reply)
        .about(
            "a client whose replies were lost leaves its keys behind, \
             which block everybody and its own next try",
        )
        .source("node-redlock (blocks itself); due, redlock-rs")
        .ttl(8_000)
        .kills(&["release_unknown"])
        .needs_real_time(),
    scenario("overtaken", overtaken)
        .about("a release overtakes its acquire on another connection, and the lock that comes late stays")
        .source("redsync and pottery (pools of connections: DEL ahead of SET)")
        .kills(&["release_unknown"])
        .needs_real_time(),
    scenario("dropped-acquire", dropped_acquire)
        .about("an acquire that was cancelled half-way leaves its keys behind")
        .source("rslock (a dropped future leaks), redsync (the clean-up is cancelled too), pottery")
        .patient()
        .kills(&["adopt_stragglers"]),
];

/// This is shorter than the timeout of a silent connection.
const SHORT_TTL: Duration = Duration::from_millis(500);

/// This outlasts every scenario.
const TIMER_DELAY: Duration = Duration::from_secs(30);

fn late_replies(fixture: &Fixture) -> Result {
    let env = MovedEnv::new();
    let builder = fixture.builder(0)?.env(env.clone());

    // Without fencing there is no second round, so the late replies decide.
    let locks = build_client(builder.fencing(false))?;
    let other = build_client(fixture.builder(1)?.fencing(false))?;

    fixture.cut(0, Direction::Replies);
    env.delay_timers(TIMER_DELAY);
    let lock = locks.lock(NAME).ttl(SHORT_TTL);
    let acquiring = thread::spawn(move || block_on(lock.try_acquire()));
    fixture.eventually("the replies are on their way", || {
        Ok(fixture.nodes_with_lock()? == fixture.nodes()
            && fixture.proxies(0).all(|proxy| proxy.waiting() > 0))
    })?;

    // The rival gets the lock when the first client's keys have expired.
    let rival = fixture.acquire(&other)?;

    // The timer of the round stays delayed, but the backoff after the round must be punctual.
    env.delay_timers(Duration::ZERO);
    fixture.proxies(0).for_each(Proxy::mend);

    let attempt = join_client(acquiring)?;
    bad_if(
        rival.is_valid() && matches!(attempt, Ok(Some(_))),
        "a client is handed a lock that another one holds",
    )
}

fn late_extension(fixture: &Fixture) -> Result {
    let env = MovedEnv::new();
    let locks = build_client(fixture.builder(0)?.env(env.clone()))?;

    // Delays the timers for the renewal and the expiry.
    env.delay_timers(TIMER_DELAY);
    let guard = fixture.acquire(&locks)?;

    // The client closes a connection that is silent for a second.
    fixture.eventually("it is time to extend", || Ok(guard.remaining() < fixture.ttl() / 2))?;
    fixture.cut(0, Direction::Replies);
    let end = guard.valid_until();

    let revived = thread::scope(|scope| {
        let extending = scope.spawn(|| block_on(guard.extend()));
        let waited = fixture.eventually("the validity has ended", || Ok(!guard.is_valid()));
        fixture.proxies(0).for_each(Proxy::mend);

        let extended = extending.join().map_err(|_| "a client has panicked")?;
        waited.map(|()| extended.is_ok() || guard.is_valid())
    })?;

    let extra_time = guard.valid_until().saturating_since(end);
    bad_if(revived, format!("a lock that was over goes on for {extra_time:.0?}"))
}

fn delayed_request(fixture: &Fixture) -> Result {
    let locks = fixture.client(0)?;
    let before = [fixture.requests_run(0)?, fixture.requests_run(1)?];

    fixture.act_on(0..2, Action::Pause)?;
    let sent_at = Instant::now();
    let lock = locks.lock(NAME);
    let acquiring = thread::spawn(move || block_on(lock.try_acquire()));
    fixture.eventually("the requests have left the client", || {
        Ok(fixture.has_lock(2)? && (0..2).all(|node| fixture.proxy(0, node).waiting() == 0))
    })?;

    // No later request arrives, as if the client had died.
    fixture.cut(0, Direction::Requests);
    drop(join_client(acquiring)?);
    fixture.eventually("the deadline has passed", || {
        Ok(Instant::now().saturating_since(sent_at) > 2 * NODE_TIMEOUT)
    })?;

    fixture.act_on(0..2, Action::Resume)?;
    fixture.eventually("the nodes have run what had queued up", || {
        Ok(fixture.requests_run(0)? > before[0] && fixture.requests_run(1)? > before[1])
    })?;

    let stale_grants = usize::from(fixture.has_lock(0)?) + usize::from(fixture.has_lock(1)?);
    bad_if(
        stale_grants > 0,
        format!("{stale_grants} of 3 nodes have granted the lock to a client that has gone"),
    )
}

fn late_release(fixture: &Fixture) -> Result {
    let locks = fixture.client(0)?;
    let second = fixture.client(1)?;
    let third = fixture.client(2)?;
    let guard = fixture.acquire(&locks)?;
    fixture.await_lock_everywhere()?;

    fixture.cut(0, Direction::Requests);
    drop(guard);

    // The lock expires while its releases are held up.
    for node in 0..fixture.nodes() {
        fixture.command(node, &["PEXPIRE", KEY, "0"])?;
    }

    let guard = fixture.acquire_unrenewed(&second)?;

    fixture.mend(0)?;
    if block_on(locks.shutdown(LIMIT)).unsettled > 0 {
        return Err(Unplayed::NotWithin("the releases have arrived").into());
    }

    check_refused(fixture, &guard, &third.lock(NAME))
}

/// The delay of the first round's release.
const RELEASE_DELAY: Duration = Duration::from_millis(1_500);

fn earlier_round(fixture: &Fixture) -> Result {
    let (locks, links) = fixture.client_over_links(0)?;
    let other = fixture.client(1)?;

    links[0].next(Op::Acquire, Fault::drop_reply());
    links[0].next(Op::Release, Fault::delay(RELEASE_DELAY, Duration::ZERO));

    // A renewal would detect the loss, and hide the overlap.
    let lock = locks.lock(NAME).renew_at_most(Duration::from_nanos(1)).wait_at_most(LIMIT);
    let sent_at = Instant::now();
    let acquiring = thread::spawn(move || block_on(lock.acquire()));
    fixture.eventually("the first round is given up", || {
        Ok(Instant::now().saturating_since(sent_at) > NODE_TIMEOUT * 3 / 2)
    })?;

    // Later requests use a new connection.
    links[0].break_connection();
    let guard = join_client(acquiring)??;

    fixture.eventually("the slow release of the first round has arrived", || {
        Ok(has_delivered_late_release(&links[0]))
    })?;

    // The link has passed that release on, but the server may not have run it yet.
    match fixture.keep_trying(&other.lock(NAME)) {
        Some(rival) => check_no_overlap(&guard, &rival),
        None => Ok(Finding::Good),
    }
}

fn has_delivered_late_release(link: &FaultyNode) -> bool {
    let Some(first_acquire) = arrivals(link, Op::Acquire).first().copied() else { return false };

    // The release was sent again when the connection broke, and that copy arrives at once.
    arrivals(link, Op::Release).iter().any(|at| at.saturating_since(first_acquire) >= RELEASE_DELAY)
}

/// This timeout leaves a busy machine enough time to cut the proxies.
const LOST_REPLY_TIMEOUT: Duration = Duration::from_millis(900);

fn lost_reply(fixture: &Fixture) -> Result {
    let locks = build_client(fixture.builder(0)?.node_timeout(LOST_REPLY_TIMEOUT))?;

    for proxy in fixture.proxies(0) {
        proxy.lose_reply_to("EVALSHA").may_miss("the wait below reports a miss as an error, not as a panic");
    }

    let lock = locks.lock(NAME);
    let acquiring = thread::spawn(move || block_on(lock.try_acquire()));
    fixture.eventually("the replies are lost", || {
        Ok(fixture.proxies(0).all(|proxy| !proxy.is_losing_a_reply()))
    })?;

    // The releases that follow are blocked too.
    fixture.cut(0, Direction::Requests);
    drop(join_client(acquiring)?);
    let failed_at = Instant::now();
    fixture.eventually("the releases are given up", || {
        Ok(Instant::now().saturating_since(failed_at) > LOST_REPLY_TIMEOUT)
    })?;

    fixture.proxies(0).for_each(Proxy::reset);
    fixture.proxies(0).for_each(Proxy::mend);
    fixture.check_no_key_left(&locks)
}

fn overtaken(fixture: &Fixture) -> Result {
    let (locks, links) = fixture.client_over_links(0)?;
    for link in &links {
        link.set_for(Op::Acquire, Fault::delay(Duration::from_millis(150), Duration::ZERO));
    }

    let lock = locks.lock(NAME);
    let mut acquiring = Box::pin(lock.try_acquire());

    // The first poll sends the request.
    let early_result = (&mut acquiring).now_or_never();
    for link in &links {
        link.break_connection();
    }

    let result = early_result.unwrap_or_else(|| block_on(acquiring));
    if let Ok(Some(_)) = result {
        return Err("a broken connection has brought a lock".into());
    }

    fixture.eventually("the acquire has arrived everywhere", || {
        Ok(links.iter().all(|link| !arrivals(link, Op::Acquire).is_empty()))
    })?;

    fixture.check_no_key_left(&locks)
}

fn dropped_acquire(fixture: &Fixture) -> Result {
    let locks = fixture.client(0)?;
    fixture.cut(0, Direction::Replies);

    let lock = locks.lock(NAME);
    let mut acquiring = Box::pin(lock.try_acquire());
    if (&mut acquiring).now_or_never().is_some() {
        return Err("an acquire ended without any reply".into());
    }

    fixture.eventually("the nodes have granted", || Ok(fixture.nodes_with_lock()? == fixture.nodes()))?;

    drop(acquiring);
    fixture.proxies(0).for_each(Proxy::mend);
    fixture.check_no_key_left(&locks)
}
