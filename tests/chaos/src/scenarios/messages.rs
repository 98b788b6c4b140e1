//! Requests and replies that are late, lost, or overtake each other.

use std::thread;
use std::time::Duration;

use futures::FutureExt as _;
use futures::executor::block_on;
use redlock::Instant;
use redlock::testing::faulty::{Fault, Op};
use redlock_testkit::moved_env::MovedEnv;
use redlock_testkit::network::{Direction, Proxy};
use redlock_testkit::support::LIMIT;

use super::scene::{KEY, NAME, PATIENCE, arrivals, built};
use super::{Finding, Result, Scenario, Scene, Unplayed, bad_if, both_hold, joined, keeps_out, scenario};
use crate::fleet::Action;

pub(super) const SCENARIOS: &[Scenario] = &[
    scenario("late-replies", late_replies)
        .about("a client that was busy while the replies came is handed a lock that has expired, and that another holds")
        .source("Kleppmann 2016 and antirez' answer (read the clock again); node-redlock and Redisson do not")
        .ttl(3_000).kills(&["validity_check"]),
    scenario("late-extension", late_extension)
        .about("a lost lock becomes valid again when the replies to its renewal arrive late")
        .source("pottery (an extension skips the check of the validity)")
        .ttl(900).kills(&["extend_in_time"]),
    scenario("delayed-request", delayed_request)
        .about("paused nodes execute the request of a dead client, which blocks the lock")
        .source("Kleppmann 2016 (delayed packets); a stopped server runs what its kernel has queued up")
        .kills(&["stale_deadline"]),
    scenario("late-release", late_release)
        .about("the late release of one holder deletes the lock of the next, and a third one gets in")
        .source("Redis' own page (compare and delete); due, whose token is the locker's")
        .patient().kills(&["release_owner_check"]),
    scenario("earlier-round", earlier_round)
        .about("the late release of a round that failed deletes the lock that the next round of the same client has got")
        .source("due and others, which draw one token an acquisition; our own randomized checker")
        .nodes(1).kills(&["fresh_owner"]),
    scenario("lost-reply", lost_reply)
        .about("a client whose replies were lost leaves its keys behind, which block everybody and its own next try")
        .source("node-redlock (blocks itself); due, redlock-rs")
        .ttl(8_000).kills(&["release_unknown"]),
    scenario("overtaken", overtaken)
        .about("a release overtakes its acquire on another connection, and the lock that comes late stays")
        .source("redsync and pottery (pools of connections: DEL ahead of SET)")
        .kills(&["release_unknown"]),
    scenario("dropped-acquire", dropped_acquire)
        .about("an acquire that was cancelled half-way leaves its keys behind")
        .source("rslock (a dropped future leaks), redsync (the clean-up is cancelled too), pottery")
        .patient().kills(&["adopt_stragglers"]),
];

/// This is shorter than the timeout of a silent connection.
const SHORT: Duration = Duration::from_millis(500);

/// This outlasts every scenario.
const TIMER_DELAY: Duration = Duration::from_secs(30);

fn late_replies(scene: &Scene) -> Result {
    let env = MovedEnv::new();
    let builder = scene.builder(0)?.env(env.clone());
    // Without fencing there is no second round, so the late replies decide.
    let locks = built(builder.fencing(false))?;
    let other = built(scene.builder(1)?.fencing(false))?;
    scene.cut(0, Direction::Replies);
    env.delay_timers(TIMER_DELAY);
    let lock = locks.lock(NAME).ttl(SHORT);
    let acquiring = thread::spawn(move || block_on(lock.try_acquire()));
    scene.eventually("the replies are on their way", || {
        Ok(scene.with_lock()? == scene.nodes() && scene.proxies(0).all(|proxy| proxy.waiting() > 0))
    })?;
    let rival = scene.acquire(&other)?;
    // The timer of the round stays delayed, but the backoff after the round must be punctual.
    env.delay_timers(Duration::ZERO);
    scene.proxies(0).for_each(Proxy::mend);
    let handed_out = joined(acquiring)?;
    bad_if(
        rival.is_valid() && matches!(handed_out, Ok(Some(_))),
        "a client is handed a lock that another one holds",
    )
}

fn late_extension(scene: &Scene) -> Result {
    let env = MovedEnv::new();
    let locks = built(scene.builder(0)?.env(env.clone()))?;
    // Delays the timers for the renewal and the expiry.
    env.delay_timers(TIMER_DELAY);
    let guard = scene.acquire(&locks)?;
    // The client closes a connection that is silent for a second.
    scene.eventually("it is time to extend", || Ok(guard.remaining() < scene.ttl() / 2))?;
    scene.cut(0, Direction::Replies);
    let end = guard.valid_until();
    let revived = thread::scope(|scope| {
        let extending = scope.spawn(|| block_on(guard.extend()));
        let over = scene.eventually("the validity has ended", || Ok(!guard.is_valid()));
        scene.proxies(0).for_each(Proxy::mend);
        let extended = extending.join().map_err(|_| "a client has panicked")?;
        over.map(|()| extended.is_ok() || guard.is_valid())
    })?;
    let by = guard.valid_until().saturating_since(end);
    bad_if(revived, format!("a lock that was over goes on for {by:.0?}"))
}

fn delayed_request(scene: &Scene) -> Result {
    let locks = scene.locks(0)?;
    let run = |node| scene.requests_run(node);
    let before = [run(0)?, run(1)?];
    scene.act_on(0..2, Action::Pause)?;
    let asked = Instant::now();
    let lock = locks.lock(NAME);
    let acquiring = thread::spawn(move || block_on(lock.try_acquire()));
    scene.eventually("the requests have left the client", || {
        Ok(scene.has_lock(2)? && (0..2).all(|node| scene.proxy(0, node).waiting() == 0))
    })?;
    // No later request arrives, as if the client had died.
    scene.cut(0, Direction::Requests);
    drop(joined(acquiring)?);
    scene.eventually("the deadline has passed", || {
        Ok(Instant::now().saturating_since(asked) > 2 * PATIENCE)
    })?;
    scene.act_on(0..2, Action::Resume)?;
    scene.eventually("the nodes have run what had queued up", || {
        Ok(run(0)? > before[0] && run(1)? > before[1])
    })?;
    let ghosts = [scene.has_lock(0)?, scene.has_lock(1)?].into_iter().filter(|&has| has).count();
    bad_if(ghosts > 0, format!("{ghosts} of 3 nodes have granted the lock to a client that has gone"))
}

fn late_release(scene: &Scene) -> Result {
    let (locks, second, third) = (scene.locks(0)?, scene.locks(1)?, scene.locks(2)?);
    let guard = scene.acquire(&locks)?;
    scene.await_lock_everywhere()?;
    scene.cut(0, Direction::Requests);
    drop(guard);
    // The lock expires while its releases are held up.
    (0..scene.nodes()).try_for_each(|node| scene.command(node, &["PEXPIRE", KEY, "0"]).map(drop))?;
    let guard = scene.hold(&second)?;
    scene.mend(0)?;
    if block_on(locks.shutdown(LIMIT)).unsettled > 0 {
        return Err(Unplayed::NotWithin("the releases have arrived").into());
    }
    keeps_out(scene, &guard, &third.lock(NAME))
}

/// The delay of the first round's release.
const LATE: Duration = Duration::from_millis(1_500);

fn earlier_round(scene: &Scene) -> Result {
    let (locks, links) = scene.locks_over_links(0)?;
    let other = scene.locks(1)?;
    links[0].next(Op::Acquire, Fault::drop_reply());
    links[0].next(Op::Release, Fault::delay(LATE, Duration::ZERO));
    // A renewal would detect the loss, and hide the overlap.
    let lock = locks.lock(NAME).renew_at_most(Duration::from_nanos(1)).wait_at_most(LIMIT);
    let asked = Instant::now();
    let acquiring = thread::spawn(move || block_on(lock.acquire()));
    scene.eventually("the first round is given up", || {
        Ok(Instant::now().saturating_since(asked) > PATIENCE * 3 / 2)
    })?;
    // Later requests use a new connection.
    links[0].break_connection();
    let guard = joined(acquiring)??;
    // The release was sent again when the connection broke, and that copy arrives at once.
    scene.eventually("the slow release of the first round has arrived", || {
        let begun = arrivals(&links[0], Op::Acquire).first().copied();
        let is_slow = |at: &Instant| begun.is_some_and(|begun| at.saturating_since(begun) >= LATE);
        Ok(arrivals(&links[0], Op::Release).iter().any(is_slow))
    })?;
    let rival = scene.take(&other);
    rival.map_or(Ok(Finding::Good), |rival| both_hold(&guard, &rival))
}

/// This delay leaves a busy machine enough time to cut the proxies.
const SLOW: Duration = Duration::from_millis(900);

fn lost_reply(scene: &Scene) -> Result {
    let locks = built(scene.builder(0)?.node_timeout(SLOW))?;
    scene.proxies(0).for_each(|proxy| proxy.lose_reply_to("EVALSHA"));
    let lock = locks.lock(NAME);
    let acquiring = thread::spawn(move || block_on(lock.try_acquire()));
    scene.eventually("the replies are lost", || {
        Ok(scene.proxies(0).all(|proxy| !proxy.is_losing_a_reply()))
    })?;
    // The releases that follow are blocked too.
    scene.cut(0, Direction::Requests);
    drop(joined(acquiring)?);
    let failed = Instant::now();
    scene.eventually("the releases are given up", || Ok(Instant::now().saturating_since(failed) > SLOW))?;
    scene.proxies(0).for_each(Proxy::reset);
    scene.proxies(0).for_each(Proxy::mend);
    scene.leaves_nothing(&locks)
}

fn overtaken(scene: &Scene) -> Result {
    let (locks, links) = scene.locks_over_links(0)?;
    for link in &links {
        link.set_for(Op::Acquire, Fault::delay(Duration::from_millis(150), Duration::ZERO));
    }
    let lock = locks.lock(NAME);
    let mut acquiring = Box::pin(lock.try_acquire());
    // The first poll sends the request.
    let asked = (&mut acquiring).now_or_never();
    links.iter().for_each(|link| link.break_connection());
    let result = asked.unwrap_or_else(|| block_on(acquiring));
    if let Ok(Some(_)) = result {
        return Err("a broken connection has brought a lock".into());
    }
    scene.eventually("the acquire has arrived everywhere", || {
        Ok(links.iter().all(|link| !arrivals(link, Op::Acquire).is_empty()))
    })?;
    scene.leaves_nothing(&locks)
}

fn dropped_acquire(scene: &Scene) -> Result {
    let locks = scene.locks(0)?;
    scene.cut(0, Direction::Replies);
    let lock = locks.lock(NAME);
    let mut acquiring = Box::pin(lock.try_acquire());
    if (&mut acquiring).now_or_never().is_some() {
        return Err("an acquire ended without any reply".into());
    }
    scene.eventually("the nodes have granted", || Ok(scene.with_lock()? == scene.nodes()))?;
    drop(acquiring);
    scene.proxies(0).for_each(Proxy::mend);
    scene.leaves_nothing(&locks)
}
