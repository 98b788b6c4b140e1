//! Fencing tokens that decrease, because nodes lose their counters or have wrong clocks.

use std::sync::Arc;
use std::time::Duration;

use futures::executor::block_on;
use redlock::node::{AcquireRequest, Fence, Incarnation, Marker, MemoryStatus, Node, ReleaseRequest, Reply};
use redlock::testing::faulty::{Fault, Op};
use redlock::{Instant, LockGuard, LockName, Locks, OwnerToken, Ttl};
use redlock_testkit::network::Direction;
use redlock_testkit::support::{LIMIT, poll};

use super::scene::{COUNTER, HOUR_OF_TOKENS, NAME, arrivals, built, token_of};
use super::{Finding, Result, Scenario, Scene, bad_if, scenario};
use crate::fleet::Action;

pub(super) const SCENARIOS: &[Scenario] = &[
    scenario("token-of-a-minority", token_of_a_minority)
        .about("the greatest counter of a quorum is on one node alone, and a later holder that meets others has a lower token")
        .source("Kleppmann 2016 (counters of several nodes would go out of sync)")
        .patient().kills(&["fence_quorum"]),
    scenario("forgotten-counters", forgotten_counters)
        .about("nodes lose their counters one by one under a lock that is renewed, and the next holder has a lower token")
        .source("Kleppmann 2016 (fencing needs a counter that does not go back)")
        .patient().kills(&["fence_extend"]),
    scenario("forgotten-tokens", forgotten_tokens)
        .about("nodes come back without their counters, and the next holder has a token that was given before")
        .source("Kleppmann 2016 (fencing needs a counter that does not go back)")
        .ttl(600).kills(&["fence_floor"]),
    scenario("wrong-hint", wrong_hint)
        .about("one client with a wrong clock pushes the fencing tokens an hour ahead, and so on up to the last one")
        .source("our own randomized checker")
        .patient().kills(&["fence_clamp"]),
    scenario("twice", twice)
        .about("a duplicate request raises the fencing counter beyond the holder's token")
        .source("our own randomized checker; clients that repeat requests by themselves")
        .patient().kills(&["fence_once"]),
    scenario("absent-tokens", absent_tokens)
        .about("a node loses a token that is ahead of its clock, and grants a lower one")
        .source("docs/protocol.md: a floor for the counters of a node that forgot")
        .ttl(5_000).kills(&["late_admission"]),
    scenario("absent-tokens-back", absent_tokens_back)
        .about("the only node with the highest token returns briefly, and an emptied node fails to copy it")
        .source("docs/protocol.md: a floor for the counters of a node that forgot")
        .ttl(1_000).kills(&["provisional_floor"]),
    scenario("absent-clock", absent_clock)
        .about("a node whose clock is an hour ahead issues a token, and tokens decrease when it fails")
        .source("docs/protocol.md: a floor for the counters of a node that forgot")
        .ttl(1_000).kills(&["near_clocks"]),
    scenario("memcached-tokens", memcached_tokens)
        .about("a flushed server starts its counter from a clock with whole seconds, and the next holder has a lower token")
        .source("operators who clear a cache that contains locks")
        .on("memcached").nodes(1).patient().kills(&["fence_coarse_clock"]),
];

fn token_of_a_minority(scene: &Scene) -> Result {
    let (first, second) = (scene.locks(0)?, scene.locks(1)?);
    scene.count_ahead(0)?;
    scene.proxy(0, 2).cut(Direction::Both);
    scene.proxy(1, 0).cut(Direction::Both);
    rises(scene.token(&first)?, scene.token(&second)?)
}

/// A later holder must have a greater token.
pub(super) fn rises(earlier: u64, later: u64) -> Result {
    bad_if(later <= earlier, format!("a later holder's fencing token {later} is not above {earlier}"))
}

fn forgotten_counters(scene: &Scene) -> Result {
    let (locks, other) = (scene.locks(0)?, scene.locks(1)?);
    (0..scene.nodes()).try_for_each(|node| scene.count_ahead(node))?;
    let guard = scene.acquire(&locks)?;
    let token = token_of(&guard)?;
    scene.eventually("every node has granted", || Ok(scene.with_lock()? == scene.nodes()))?;
    forget_one_by_one(scene, &guard)?;
    block_on(guard.release())?;
    rises(token, scene.token(&other)?)
}

/// Deletes the counter of each node in turn, and extends the lock after each loss.
pub(super) fn forget_one_by_one(scene: &Scene, guard: &LockGuard) -> Result<()> {
    for node in 0..scene.nodes() {
        scene.command(node, &["DEL", COUNTER])?;
        let before = scene.requests_run(node)?;
        block_on(guard.extend())?;
        scene.eventually("the extension has arrived", || Ok(scene.requests_run(node)? > before))?;
    }
    Ok(())
}

fn forgotten_tokens(scene: &Scene) -> Result {
    let locks = scene.locks(0)?;
    (0..scene.nodes()).try_for_each(|node| scene.count_ahead(node))?;
    let token = scene.token(&locks)?;
    for lost in 0..scene.nodes() {
        let before = poll(LIMIT, || incarnation(&locks.nodes()[lost]), Option::is_some);
        scene.act(lost, Action::Kill)?;
        scene.act(lost, Action::StartEmpty)?;
        scene.eventually("the node is in good order again, with another memory", || {
            // A request for any name detects the loss of data.
            let _ = block_on(locks.lock("other").try_acquire());
            let now = incarnation(&locks.nodes()[lost]);
            Ok(now.is_some() && now != before && locks.nodes().iter().all(is_admitted))
        })?;
    }
    rises(token, scene.token(&locks)?)
}

fn incarnation(node: &Arc<dyn Node>) -> Option<Incarnation> {
    Arc::clone(node).incarnation()
}

fn is_admitted(node: &Arc<dyn Node>) -> bool {
    matches!(node.standing(), MemoryStatus::Marked(marker) if marker.floor.is_some() && !marker.provisional)
}

fn memcached_tokens(scene: &Scene) -> Result {
    // Each client reads the server's clock in another part of a second, so their estimates differ.
    let mut clients = Vec::new();
    for _ in 0..3 {
        clients.push(built(scene.builder(0)?.restart_guard(false))?);
        std::thread::sleep(Duration::from_millis(300));
    }

    let mut tokens = Vec::new();
    for locks in clients.iter().chain(clients.iter().rev()) {
        scene.act(0, Action::Flush)?;
        tokens.push(scene.token(locks)?);
    }

    let do_rise = tokens.is_sorted_by(|earlier, later| earlier < later);
    bad_if(!do_rise, format!("the holders had the tokens {tokens:?}"))
}

fn wrong_hint(scene: &Scene) -> Result {
    let (wrong, other) = (scene.locks(0)?, scene.locks(1)?);
    let name = LockName::new(NAME)?;
    let ttl = Ttl::new(scene.ttl())?;
    let owner = OwnerToken::from_bytes([9; OwnerToken::BYTES]);
    let hint = scene.time(0)? + HOUR_OF_TOKENS;
    for node in wrong.nodes() {
        let soon = Instant::now().saturating_add(Duration::from_secs(10));
        let mut request = AcquireRequest::new(name.clone(), owner, ttl, soon);
        request.fence = Some(Fence::new(hint, 1, Duration::from_secs(600)));
        let reply = block_on(Arc::clone(node).acquire(request))?;
        if !matches!(reply, Reply::Granted(_)) {
            return Err(format!("a free node says {reply:?}").into());
        }
        block_on(Arc::clone(node).release(ReleaseRequest::new(name.clone(), owner, None)))?;
    }
    let (token, now) = (scene.token(&other)?, scene.time(0)?);
    let ahead = Duration::from_micros(token.saturating_sub(now));
    bad_if(
        token > now + HOUR_OF_TOKENS / 2,
        format!("the next token is {ahead:.0?} ahead of the nodes' time"),
    )
}

fn twice(scene: &Scene) -> Result {
    let (locks, links) = scene.locks_over_links(0)?;
    for link in &links {
        link.set_for(Op::Acquire, Fault::duplicate(Duration::from_millis(5)));
    }
    let guard = scene.hold(&locks)?;
    scene.eventually("the request has arrived twice", || {
        Ok(links.iter().all(|link| arrivals(link, Op::Acquire).len() >= 2))
    })?;
    let token = token_of(&guard)?;
    let mut highest = 0;
    for node in locks.nodes() {
        let name = LockName::new(NAME)?;
        let seen = block_on(Arc::clone(node).inspect(name))?;
        highest = highest.max(seen.counter.unwrap_or(0));
    }
    bad_if(highest > token, format!("the holder has {token}, and a node has counted to {highest}"))
}

/// These scenarios use only the first client.
const CLIENT: usize = 0;

/// The first node loses its data, and the last node becomes unreachable.
fn lose_first_and_last(scene: &Scene) -> Result<()> {
    scene.proxy(CLIENT, 2).cut(Direction::Both);
    scene.act(0, Action::Kill)?;
    scene.act(0, Action::StartEmpty)
}

/// Takes a token from the first and the last node, whose counters are `ahead` of the clock.
fn token_of_first_and_last(scene: &Scene, locks: &Locks, ahead: Duration) -> Result<u64> {
    [0, 2].into_iter().try_for_each(|node| scene.count_ahead_by(node, ahead))?;
    scene.proxy(CLIENT, 1).cut(Direction::Both);
    let token = scene.token(locks)?;
    scene.proxy(CLIENT, 1).mend();
    Ok(token)
}

fn absent_tokens(scene: &Scene) -> Result {
    let locks = scene.locks(CLIENT)?;
    let token = token_of_first_and_last(scene, &locks, scene.ttl() * 2)?;
    lose_first_and_last(scene)?;
    rises(token, scene.token(&locks)?)
}

fn marker(locks: &Locks, node: usize) -> Option<Marker> {
    match locks.nodes()[node].standing() {
        MemoryStatus::Marked(marker) => Some(marker),
        _ => None,
    }
}

fn absent_tokens_back(scene: &Scene) -> Result {
    let locks = scene.locks(CLIENT)?;
    let before = marker(&locks, 0).map(|marker| marker.incarnation);
    let token = token_of_first_and_last(scene, &locks, Duration::from_secs(3_600))?;
    lose_first_and_last(scene)?;
    let is_new = |marker: &Marker| Some(marker.incarnation) != before && marker.floor.is_some();
    scene.eventually("the node that forgot is admitted", || {
        Ok(marker(&locks, 0).is_some_and(|marker| is_new(&marker)))
    })?;
    scene.proxy(CLIENT, 2).mend();
    scene.eventually("it has learned what the other one knows", || {
        let is_certain = marker(&locks, 0).is_some_and(|marker| is_new(&marker) && !marker.provisional);
        Ok(is_certain || !scene.protections().provisional_floor)
    })?;
    scene.proxy(CLIENT, 2).cut(Direction::Both);
    rises(token, scene.token(&locks)?)
}

fn absent_clock(scene: &Scene) -> Result {
    scene.act(2, Action::ClockForward(Duration::from_secs(3_600)))?;
    let locks = scene.locks(CLIENT)?;
    scene.proxy(CLIENT, 1).cut(Direction::Both);
    // After this time, the client trusts any clock that runs at the right rate.
    let guard = poll(scene.ttl() * 6, || scene.take(&locks), Option::is_some);
    let Some(token) = guard.map(|guard| token_of(&guard)).transpose()? else { return Ok(Finding::Good) };
    scene.proxy(CLIENT, 1).mend();
    lose_first_and_last(scene)?;
    rises(token, scene.token(&locks)?)
}
