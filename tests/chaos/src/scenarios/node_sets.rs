//! The node set changes while locks are held, and one client keeps the old list.

use futures::executor::block_on;
use redlock::node::{MemoryStatus, Node};
use redlock::{AcquireError, Locks, NodeChange, NodeSetChange, NodeSetError};
use redlock_testkit::network::Direction;

use super::fixture::{NAME, build_client, retry_start};
use super::tokens::check_tokens_rise;
use super::{
    Finding, Fixture, Result, Scenario, Unplayed, bad, check_refused, check_refused_until_expiry, scenario,
};
use crate::fleet::Action;

pub(super) const SCENARIOS: &[Scenario] = &[
    scenario("replaced-node", replaced_node)
        .about("a node is replaced, and clients with the old and the new list hold the same lock")
        .source("docs/internals/protocol.md: majorities of lists that differ by a swap need not meet")
        .nodes(4)
        .ttl(2_000)
        .kills(&["node_set_epoch"])
        .needs_real_time(),
    scenario("removed-holders", removed_holders)
        .about(
            "two nodes are removed, the second as soon as the first is out, \
             and what they granted is granted again",
        )
        .source(
            "docs/internals/protocol.md: install the new set, wait for the longest TTL, then the next step",
        )
        .ttl(6_000)
        .kills(&["node_set_wait"])
        .needs_real_time(),
    scenario("removed-tokens", removed_tokens)
        .about(
            "two nodes are removed with the counters that only they store, \
             and the next holder has a token that was given before",
        )
        .source("Kleppmann 2016 (fencing needs a counter that does not go back)")
        .ttl(800)
        .kills(&["node_set_floor"])
        .needs_real_time(),
    scenario("added-nodes", added_nodes)
        .about(
            "two nodes are added while a third is cut off, \
             which then forms an old quorum with an empty node",
        )
        .source("docs/internals/protocol.md: majorities of lists that differ by two nodes need not meet")
        .nodes(5)
        .ttl(2_000)
        .kills(&["node_set_closed"])
        .needs_real_time(),
    scenario("memcached-replaced-node", replaced_node)
        .about("a node is replaced, and clients with the old and the new list hold the same lock")
        .source("docs/internals/protocol.md: majorities of lists that differ by a swap need not meet")
        .on("memcached")
        .nodes(4)
        .ttl(2_000)
        .kills(&["node_set_epoch"])
        .needs_real_time(),
];

/// The lists of the node sets 0, 1 and 2.
const REPLACED: [&[usize]; 3] = [&[0, 1, 2], &[1, 2], &[1, 2, 3]];

fn replaced_node(fixture: &Fixture) -> Result {
    init_node_set(fixture, REPLACED[0])?;
    let old = build_client(fixture.builder_of(0, REPLACED[0], 0)?)?;

    // The operator does not reach the node that is removed.
    fixture.proxy(OPERATOR, 0).cut(Direction::Both);

    let held = fixture.acquire(&old)?;
    let removal = prepare_removal(fixture, REPLACED[0], 0, 0)?;
    retry_step(fixture, || block_on(removal.open()))?;
    let next = build_client(fixture.builder_of(1, REPLACED[1], 1)?)?;

    let until = held.valid_until();
    fixture.eventually("a holder with the old list renews", || {
        Ok(held.valid_until() > until || !held.is_valid())
    })?;

    if !held.is_valid() {
        return bad("a holder has lost its lock when the change began");
    }
    if fixture.try_acquire(&next).is_some() && held.is_valid() {
        return bad("a client of either list holds the lock while the set changes");
    }

    block_on(held.release())?;

    // The client with the new list now acquires the lock, and holds it until the change has ended.
    let held = fixture.acquire(&next)?;
    retry_step(fixture, || block_on(removal.finish()))?;
    if !held.is_valid() {
        return bad("a holder with the new list has lost its lock when the change ended");
    }

    block_on(held.release())?;

    let addition = prepare_addition(fixture, REPLACED[1], 1, 3)?;
    retry_step(fixture, || block_on(addition.open()))?;
    let new = build_client(fixture.builder_of(1, REPLACED[2], 2)?)?;
    retry_step(fixture, || block_on(addition.finish()))?;
    fixture
        .eventually("all nodes are in order", || Ok(new.nodes().iter().all(|node| is_admitted(&**node))))?;

    // The old list has a majority that does not overlap the holder's.
    fixture.proxy(0, 2).cut(Direction::Both);
    fixture.proxy(1, 1).cut(Direction::Both);
    let new_guard = fixture.acquire(&new)?;

    // Without the safeguard it takes the old client a moment to judge the markers that the change
    // has left.
    let old_guard = fixture.keep_trying(&old.lock(NAME));
    if new_guard.is_valid() && old_guard.as_ref().is_some_and(|guard| guard.is_valid()) {
        return bad("clients of the old and of the new list hold the lock");
    }

    drop(old_guard);
    fixture.eventually("the client with the old list is told", || {
        let attempt = block_on(old.lock(NAME).try_acquire());
        let is_notified = matches!(attempt, Err(AcquireError::NodeSetChanged { ours: 0, .. }));
        Ok(is_notified || !fixture.protections().node_set_epoch)
    })?;
    Ok(Finding::Good)
}

pub(super) fn is_admitted(node: &dyn Node) -> bool {
    matches!(node.memory_status(), MemoryStatus::Marked(marker) if marker.floor.is_some())
}

const ALL: &[usize] = &[0, 1, 2];
const TWO: &[usize] = &[1, 2];
const LAST: &[usize] = &[2];

/// A client of the first node set, whose locks never reach the node that will stay.
fn client_of_all(fixture: &Fixture) -> Result<Locks> {
    init_node_set(fixture, ALL)?;
    let old = build_client(fixture.builder_of(0, ALL, 0)?)?;
    fixture.proxy(0, 2).cut(Direction::Both);
    Ok(old)
}

fn removed_holders(fixture: &Fixture) -> Result {
    let old = client_of_all(fixture)?;
    let first = prepare_removal(fixture, ALL, 0, 0)?;
    retry_step(fixture, || block_on(first.open()))?;

    let held = fixture.acquire_unrenewed(&old)?;
    retry_step(fixture, || block_on(first.finish()))?;
    if !held.is_valid() && !fixture.protections().node_set_wait {
        return Err(Unplayed::TooSlow("the first node was removed").into());
    }

    let second = prepare_removal(fixture, TWO, 1, 1)?;
    retry_step(fixture, || block_on(second.open()))?;
    let new = build_client(fixture.builder_of(1, LAST, 2)?)?;

    let finding = check_refused_until_expiry(&held, &new)?;
    if finding.is_good() {
        block_on(fixture.acquire(&new)?.release())?;
        retry_step(fixture, || block_on(second.finish()))?;
    }
    Ok(finding)
}

fn removed_tokens(fixture: &Fixture) -> Result {
    let old = client_of_all(fixture)?;
    for node in 0..2 {
        fixture.count_ahead(node)?;
    }

    let token = fixture.draw_token(&old)?;

    for (list, number) in [(ALL, 0), (TWO, 1)] {
        let removal = prepare_removal(fixture, list, number, list[0])?;
        retry_step(fixture, || block_on(removal.open()))?;
        retry_step(fixture, || block_on(removal.finish()))?;
    }

    let new = build_client(fixture.builder_of(1, LAST, 2)?)?;
    check_tokens_rise(token, fixture.draw_token(&new)?)
}

/// The lists of the node sets 0, 1 and 2.
const GROWN: [&[usize]; 3] = [&[0, 1, 2], &[0, 1, 2, 3], &[0, 1, 2, 3, 4]];

fn added_nodes(fixture: &Fixture) -> Result {
    init_node_set(fixture, GROWN[0])?;
    let old = build_client(fixture.builder_of(0, GROWN[0], 0)?)?;
    fixture.proxy(0, 2).cut(Direction::Both);
    fixture.proxy(OPERATOR, 0).cut(Direction::Both);

    for (number, list) in (0..).zip(&GROWN[..2]) {
        let addition = prepare_addition(fixture, list, number, list.len())?;
        retry_step(fixture, || block_on(addition.open()))?;

        // The safeguard refuses to finish, because node 0 may still serve the old list.
        if let Err(NodeSetError::StillServing { .. }) = block_on(addition.finish()) {
            return Ok(Finding::Good);
        }

        retry_step(fixture, || block_on(addition.finish()))?;
    }

    let new = build_client(fixture.builder_of(1, GROWN[2], 2)?)?;
    for node in 0..2 {
        fixture.proxy(1, node).cut(Direction::Both);
    }

    // Node 1 forgets the changes, and node 0 has never seen them.
    fixture.act(1, Action::Kill)?;
    fixture.act(1, Action::StartEmpty)?;
    fixture.eventually("the client with the old list has its quorum again", || {
        Ok(is_admitted_to_first_set(&*old.nodes()[1]))
    })?;

    let held = fixture.acquire(&new)?;
    check_refused(fixture, &held, &old.lock(NAME))
}

fn is_admitted_to_first_set(node: &dyn Node) -> bool {
    let MemoryStatus::Marked(marker) = node.memory_status() else { return false };
    marker.floor.is_some() && marker.node_set.epoch == 0
}

/// The client whose proxies the operator uses.
pub(super) const OPERATOR: usize = 2;

/// Makes these nodes set 0, and leaves the other servers empty.
pub(super) fn init_node_set(fixture: &Fixture, list: &[usize]) -> Result<()> {
    let unlisted = (0..fixture.nodes()).filter(|node| !list.contains(node));
    fixture.act_on(unlisted, Action::Flush)?;

    let first = fixture.builder_of(OPERATOR, list, 0)?;
    drop(retry_start(|| block_on(first.clone().init()))?);
    Ok(())
}

/// Prepares to remove a node from the node set with this list and number.
pub(super) fn prepare_removal(
    fixture: &Fixture,
    list: &[usize],
    number: u64,
    node: usize,
) -> Result<NodeSetChange> {
    change(fixture, list, number, NodeChange::Remove(url(fixture, node)?))
}

/// Prepares to add a node to the node set with this list and number.
pub(super) fn prepare_addition(
    fixture: &Fixture,
    list: &[usize],
    number: u64,
    node: usize,
) -> Result<NodeSetChange> {
    change(fixture, list, number, NodeChange::Add(url(fixture, node)?))
}

fn url(fixture: &Fixture, node: usize) -> Result<String> {
    let url = fixture.urls(OPERATOR).into_iter().nth(node);
    url.ok_or_else(|| format!("there is no node {node}").into())
}

fn change(fixture: &Fixture, list: &[usize], number: u64, change: NodeChange) -> Result<NodeSetChange> {
    Ok(block_on(fixture.builder_of(OPERATOR, list, number)?.change_nodes(change))?)
}

/// Repeats a step until it succeeds, because nodes can time out on an overloaded machine.
pub(super) fn retry_step(
    fixture: &Fixture,
    mut call: impl FnMut() -> Result<(), NodeSetError>,
) -> Result<()> {
    fixture.eventually("a step of the change is done", || match call() {
        Ok(()) => Ok(true),
        Err(NodeSetError::TooFew { .. } | NodeSetError::NotOpen) => Ok(false),
        Err(error) => Err(error.into()),
    })
}
