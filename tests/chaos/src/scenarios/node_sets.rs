//! The node set changes while locks are held, and one client keeps the old list.

use futures::executor::block_on;
use redlock::node::{MemoryStatus, Node};
use redlock::{AcquireError, Locks, NodeChange, NodeSetChange, NodeSetError};
use redlock_testkit::network::Direction;

use super::scene::{NAME, built, patiently};
use super::tokens::rises;
use super::{Finding, Result, Scenario, Scene, Unplayed, bad, gets_in, keeps_out, scenario};
use crate::fleet::Action;

pub(super) const SCENARIOS: &[Scenario] = &[
    scenario("replaced-node", replaced_node)
        .about("a node is replaced, and clients with the old and the new list hold the same lock")
        .source("docs/protocol.md: majorities of lists that differ by a swap need not meet")
        .nodes(4).ttl(2_000).kills(&["node_set_epoch"]),
    scenario("removed-holders", removed_holders)
        .about("two nodes are removed, the second as soon as the first is out, and what they granted is granted again")
        .source("docs/protocol.md: install the new set, wait for the longest TTL, then the next step")
        .ttl(6_000).kills(&["node_set_wait"]),
    scenario("removed-tokens", removed_tokens)
        .about("two nodes are removed with the counters that only they store, and the next holder has a token that was given before")
        .source("Kleppmann 2016 (fencing needs a counter that does not go back)")
        .ttl(800).kills(&["node_set_floor"]),
    scenario("added-nodes", added_nodes)
        .about("two nodes are added while a third is cut off, which then forms an old quorum with an empty node")
        .source("docs/protocol.md: majorities of lists that differ by two nodes need not meet")
        .nodes(5).ttl(2_000).kills(&["node_set_closed"]),
    scenario("memcached-replaced-node", replaced_node)
        .about("a node is replaced, and clients with the old and the new list hold the same lock")
        .source("docs/protocol.md: majorities of lists that differ by a swap need not meet")
        .on("memcached").nodes(4).ttl(2_000).kills(&["node_set_epoch"]),
];

const REPLACED: [&[usize]; 3] = [&[0, 1, 2], &[1, 2], &[1, 2, 3]];

fn replaced_node(scene: &Scene) -> Result {
    begun(scene, REPLACED[0])?;
    let old = built(scene.builder_of(0, REPLACED[0], 0)?)?;
    // The operator does not reach the node that is removed.
    scene.proxy(OPERATOR, 0).cut(Direction::Both);

    let held = scene.acquire(&old)?;
    let removal = removed(scene, REPLACED[0], 0, 0)?;
    step(scene, || block_on(removal.open()))?;
    let next = built(scene.builder_of(1, REPLACED[1], 1)?)?;
    let until = held.valid_until();
    scene.eventually("a holder with the old list renews", || {
        Ok(held.valid_until() > until || !held.is_valid())
    })?;
    if !held.is_valid() {
        return bad("a holder has lost its lock when the change began");
    }
    if scene.take(&next).is_some() && held.is_valid() {
        return bad("a client of either list holds the lock while the set changes");
    }
    block_on(held.release())?;
    // The client with the new list now acquires the lock, and holds it until the change has ended.
    let held = scene.acquire(&next)?;
    step(scene, || block_on(removal.finish()))?;
    if !held.is_valid() {
        return bad("a holder with the new list has lost its lock when the change ended");
    }
    block_on(held.release())?;

    let addition = added(scene, REPLACED[1], 1, 3)?;
    step(scene, || block_on(addition.open()))?;
    let new = built(scene.builder_of(1, REPLACED[2], 2)?)?;
    step(scene, || block_on(addition.finish()))?;
    scene.eventually("all nodes are in order", || Ok(new.nodes().iter().all(|node| is_admitted(&**node))))?;

    // The old list has a majority that does not overlap the holder's.
    scene.proxy(0, 2).cut(Direction::Both);
    scene.proxy(1, 1).cut(Direction::Both);
    let news = scene.acquire(&new)?;
    // Without the safeguard it takes the old client a moment to judge the markers that the change has left.
    let olds = scene.insist(&old.lock(NAME));
    let both = news.is_valid() && olds.as_ref().is_some_and(|olds| olds.is_valid());
    if both {
        return bad("clients of the old and of the new list hold the lock");
    }
    drop(olds);
    scene.eventually("the client with the old list is told", || {
        let told = block_on(old.lock(NAME).try_acquire());
        Ok(matches!(told, Err(AcquireError::NodeSetChanged { ours: 0, .. }))
            || !scene.protections().node_set_epoch)
    })?;
    Ok(Finding::Good)
}

pub(super) fn is_admitted(node: &dyn Node) -> bool {
    matches!(node.standing(), MemoryStatus::Marked(marker) if marker.floor.is_some())
}

const ALL: &[usize] = &[0, 1, 2];
const TWO: &[usize] = &[1, 2];
const LAST: &[usize] = &[2];

fn client_of_all(scene: &Scene) -> Result<Locks> {
    begun(scene, ALL)?;
    let old = built(scene.builder_of(0, ALL, 0)?)?;
    scene.proxy(0, 2).cut(Direction::Both);
    Ok(old)
}

fn removed_holders(scene: &Scene) -> Result {
    let old = client_of_all(scene)?;
    let first = removed(scene, ALL, 0, 0)?;
    step(scene, || block_on(first.open()))?;
    let held = scene.hold(&old)?;
    step(scene, || block_on(first.finish()))?;
    if !held.is_valid() && !scene.protections().node_set_wait {
        return Err(Unplayed::TooSlow("the first node was removed").into());
    }
    let second = removed(scene, TWO, 1, 1)?;
    step(scene, || block_on(second.open()))?;
    let new = built(scene.builder_of(1, LAST, 2)?)?;
    let found = gets_in(&held, &new)?;
    if found.is_good() {
        block_on(scene.acquire(&new)?.release())?;
        step(scene, || block_on(second.finish()))?;
    }
    Ok(found)
}

fn removed_tokens(scene: &Scene) -> Result {
    let old = client_of_all(scene)?;
    (0..2).try_for_each(|node| scene.count_ahead(node))?;
    let token = scene.token(&old)?;
    for (list, number) in [(ALL, 0), (TWO, 1)] {
        let removal = removed(scene, list, number, list[0])?;
        step(scene, || block_on(removal.open()))?;
        step(scene, || block_on(removal.finish()))?;
    }
    rises(token, scene.token(&built(scene.builder_of(1, LAST, 2)?)?)?)
}

const GROWN: [&[usize]; 3] = [&[0, 1, 2], &[0, 1, 2, 3], &[0, 1, 2, 3, 4]];

fn added_nodes(scene: &Scene) -> Result {
    begun(scene, GROWN[0])?;
    let old = built(scene.builder_of(0, GROWN[0], 0)?)?;
    scene.proxy(0, 2).cut(Direction::Both);
    scene.proxy(OPERATOR, 0).cut(Direction::Both);
    for (number, list) in (0..).zip(&GROWN[..2]) {
        let addition = added(scene, list, number, list.len())?;
        step(scene, || block_on(addition.open()))?;
        if let Err(NodeSetError::StillServing { .. }) = block_on(addition.finish()) {
            return Ok(Finding::Good);
        }
        step(scene, || block_on(addition.finish()))?;
    }
    let new = built(scene.builder_of(1, GROWN[2], 2)?)?;
    (0..2).for_each(|node| scene.proxy(1, node).cut(Direction::Both));
    scene.act(1, Action::Kill)?;
    scene.act(1, Action::StartEmpty)?;
    scene.eventually("the client with the old list has its quorum again", || {
        Ok(matches!(old.nodes()[1].standing(), MemoryStatus::Marked(marker)
            if marker.floor.is_some() && marker.charter.epoch == 0))
    })?;
    keeps_out(scene, &scene.acquire(&new)?, &old.lock(NAME))
}

/// The client whose proxies the operator uses.
pub(super) const OPERATOR: usize = 2;

/// Makes these nodes set 0, and leaves the other servers empty.
pub(super) fn begun(scene: &Scene, list: &[usize]) -> Result<()> {
    scene.act_on((0..scene.nodes()).filter(|node| !list.contains(node)), Action::Flush)?;
    let first = scene.builder_of(OPERATOR, list, 0)?;
    drop(patiently(|| block_on(first.clone().init()))?);
    Ok(())
}

/// Prepares to remove a node from the node set with this list and number.
pub(super) fn removed(scene: &Scene, list: &[usize], number: u64, node: usize) -> Result<NodeSetChange> {
    change(scene, list, number, NodeChange::Remove(url(scene, node)?))
}

/// Prepares to add a node to the node set with this list and number.
pub(super) fn added(scene: &Scene, list: &[usize], number: u64, node: usize) -> Result<NodeSetChange> {
    change(scene, list, number, NodeChange::Add(url(scene, node)?))
}

fn url(scene: &Scene, node: usize) -> Result<String> {
    let url = scene.urls(OPERATOR).into_iter().nth(node);
    url.ok_or_else(|| format!("there is no node {node}").into())
}

fn change(scene: &Scene, list: &[usize], number: u64, change: NodeChange) -> Result<NodeSetChange> {
    Ok(block_on(scene.builder_of(OPERATOR, list, number)?.change_nodes(change))?)
}

/// Repeats a step until it succeeds, because nodes can time out on an overloaded machine.
pub(super) fn step(scene: &Scene, mut call: impl FnMut() -> Result<(), NodeSetError>) -> Result<()> {
    scene.eventually("a step of the change is done", || match call() {
        Ok(()) => Ok(true),
        Err(NodeSetError::TooFew { .. } | NodeSetError::NotOpen) => Ok(false),
        Err(error) => Err(error.into()),
    })
}
