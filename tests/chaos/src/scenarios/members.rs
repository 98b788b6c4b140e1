//! Operators break the assumption that an address is one distinct, continuous member.

use std::time::{Duration, Instant};

use futures::executor::block_on;
use redlock::node::MemoryStatus;
use redlock::{LockGuard, Locks, NodeSetError};
use redlock_testkit::network::Direction;
use redlock_testkit::resolver::Resolver;
use redlock_testkit::support::LIMIT;

use super::node_sets::{OPERATOR, added, begun, is_admitted, removed, step};
use super::scene::{NAME, RECORD, built, patiently};
use super::{Finding, Result, Scenario, Scene, bad, bad_if, both_hold, scenario};
use crate::fleet::Action;

const SOURCE: &str = "docs/protocol.md: membership";
const EDITED: &str = "one address is edited by hand, and the majorities of the two lists share no node";

pub(super) const SCENARIOS: &[Scenario] = &[
    scenario("edited-list", edited_list).about(EDITED).source(SOURCE).nodes(4).ttl(1_000).kills(&["roster"]),
    scenario("memcached-edited-list", edited_list)
        .about(EDITED)
        .source(SOURCE)
        .on("memcached").nodes(4).ttl(1_000).kills(&["roster"]),
    scenario("address-moves-to-member", address_moves_to_member)
        .about("the address of one node leads to another member, which then is a majority alone")
        .source(SOURCE)
        .ttl(2_000).kills(&["distinct_servers"]),
    scenario("server-returns", server_returns)
        .about("an address leads to a new server and back, and the first one grants a lock that it has never seen")
        .source(SOURCE)
        .nodes(4).ttl(2_000).kills(&["returned_server"]),
    scenario("name-moves", name_moves)
        .about("a host name moves, its holder renews on the old server, and the new one grants the lock")
        .source("any client that resolves a name only when it connects")
        .nodes(2).ttl(3_000).kills(&["moved_name"]),
    scenario("two-plans", two_plans)
        .about("a node is added, another operator adds another one, and two lists get one number")
        .source(SOURCE)
        .nodes(4).ttl(1_000).kills(&["node_set_plan"]),
    scenario("restart-during-change", restart_during_change)
        .about("one of two nodes restarts while the node set changes, and waits for the removed node for ever")
        .source(SOURCE)
        .ttl(1_000).kills(&["late_admission_in_change"]),
    scenario("query-during-change", query_during_change)
        .about("a query with the old list says that nobody holds what a client with the new list holds")
        .source(SOURCE)
        .ttl(2_000).kills(&["query_sets"]),
    scenario("period-of-other-prefix", period_of_other_prefix)
        .about("a change of the node set drops the periods of a program with another prefix, whose job then runs twice")
        .source(SOURCE)
        .nodes(2).ttl(1_000).kills(&["copy_all_periods"]),
];

const THREE: &[usize] = &[0, 1, 2];

fn all_admitted(scene: &Scene, locks: &Locks) -> Result<()> {
    scene.eventually("all nodes are admitted", || Ok(locks.nodes().iter().all(|node| is_admitted(&**node))))
}

/// Points a client's address of one node at another server, which accepts any password from now on.
pub(super) fn rebind(scene: &Scene, client: usize, node: usize, server: usize) -> Result<()> {
    scene.command(server, &["ACL", "SETUSER", "locker", "nopass"])?;
    scene.lead(client, node, server);
    scene.proxy(client, node).reset();
    Ok(())
}

/// Whether `other` gets the lock beside its holder, within this time.
fn overlaps(scene: &Scene, held: &LockGuard, other: &Locks, time: Duration) -> Result<bool> {
    let (started, mut overlaps) = (Instant::now(), false);
    scene.eventually("the time is over", || {
        let is_over = started.elapsed() > time;
        // A later attempt could meet a server whose quarantine is over.
        overlaps = !is_over && scene.take(other).is_some_and(|second| held.is_valid() && second.is_valid());
        Ok(overlaps || is_over)
    })?;
    Ok(overlaps)
}

fn edited_list(scene: &Scene) -> Result {
    begun(scene, THREE)?;
    let right = built(scene.builder_of(0, THREE, 0)?)?;
    all_admitted(scene, &right)?;
    // This client's list differs in one address from the list of `init`.
    let edited = built(scene.builder_of(OPERATOR, &[0, 1, 3], 0)?)?;
    scene.proxy(0, 1).cut(Direction::Both);
    let held = scene.acquire(&right)?;
    scene.proxy(OPERATOR, 0).cut(Direction::Both);
    // A quarantine and a late admission take two TTLs.
    if overlaps(scene, &held, &edited, scene.ttl() * 8)? {
        return bad("clients of the right and of the edited list hold the lock");
    }
    if !scene.protections().roster {
        return Ok(Finding::Good);
    }
    drop(held);
    scene.eventually("the error names `redlock nodes`", || {
        let tried = block_on(edited.lock(NAME).wait_at_most(scene.ttl()).acquire());
        Ok(tried.is_err_and(|error| format!("{error:#}").contains("redlock nodes")))
    })?;
    match edited.nodes()[2].standing() {
        MemoryStatus::Marked(_) => bad("a server at an unknown address has got a marker"),
        _ => Ok(Finding::Good),
    }
}

fn address_moves_to_member(scene: &Scene) -> Result {
    let (holder, other) = (scene.locks(0)?, scene.locks(1)?);
    scene.token(&other)?;
    scene.proxy(0, 1).cut(Direction::Both);
    let held = scene.acquire(&holder)?;
    rebind(scene, 1, 0, 1)?;
    if overlaps(scene, &held, &other, scene.ttl() * 3)? {
        return bad("one server has voted twice, and two clients hold the lock");
    }
    Ok(Finding::Good)
}

fn server_returns(scene: &Scene) -> Result {
    begun(scene, THREE)?;
    let (holder, other) = (built(scene.builder_of(0, THREE, 0)?)?, built(scene.builder_of(1, THREE, 0)?)?);
    for locks in [&holder, &other] {
        scene.token(locks)?;
        all_admitted(scene, locks)?;
    }
    let first = other.nodes()[0].incarnation();
    (0..2).try_for_each(|client| rebind(scene, client, 0, 3))?;
    scene.eventually("the new server votes", || {
        let has_moved =
            |locks: &Locks| is_admitted(&*locks.nodes()[0]) && locks.nodes()[0].incarnation() != first;
        Ok(has_moved(&holder) && has_moved(&other))
    })?;
    scene.token(&other)?;
    scene.proxy(0, 1).cut(Direction::Both);
    let held = scene.acquire(&holder)?;
    // The holder follows a moment later, as it would after a change of DNS.
    rebind(scene, 1, 0, 0)?;
    if overlaps(scene, &held, &other, scene.ttl() / 2)? {
        return bad("a server that has returned grants a lock that is held");
    }
    rebind(scene, 0, 0, 0)?;
    drop(held);
    scene.eventually("the first server votes again", || {
        let node = &other.nodes()[0];
        Ok(is_admitted(&**node) && (node.incarnation() != first || !scene.protections().returned_server))
    })?;
    Ok(Finding::Good)
}

fn name_moves(scene: &Scene) -> Result {
    scene.act_on(0..2, Action::Flush)?;
    let [old, new] = [0, 1].map(|node| scene.proxy(0, node).reached_at());
    let resolver = Resolver::new(&[&old]);
    let url = scene.urls(0)[0].replace("127.0.0.1", "localhost");
    // Clients must notice a move within `maxExpiration` minus their TTL.
    let builder = scene.builder_at(0, &[url])?.env(resolver.clone()).ttl(scene.ttl() / 2);
    let holder = patiently(|| block_on(builder.clone().init()))?;
    let held = scene.acquire(&holder)?;
    scene.command(1, &["ACL", "SETUSER", "locker", "nopass"])?;
    resolver.set(&[&new]);
    let (other, mut second) = (built(builder)?, None);
    scene.eventually("the new server has a holder", || {
        second = scene.take(&other);
        Ok(second.is_some() || !held.is_valid() || scene.has_lock(1)?)
    })?;
    second.map_or(Ok(Finding::Good), |second| both_hold(&held, &second))
}

fn two_plans(scene: &Scene) -> Result {
    let list = &[0, 1];
    begun(scene, list)?;
    let first = added(scene, list, 0, 2)?;
    step(scene, || block_on(first.open()))?;
    let second = added(scene, list, 0, 3)?;
    match step(scene, || block_on(second.open())).map_err(|error| error.downcast::<NodeSetError>()) {
        Ok(()) => bad("two different lists are open as node set 1"),
        Err(Ok(error)) if matches!(*error, NodeSetError::OtherChange { number: 1, .. }) => {
            step(scene, || block_on(first.finish()))?;
            Ok(Finding::Good)
        }
        Err(Ok(error)) => Err(error),
        Err(Err(error)) => Err(error),
    }
}

fn restart_during_change(scene: &Scene) -> Result {
    begun(scene, THREE)?;
    let removal = removed(scene, THREE, 0, 2)?;
    step(scene, || block_on(removal.open()))?;
    let locks = built(scene.builder_of(OPERATOR, &[0, 1], 1)?)?;
    scene.act(1, Action::Kill)?;
    scene.act(1, Action::StartEmpty)?;
    let limit = scene.ttl() * if scene.protections().late_admission_in_change { 30 } else { 6 };
    match block_on(locks.lock(NAME).wait_at_most(limit).acquire()) {
        Ok(_) => Ok(Finding::Good),
        Err(error) => bad(format!("all nodes are up, and no lock can be acquired: {error}")),
    }
}

fn query_during_change(scene: &Scene) -> Result {
    let list = &[0, 1];
    begun(scene, list)?;
    let addition = added(scene, list, 0, 2)?;
    step(scene, || block_on(addition.open()))?;
    let (old, new) = (built(scene.builder_of(0, list, 0)?)?, built(scene.builder_of(1, THREE, 1)?)?);
    all_admitted(scene, &new)?;
    scene.proxy(1, 0).cut(Direction::Both);
    let held = scene.acquire(&new)?;
    let is_vacant = block_on(old.look(NAME))?.is_held_by_nobody();
    bad_if(is_vacant && held.is_valid(), "a query says that nobody holds a lock that is held")
}

fn period_of_other_prefix(scene: &Scene) -> Result {
    let key = "#redlock:aux:period:{billing:monthly}";
    begun(scene, &[0])?;
    (0..2).try_for_each(|node| scene.command(node, &["ACL", "SETUSER", "locker", "+scan"]).map(drop))?;
    let locks = built(scene.builder_of(0, &[0], 0)?)?;
    drop(block_on(locks.lock(NAME).once_per(LIMIT * 100).wait_at_most(LIMIT).acquire())?);
    scene.command(0, &["RENAME", RECORD, key])?;
    let addition = added(scene, &[0], 0, 1)?;
    step(scene, || block_on(addition.open()))?;
    step(scene, || block_on(addition.finish()))?;
    scene.eventually("the records are copied", || Ok(block_on(addition.copy_periods()).is_ok()))?;
    bad_if(
        scene.command(1, &["EXISTS", key])?.as_u64() != Some(1),
        "the new node lacks the record of another prefix",
    )
}
