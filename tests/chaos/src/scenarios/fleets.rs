//! Servers that a client has not judged: those of another fleet, and restarted ones with other
//! settings.

use std::time::Duration;

use futures::executor::block_on;
use redlock::node::MemoryStatus;
use redlock::{AcquireError, LockGuard, LockState, Locks, LostReason, Protections};
use redlock_testkit::network::Direction;
use redlock_testkit::support::{LIMIT, poll, try_eventually};

use super::fixture::{KEY, NAME, build_client, retry_start};
use super::members::rebind;
use super::node_sets::{OPERATOR, init_node_set};
use super::{Finding, Fixture, Result, Scenario, bad, bad_if, check_no_overlap, check_refused, scenario};
use crate::fleet::Action;

const SOURCE: &str = "docs/internals/protocol.md: verdicts";

pub(super) const SCENARIOS: &[Scenario] = &[
    scenario("late-stranger", late_stranger)
        .about("a server of another fleet replies late at a client's start, and votes before it is judged")
        .source(SOURCE)
        .nodes(6)
        .patient()
        .kills(&["judged_votes"])
        .not_in_containers(),
    scenario("mixed-list", mixed_list)
        .about(
            "most of a list leads to another fleet, the right server replies late, \
             and two holders keep renewing",
        )
        .source(SOURCE)
        .nodes(6)
        .patient()
        .kills(&["mixed_list"])
        .not_in_containers(),
    scenario("stray-member", stray_member)
        .about("one empty member is made a fleet of its own, and no client starts on the healthy majority")
        .source(SOURCE)
        .patient()
        .kills(&["stray_member"])
        .not_in_containers(),
    scenario("blue-green", blue_green)
        .about("all addresses move to a prepared fleet, which grants a held lock to a running client")
        .source(SOURCE)
        .nodes(6)
        .patient()
        .kills(&["fleet_wait"])
        .not_in_containers(),
    scenario("blue-green-tokens", blue_green_tokens)
        .about("all addresses move to a fleet with lower counters, and a running client gets a lower token")
        .source(SOURCE)
        .nodes(6)
        .ttl(2_000)
        .kills(&["fleet_floor"])
        .not_in_containers(),
    scenario("init-beside-holder", init_beside_holder)
        .about(
            "init runs on empty nodes, another client has the lock for a moment, \
             and its holder is never told",
        )
        .source(SOURCE)
        .patient()
        .kills(&["lease_fleet"])
        .not_in_containers(),
    scenario("init-before-renewal", init_before_renewal)
        .about("a majority loses a lock, and init ends its quarantine before the holder's next renewal")
        .source(SOURCE)
        .patient()
        .kills(&["prompt_restore"])
        .not_in_containers(),
    scenario("eviction-returns", eviction_returns)
        .about("servers restart with a policy that evicts locks, and running clients still count their votes")
        .source(SOURCE)
        .patient()
        .kills(&["process_check"])
        .not_in_containers(),
];

/// The servers of two separate fleets.
const BLUE: &[usize] = &[0, 1, 2];
const GREEN: &[usize] = &[3, 4, 5];
/// A server that refuses connections. A start would wait for an unknown address that is only
/// silent.
const STOPPED: usize = 5;

fn init(fixture: &Fixture, list: &[usize]) -> Result<Locks> {
    let builder = fixture.builder_of(OPERATOR, list, 0)?;
    Ok(retry_start(|| block_on(builder.clone().init()))?)
}

/// A client that has judged every node of the first fleet.
fn blue_client(fixture: &Fixture, client: usize) -> Result<Locks> {
    let locks = build_client(fixture.builder_of(client, BLUE, 0)?)?;
    fixture.eventually("every node votes", || Ok(obstacles(&locks).is_empty()))?;
    Ok(locks)
}

/// Probes every node, and returns the reasons why some have no vote.
fn obstacles(locks: &Locks) -> String {
    block_on(locks.readiness()).obstacles.iter().map(ToString::to_string).collect()
}

/// The time to wait for something that only a safeguard causes.
fn safeguard_timeout(fixture: &Fixture) -> Duration {
    if fixture.protections() == Protections::default() { LIMIT } else { Duration::from_secs(2) }
}

fn late_stranger(fixture: &Fixture) -> Result {
    init_node_set(fixture, BLUE)?;
    init(fixture, GREEN)?;

    let held = fixture.acquire_unrenewed(&blue_client(fixture, 0)?)?;
    fixture.eventually("the fleet has the lock", || Ok(fixture.nodes_with_lock()? == BLUE.len()))?;

    // Node 1 and a server of the other fleet now make a majority of the edited list.
    fixture.command(1, &["DEL", KEY])?;
    fixture.act(STOPPED, Action::Kill)?;

    // Without the safeguard, the monitor may still judge the stranger first. Another client then
    // starts.
    let mut second = None;
    fixture.eventually("a client has met the stranger", || {
        // The stranger is unreachable during the start.
        fixture.redirect(OPERATOR, 3, STOPPED);
        let edited = build_client(fixture.builder_of(OPERATOR, &[0, 1, 3], 0)?)?;
        fixture.redirect(OPERATOR, 3, 3);

        let last = poll(LIMIT, || block_on(edited.lock(NAME).try_acquire()), is_acquired_or_list_refused);
        let is_refused = last.is_err();
        second = last.ok().flatten();
        if second.is_none() {
            block_on(edited.shutdown(LIMIT));
        }

        Ok(second.is_some() || (is_refused && fixture.protections().judged_votes))
    })?;

    match second {
        Some(second) => check_no_overlap(&held, &second),
        None => Ok(Finding::Good),
    }
}

fn is_acquired_or_list_refused(attempt: &Result<Option<LockGuard>, AcquireError>) -> bool {
    match attempt {
        Ok(guard) => guard.is_some(),
        Err(error) => format!("{error:#}").contains("list of nodes"),
    }
}

fn mixed_list(fixture: &Fixture) -> Result {
    init_node_set(fixture, BLUE)?;
    init(fixture, GREEN)?;
    fixture.act(STOPPED, Action::Kill)?;
    let held = fixture.acquire(&blue_client(fixture, 0)?)?;

    // The client sees only the other fleet at first, so it cannot know that its list is mixed.
    fixture.redirect(OPERATOR, 0, STOPPED);
    let mixed = build_client(fixture.builder_of(OPERATOR, &[0, 3, 4], 0)?)?;
    let second = fixture.acquire(&mixed)?;

    fixture.redirect(OPERATOR, 0, 0);
    let stays_valid = poll(safeguard_timeout(fixture), || second.is_valid(), |is_valid| !is_valid);
    if stays_valid {
        return check_no_overlap(&held, &second);
    }

    // The client must stay stopped when the server that revealed the mix is gone.
    fixture.act(0, Action::Kill)?;
    check_refused(fixture, &held, &mixed.lock(NAME))
}

fn stray_member(fixture: &Fixture) -> Result {
    fixture.act(0, Action::Flush)?;
    init(fixture, &[0])?;

    // These nodes are connected already, so the start sees all of them.
    let nodes = block_on(fixture.builder(0)?.look())?;
    let mut builder =
        Locks::builder().protections(fixture.protections()).ttl(fixture.ttl()).node_timeout(LIMIT);
    for node in nodes {
        builder = builder.node(node);
    }

    let locks = match build_client(builder) {
        Ok(locks) => locks,
        Err(error) => return bad(format!("no client starts: {error}")),
    };

    fixture.draw_token(&locks)?;
    fixture.eventually("the client names the remedy", || {
        Ok(obstacles(&locks).contains("empty this one server"))
    })?;

    // The operator follows that advice.
    fixture.act(0, Action::Flush)?;
    fixture.eventually("the node is back in its fleet", || {
        Ok(obstacles(&locks).contains("quarantine") && fleet_of(&locks, 0) == fleet_of(&locks, 1))
    })?;
    Ok(Finding::Good)
}

fn fleet_of(locks: &Locks, node: usize) -> Option<u64> {
    match locks.nodes()[node].memory_status() {
        MemoryStatus::Marked(marker) => Some(marker.node_set.fleet),
        _ => None,
    }
}

/// The second fleet is younger than the client's last probe of the first.
fn switch_to_green(fixture: &Fixture, client: usize) -> Result<()> {
    init(fixture, GREEN)?;
    fixture.act_on(0..3, Action::Kill)?;

    for (&blue, &green) in BLUE.iter().zip(GREEN) {
        rebind(fixture, client, blue, green)?;
    }
    Ok(())
}

fn blue_green(fixture: &Fixture) -> Result {
    init_node_set(fixture, BLUE)?;
    let holder = blue_client(fixture, 0)?;
    let held = fixture.acquire_unrenewed(&holder)?;
    let other = blue_client(fixture, 1)?;
    drop(holder);

    switch_to_green(fixture, 1)?;
    fixture.eventually("the client has followed", || {
        let obstacles = obstacles(&other);
        Ok(obstacles.is_empty() || obstacles.contains("now leads to a different fleet"))
    })?;

    let is_vacant = block_on(other.look(NAME))?.is_held_by_nobody();
    if is_vacant && fixture.protections().fleet_wait {
        return bad("a query says that nobody holds the lock");
    }

    check_refused(fixture, &held, &other.lock(NAME))
}

fn blue_green_tokens(fixture: &Fixture) -> Result {
    init_node_set(fixture, BLUE)?;
    for &node in BLUE {
        fixture.count_ahead(node)?;
    }

    let before = fixture.draw_token(&blue_client(fixture, 0)?)?;

    let other = blue_client(fixture, 1)?;
    switch_to_green(fixture, 1)?;
    let after = fixture.draw_token(&other)?;
    bad_if(after <= before, format!("the token {after} comes after {before}"))
}

fn init_beside_holder(fixture: &Fixture) -> Result {
    let held = fixture.acquire(&blue_client(fixture, 0)?)?;
    fixture.await_lock_everywhere()?;

    // The holder sees neither the loss of the data nor the other holder.
    fixture.cut(0, Direction::Both);
    fixture.act_on(0..3, Action::Flush)?;

    let other = init(fixture, BLUE)?;
    fixture.draw_token(&other)?;
    block_on(other.shutdown(LIMIT));

    fixture.mend(0)?;
    fixture.eventually("the lock is renewed or lost", || {
        Ok(block_on(held.extend()).is_ok() || !held.is_valid())
    })?;

    let state = held.state();
    bad_if(
        state != LockState::Lost(LostReason::OtherFleet),
        format!("after another holder, the lock is {state:?}"),
    )
}

fn init_before_renewal(fixture: &Fixture) -> Result {
    let holder = blue_client(fixture, 0)?;
    let held = fixture.acquire(&holder)?;
    fixture.await_lock_everywhere()?;

    fixture.act_on(0..2, Action::Flush)?;
    fixture.eventually("the holder has seen the loss", || Ok(obstacles(&holder).contains("quarantine")))?;

    // Without the safeguard, the keys do not return. The scenario then goes on after the timeout.
    try_eventually(safeguard_timeout(fixture), || {
        fixture.nodes_with_lock().map(|nodes| nodes == fixture.nodes())
    })?;

    let other = init(fixture, BLUE)?;
    check_refused(fixture, &held, &other.lock(NAME))
}

fn eviction_returns(fixture: &Fixture) -> Result {
    let clients = [blue_client(fixture, 0)?, fixture.connect(fixture.builder(0)?.restart_guard(false))?];

    fixture.cut(0, Direction::Both);
    fixture.act_on(0..2, Action::Kill)?;
    fixture.act_on(0..2, Action::StartEmpty)?;
    init(fixture, BLUE)?;

    fixture.configure(0..2, "maxmemory-policy", "volatile-ttl")?;
    fixture.configure(0..2, "maxmemory", "1gb")?;
    fixture.mend(0)?;

    for locks in &clients {
        fixture.await_connections(locks)?;
        match block_on(locks.lock(NAME).wait_at_most(LIMIT).acquire()) {
            Ok(_) => return bad("a client holds a lock that a majority may evict"),
            Err(error) if format!("{error:#}").contains("noeviction") => {}
            Err(error) => return bad(format!("the error names no remedy: {error:#}")),
        }
    }

    fixture.configure(0..2, "maxmemory-policy", "noeviction")?;
    for locks in &clients {
        fixture.eventually("the corrected servers vote", || Ok(fixture.try_acquire(locks).is_some()))?;
    }
    Ok(Finding::Good)
}
