//! Servers that a client has not judged: those of another fleet, and restarted ones with other settings.

use std::time::Duration;

use futures::executor::block_on;
use redlock::node::MemoryStatus;
use redlock::{LockState, Locks, LostReason, Protections};
use redlock_testkit::network::Direction;
use redlock_testkit::support::{LIMIT, poll, try_eventually};

use super::members::rebind;
use super::node_sets::{OPERATOR, begun};
use super::scene::{KEY, NAME, built, patiently};
use super::{Finding, Result, Scenario, Scene, bad, bad_if, both_hold, keeps_out, scenario};
use crate::fleet::Action;

const SOURCE: &str = "docs/protocol.md: verdicts";

pub(super) const SCENARIOS: &[Scenario] = &[
    scenario("late-stranger", late_stranger)
        .about("a server of another fleet replies late at a client's start, and votes before it is judged")
        .source(SOURCE)
        .nodes(6).patient().kills(&["judged_votes"]),
    scenario("mixed-list", mixed_list)
        .about("most of a list leads to another fleet, the right server replies late, and two holders keep renewing")
        .source(SOURCE)
        .nodes(6).patient().kills(&["mixed_list"]),
    scenario("stray-member", stray_member)
        .about("one empty member is made a fleet of its own, and no client starts on the healthy majority")
        .source(SOURCE)
        .patient().kills(&["stray_member"]),
    scenario("blue-green", blue_green)
        .about("all addresses move to a prepared fleet, which grants a held lock to a running client")
        .source(SOURCE)
        .nodes(6).patient().kills(&["fleet_wait"]),
    scenario("blue-green-tokens", blue_green_tokens)
        .about("all addresses move to a fleet with lower counters, and a running client gets a lower token")
        .source(SOURCE)
        .nodes(6).ttl(2_000).kills(&["fleet_floor"]),
    scenario("init-beside-holder", init_beside_holder)
        .about("init runs on empty nodes, another client has the lock for a moment, and its holder is never told")
        .source(SOURCE)
        .patient().kills(&["lease_fleet"]),
    scenario("init-before-renewal", init_before_renewal)
        .about("a majority loses a lock, and init ends its quarantine before the holder's next renewal")
        .source(SOURCE)
        .patient().kills(&["prompt_restore"]),
    scenario("eviction-returns", eviction_returns)
        .about("servers restart with a policy that evicts locks, and running clients still count their votes")
        .source(SOURCE)
        .patient().kills(&["process_check"]),
];

const BLUE: &[usize] = &[0, 1, 2];
const GREEN: &[usize] = &[3, 4, 5];
/// A server that refuses connections. A start would wait for an unknown address that is only silent.
const STOPPED: usize = 5;

fn init(scene: &Scene, list: &[usize]) -> Result<Locks> {
    let builder = scene.builder_of(OPERATOR, list, 0)?;
    Ok(patiently(|| block_on(builder.clone().init()))?)
}

/// A client that has judged every node of the first fleet.
fn blue_client(scene: &Scene, client: usize) -> Result<Locks> {
    let locks = built(scene.builder_of(client, BLUE, 0)?)?;
    scene.eventually("every node votes", || Ok(obstacles(&locks).is_empty()))?;
    Ok(locks)
}

/// Probes every node, and returns the reasons why some have no vote.
fn obstacles(locks: &Locks) -> String {
    block_on(locks.readiness()).obstacles.iter().map(ToString::to_string).collect()
}

/// The time to wait for something that only a safeguard causes.
fn time_for_safeguard(scene: &Scene) -> Duration {
    if scene.protections() == Protections::default() { LIMIT } else { Duration::from_secs(2) }
}

fn late_stranger(scene: &Scene) -> Result {
    begun(scene, BLUE)?;
    init(scene, GREEN)?;
    let held = scene.hold(&blue_client(scene, 0)?)?;
    scene.eventually("the fleet has the lock", || Ok(scene.with_lock()? == BLUE.len()))?;
    scene.command(1, &["DEL", KEY])?;
    scene.act(STOPPED, Action::Kill)?;
    let mut second = None;
    // Without the safeguard, the monitor may still judge the stranger first. Another client then starts.
    scene.eventually("a client has met the stranger", || {
        scene.lead(OPERATOR, 3, STOPPED);
        let edited = built(scene.builder_of(OPERATOR, &[0, 1, 3], 0)?)?;
        scene.lead(OPERATOR, 3, 3);
        let attempt = || block_on(edited.lock(NAME).try_acquire());
        let last = poll(LIMIT, attempt, |tried| match tried {
            Ok(guard) => guard.is_some(),
            Err(error) => format!("{error:#}").contains("list of nodes"),
        });
        let is_refused = last.is_err();
        second = last.ok().flatten();
        if second.is_none() {
            block_on(edited.shutdown(LIMIT));
        }
        Ok(second.is_some() || (is_refused && scene.protections().judged_votes))
    })?;
    second.map_or(Ok(Finding::Good), |second| both_hold(&held, &second))
}

fn mixed_list(scene: &Scene) -> Result {
    begun(scene, BLUE)?;
    init(scene, GREEN)?;
    scene.act(STOPPED, Action::Kill)?;
    let held = scene.acquire(&blue_client(scene, 0)?)?;
    scene.lead(OPERATOR, 0, STOPPED);
    let mixed = built(scene.builder_of(OPERATOR, &[0, 3, 4], 0)?)?;
    let second = scene.acquire(&mixed)?;
    scene.lead(OPERATOR, 0, 0);
    if poll(time_for_safeguard(scene), || second.is_valid(), |is_valid| !is_valid) {
        return both_hold(&held, &second);
    }
    scene.act(0, Action::Kill)?;
    keeps_out(scene, &held, &mixed.lock(NAME))
}

fn stray_member(scene: &Scene) -> Result {
    scene.act(0, Action::Flush)?;
    init(scene, &[0])?;
    // These nodes are connected already, so the start sees all of them.
    let nodes = block_on(scene.builder(0)?.look())?;
    let builder = Locks::builder().protections(scene.protections()).ttl(scene.ttl()).node_timeout(LIMIT);
    let locks = match built(nodes.into_iter().fold(builder, |builder, node| builder.node(node))) {
        Ok(locks) => locks,
        Err(error) => return bad(format!("no client starts: {error}")),
    };
    scene.token(&locks)?;
    scene.eventually("the client names the remedy", || {
        Ok(obstacles(&locks).contains("empty this one server"))
    })?;
    scene.act(0, Action::Flush)?;
    let fleet_of = |node: usize| match locks.nodes()[node].standing() {
        MemoryStatus::Marked(marker) => Some(marker.charter.fleet),
        _ => None,
    };
    scene.eventually("the node is back in its fleet", || {
        Ok(obstacles(&locks).contains("quarantine") && fleet_of(0) == fleet_of(1))
    })?;
    Ok(Finding::Good)
}

/// The second fleet is younger than the client's last probe of the first.
fn switch_to_green(scene: &Scene, client: usize) -> Result<()> {
    init(scene, GREEN)?;
    scene.act_on(0..3, Action::Kill)?;
    BLUE.iter().zip(GREEN).try_for_each(|(&blue, &green)| rebind(scene, client, blue, green))
}

fn blue_green(scene: &Scene) -> Result {
    begun(scene, BLUE)?;
    let (held, other) = (scene.hold(&blue_client(scene, 0)?)?, blue_client(scene, 1)?);
    switch_to_green(scene, 1)?;
    scene.eventually("the client has followed", || {
        let obstacles = obstacles(&other);
        Ok(obstacles.is_empty() || obstacles.contains("another fleet than before"))
    })?;
    if block_on(other.look(NAME))?.is_held_by_nobody() && scene.protections().fleet_wait {
        return bad("a query says that nobody holds the lock");
    }
    keeps_out(scene, &held, &other.lock(NAME))
}

fn blue_green_tokens(scene: &Scene) -> Result {
    begun(scene, BLUE)?;
    BLUE.iter().try_for_each(|&node| scene.count_ahead(node))?;
    let before = scene.token(&blue_client(scene, 0)?)?;
    let other = blue_client(scene, 1)?;
    switch_to_green(scene, 1)?;
    let after = scene.token(&other)?;
    bad_if(after <= before, format!("the token {after} comes after {before}"))
}

fn init_beside_holder(scene: &Scene) -> Result {
    let held = scene.acquire(&blue_client(scene, 0)?)?;
    scene.await_lock_everywhere()?;
    scene.cut(0, Direction::Both);
    scene.act_on(0..3, Action::Flush)?;
    let other = init(scene, BLUE)?;
    scene.token(&other)?;
    block_on(other.shutdown(LIMIT));
    scene.mend(0)?;
    scene.eventually("the lock is renewed or lost", || {
        Ok(block_on(held.extend()).is_ok() || !held.is_valid())
    })?;
    let state = held.state();
    bad_if(
        state != LockState::Lost(LostReason::OtherFleet),
        format!("after another holder, the lock is {state:?}"),
    )
}

fn init_before_renewal(scene: &Scene) -> Result {
    let holder = blue_client(scene, 0)?;
    let held = scene.acquire(&holder)?;
    scene.await_lock_everywhere()?;
    scene.act_on(0..2, Action::Flush)?;
    scene.eventually("the holder has seen the loss", || Ok(obstacles(&holder).contains("quarantine")))?;
    try_eventually(time_for_safeguard(scene), || scene.with_lock().map(|nodes| nodes == scene.nodes()))?;
    keeps_out(scene, &held, &init(scene, BLUE)?.lock(NAME))
}

fn eviction_returns(scene: &Scene) -> Result {
    let set = |name, value| {
        (0..2).try_for_each(|node| scene.command(node, &["CONFIG", "SET", name, value]).map(drop))
    };
    let clients = [blue_client(scene, 0)?, scene.connect(scene.builder(0)?.restart_guard(false))?];
    scene.cut(0, Direction::Both);
    scene.act_on(0..2, Action::Kill)?;
    scene.act_on(0..2, Action::StartEmpty)?;
    init(scene, BLUE)?;
    set("maxmemory-policy", "volatile-ttl")?;
    set("maxmemory", "1gb")?;
    scene.mend(0)?;
    for locks in &clients {
        scene.await_connections(locks)?;
        match block_on(locks.lock(NAME).wait_at_most(LIMIT).acquire()) {
            Ok(_) => return bad("a client holds a lock that a majority may evict"),
            Err(error) if format!("{error:#}").contains("noeviction") => {}
            Err(error) => return bad(format!("the error names no remedy: {error:#}")),
        }
    }
    set("maxmemory-policy", "noeviction")?;
    for locks in &clients {
        scene.eventually("the corrected servers vote", || Ok(scene.take(locks).is_some()))?;
    }
    Ok(Finding::Good)
}
