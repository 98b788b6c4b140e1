//! Fencing tokens that decrease, because nodes lose their counters or have wrong clocks.

use std::sync::Arc;
use std::time::Duration;

use futures::executor::block_on;
use redlock::node::{AcquireRequest, Fence, Incarnation, Marker, MemoryStatus, Node, ReleaseRequest, Reply};
use redlock::testing::faulty::{Fault, Op};
use redlock::{Instant, LockGuard, LockName, Locks, OwnerToken, Ttl};
use redlock_testkit::network::Direction;
use redlock_testkit::support::{LIMIT, poll};

use super::fixture::{COUNTER, HOUR_OF_TOKENS, NAME, arrivals, build_client, token_of};
use super::{Finding, Fixture, Result, Scenario, bad_if, scenario};
use crate::fleet::Action;

pub(super) const SCENARIOS: &[Scenario] = &[
    scenario("token-of-a-minority", token_of_a_minority)
        .about(
            "the greatest counter of a quorum is on one node alone, \
             and a later holder that meets others has a lower token",
        )
        .source("Kleppmann 2016 (counters of several nodes would go out of sync)")
        .patient()
        .kills(&["fence_quorum"]),
    scenario("forgotten-counters", forgotten_counters)
        .about(
            "nodes lose their counters one by one under a lock that is renewed, \
             and the next holder has a lower token",
        )
        .source("Kleppmann 2016 (fencing needs a counter that does not go back)")
        .patient()
        .kills(&["fence_extend"]),
    scenario("forgotten-tokens", forgotten_tokens)
        .about(
            "nodes come back without their counters, and the next holder has a token that was given before",
        )
        .source("Kleppmann 2016 (fencing needs a counter that does not go back)")
        .ttl(600)
        .kills(&["fence_floor"]),
    scenario("wrong-hint", wrong_hint)
        .about(
            "one client with a wrong clock pushes the fencing tokens an hour ahead, \
             and so on up to the last one",
        )
        .source("our own randomized checker")
        .patient()
        .kills(&["fence_clamp"]),
    scenario("twice", twice)
        .about("a duplicate request raises the fencing counter beyond the holder's token")
        .source("our own randomized checker; clients that repeat requests by themselves")
        .patient()
        .kills(&["fence_once"]),
    scenario("absent-tokens", absent_tokens)
        .about("a node loses a token that is ahead of its clock, and grants a lower one")
        .source("docs/internals/protocol.md: a floor for the counters of a node that forgot")
        .ttl(5_000)
        .kills(&["late_admission"])
        .needs_real_time(),
    scenario("absent-tokens-back", absent_tokens_back)
        .about("the only node with the highest token returns briefly, and an emptied node fails to copy it")
        .source("docs/internals/protocol.md: a floor for the counters of a node that forgot")
        .ttl(1_000)
        .kills(&["provisional_floor"])
        .needs_real_time(),
    scenario("absent-clock", absent_clock)
        .about("a node whose clock is an hour ahead issues a token, and tokens decrease when it fails")
        .source("docs/internals/protocol.md: a floor for the counters of a node that forgot")
        .ttl(1_000)
        .kills(&["near_clocks"])
        .not_in_containers()
        .needs_real_time(),
    scenario("memcached-tokens", memcached_tokens)
        .about(
            "a flushed server starts its counter from a clock with whole seconds, \
             and the next holder has a lower token",
        )
        .source("operators who clear a cache that contains locks")
        .on("memcached")
        .nodes(1)
        .patient()
        .kills(&["fence_coarse_clock"]),
];

fn token_of_a_minority(fixture: &Fixture) -> Result {
    let first = fixture.client(0)?;
    let second = fixture.client(1)?;

    // Only node 0 has the high counter, and the second client does not reach it.
    fixture.count_ahead(0)?;
    fixture.proxy(0, 2).cut(Direction::Both);
    fixture.proxy(1, 0).cut(Direction::Both);

    let earlier = fixture.draw_token(&first)?;
    let later = fixture.draw_token(&second)?;
    check_tokens_rise(earlier, later)
}

/// A later holder must have a greater token.
pub(super) fn check_tokens_rise(earlier: u64, later: u64) -> Result {
    bad_if(later <= earlier, format!("a later holder's fencing token {later} is not above {earlier}"))
}

fn forgotten_counters(fixture: &Fixture) -> Result {
    let locks = fixture.client(0)?;
    let other = fixture.client(1)?;
    for node in 0..fixture.nodes() {
        fixture.count_ahead(node)?;
    }

    let guard = fixture.acquire(&locks)?;
    let token = token_of(&guard)?;
    fixture.eventually("every node has granted", || Ok(fixture.nodes_with_lock()? == fixture.nodes()))?;

    forget_one_by_one(fixture, &guard)?;
    block_on(guard.release())?;
    check_tokens_rise(token, fixture.draw_token(&other)?)
}

/// Deletes the counter of each node in turn, and extends the lock after each loss.
pub(super) fn forget_one_by_one(fixture: &Fixture, guard: &LockGuard) -> Result<()> {
    for node in 0..fixture.nodes() {
        fixture.command(node, &["DEL", COUNTER])?;
        let before = fixture.requests_run(node)?;
        block_on(guard.extend())?;
        fixture.eventually("the extension has arrived", || Ok(fixture.requests_run(node)? > before))?;
    }
    Ok(())
}

fn forgotten_tokens(fixture: &Fixture) -> Result {
    let locks = fixture.client(0)?;
    for node in 0..fixture.nodes() {
        fixture.count_ahead(node)?;
    }

    let token = fixture.draw_token(&locks)?;

    for node in 0..fixture.nodes() {
        let before = poll(LIMIT, || incarnation(&locks.nodes()[node]), Option::is_some);
        fixture.act(node, Action::Kill)?;
        fixture.act(node, Action::StartEmpty)?;

        fixture.eventually("the node is in good order again, with another memory", || {
            // A request for any name detects the loss of data.
            let _ = block_on(locks.lock("other").try_acquire());
            let now = incarnation(&locks.nodes()[node]);
            Ok(now.is_some() && now != before && locks.nodes().iter().all(has_final_floor))
        })?;
    }

    check_tokens_rise(token, fixture.draw_token(&locks)?)
}

fn incarnation(node: &Arc<dyn Node>) -> Option<Incarnation> {
    Arc::clone(node).incarnation()
}

/// Whether a node has a floor that is not provisional.
fn has_final_floor(node: &Arc<dyn Node>) -> bool {
    matches!(node.memory_status(), MemoryStatus::Marked(marker) if marker.floor.is_some() && !marker.provisional)
}

fn memcached_tokens(fixture: &Fixture) -> Result {
    // Each client reads the server's clock in another part of a second, so their estimates differ.
    let mut clients = Vec::new();
    for _ in 0..3 {
        clients.push(build_client(fixture.builder(0)?.restart_guard(false))?);
        std::thread::sleep(Duration::from_millis(300));
    }

    let mut tokens = Vec::new();
    for locks in clients.iter().chain(clients.iter().rev()) {
        fixture.act(0, Action::Flush)?;
        tokens.push(fixture.draw_token(locks)?);
    }

    let tokens_rise = tokens.is_sorted_by(|earlier, later| earlier < later);
    bad_if(!tokens_rise, format!("the holders had the tokens {tokens:?}"))
}

fn wrong_hint(fixture: &Fixture) -> Result {
    let wrong = fixture.client(0)?;
    let other = fixture.client(1)?;

    let name = LockName::new(NAME)?;
    let ttl = Ttl::new(fixture.ttl())?;
    let owner = OwnerToken::from_bytes([9; OwnerToken::BYTES]);
    let hint = fixture.time(0)? + HOUR_OF_TOKENS;

    // These requests imitate a client whose clock is an hour ahead.
    for node in wrong.nodes() {
        let deadline = Instant::now().saturating_add(Duration::from_secs(10));
        let mut request = AcquireRequest::new(name.clone(), owner, ttl, deadline);
        request.fence = Some(Fence::new(hint, 1, Duration::from_secs(600)));

        let reply = block_on(Arc::clone(node).acquire(request))?;
        if !matches!(reply, Reply::Granted(_)) {
            return Err(format!("a free node says {reply:?}").into());
        }

        block_on(Arc::clone(node).release(ReleaseRequest::new(name.clone(), owner, None)))?;
    }

    let token = fixture.draw_token(&other)?;
    let now = fixture.time(0)?;
    let ahead = Duration::from_micros(token.saturating_sub(now));
    bad_if(
        token > now + HOUR_OF_TOKENS / 2,
        format!("the next token is {ahead:.0?} ahead of the nodes' time"),
    )
}

fn twice(fixture: &Fixture) -> Result {
    let (locks, links) = fixture.client_over_links(0)?;
    for link in &links {
        link.set_for(Op::Acquire, Fault::duplicate(Duration::from_millis(5)));
    }

    let guard = fixture.acquire_unrenewed(&locks)?;
    fixture.eventually("the request has arrived twice", || {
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
fn lose_first_and_last(fixture: &Fixture) -> Result<()> {
    fixture.proxy(CLIENT, 2).cut(Direction::Both);
    fixture.act(0, Action::Kill)?;
    fixture.act(0, Action::StartEmpty)
}

/// Takes a token from the first and the last node, whose counters are `ahead` of the clock.
fn token_of_first_and_last(fixture: &Fixture, locks: &Locks, ahead: Duration) -> Result<u64> {
    for node in [0, 2] {
        fixture.count_ahead_by(node, ahead)?;
    }

    fixture.proxy(CLIENT, 1).cut(Direction::Both);
    let token = fixture.draw_token(locks)?;
    fixture.proxy(CLIENT, 1).mend();
    Ok(token)
}

fn absent_tokens(fixture: &Fixture) -> Result {
    let locks = fixture.client(CLIENT)?;
    let token = token_of_first_and_last(fixture, &locks, fixture.ttl() * 2)?;
    lose_first_and_last(fixture)?;
    check_tokens_rise(token, fixture.draw_token(&locks)?)
}

fn marker(locks: &Locks, node: usize) -> Option<Marker> {
    match locks.nodes()[node].memory_status() {
        MemoryStatus::Marked(marker) => Some(marker),
        _ => None,
    }
}

/// The marker of the first node, if the node is admitted with another incarnation than before.
fn readmitted_marker(locks: &Locks, before: Option<Incarnation>) -> Option<Marker> {
    let marker = marker(locks, 0)?;
    if Some(marker.incarnation) == before || marker.floor.is_none() {
        return None;
    }

    Some(marker)
}

fn absent_tokens_back(fixture: &Fixture) -> Result {
    let locks = fixture.client(CLIENT)?;
    let before = marker(&locks, 0).map(|marker| marker.incarnation);
    let token = token_of_first_and_last(fixture, &locks, Duration::from_secs(3_600))?;

    lose_first_and_last(fixture)?;
    fixture
        .eventually("the node that forgot is admitted", || Ok(readmitted_marker(&locks, before).is_some()))?;

    // The only node with the token returns for a moment.
    fixture.proxy(CLIENT, 2).mend();
    fixture.eventually("it has learned what the other one knows", || {
        let is_final = readmitted_marker(&locks, before).is_some_and(|marker| !marker.provisional);
        Ok(is_final || !fixture.protections().provisional_floor)
    })?;

    fixture.proxy(CLIENT, 2).cut(Direction::Both);
    check_tokens_rise(token, fixture.draw_token(&locks)?)
}

fn absent_clock(fixture: &Fixture) -> Result {
    fixture.act(2, Action::ClockForward(Duration::from_secs(3_600)))?;
    let locks = fixture.client(CLIENT)?;

    fixture.proxy(CLIENT, 1).cut(Direction::Both);

    // After this time, the client trusts any clock that runs at the right rate.
    let guard = poll(fixture.ttl() * 6, || fixture.try_acquire(&locks), Option::is_some);
    let Some(guard) = guard else { return Ok(Finding::Good) };
    let token = token_of(&guard)?;
    drop(guard);

    fixture.proxy(CLIENT, 1).mend();
    lose_first_and_last(fixture)?;
    check_tokens_rise(token, fixture.draw_token(&locks)?)
}
