//! Operators break the assumption that an address is one distinct, continuous member.

use std::time::{Duration, Instant};

use futures::executor::block_on;
use redlock::node::{Incarnation, MemoryStatus};
use redlock::{LockGuard, Locks, NodeSetError};
use redlock_testkit::network::Direction;
use redlock_testkit::resolver::Resolver;
use redlock_testkit::support::LIMIT;

use super::fixture::{NAME, RECORD, build_client, retry_start};
use super::node_sets::{OPERATOR, init_node_set, is_admitted, prepare_addition, prepare_removal, retry_step};
use super::{Finding, Fixture, Result, Scenario, bad, bad_if, check_no_overlap, scenario};
use crate::fleet::Action;

const SOURCE: &str = "docs/internals/protocol.md: membership";
const EDITED: &str = "one address is edited by hand, and the majorities of the two lists share no node";

pub(super) const SCENARIOS: &[Scenario] = &[
    scenario("edited-list", edited_list)
        .about(EDITED)
        .source(SOURCE)
        .nodes(4)
        .ttl(1_000)
        .kills(&["roster"])
        .needs_real_time(),
    scenario("memcached-edited-list", edited_list)
        .about(EDITED)
        .source(SOURCE)
        .on("memcached")
        .nodes(4)
        .ttl(1_000)
        .kills(&["roster"])
        .needs_real_time(),
    scenario("address-moves-to-member", address_moves_to_member)
        .about("the address of one node leads to another member, which then is a majority alone")
        .source(SOURCE)
        .ttl(2_000)
        .kills(&["distinct_servers"])
        .needs_real_time(),
    scenario("server-returns", server_returns)
        .about(
            "an address leads to a new server and back, \
             and the first one grants a lock that it has never seen",
        )
        .source(SOURCE)
        .nodes(4)
        .ttl(2_000)
        .kills(&["returned_server"])
        .needs_real_time(),
    scenario("name-moves", name_moves)
        .about("a host name moves, its holder renews on the old server, and the new one grants the lock")
        .source("any client that resolves a name only when it connects")
        .nodes(2)
        .ttl(3_000)
        .kills(&["moved_name"])
        .not_in_containers()
        .needs_real_time(),
    scenario("two-plans", two_plans)
        .about("a node is added, another operator adds another one, and two lists get one number")
        .source(SOURCE)
        .nodes(4)
        .ttl(1_000)
        .kills(&["node_set_plan"])
        .needs_real_time(),
    scenario("restart-during-change", restart_during_change)
        .about(
            "one of two nodes restarts while the node set changes, and waits for the removed node for ever",
        )
        .source(SOURCE)
        .ttl(1_000)
        .kills(&["late_admission_in_change"]),
    scenario("query-during-change", query_during_change)
        .about("a query with the old list says that nobody holds what a client with the new list holds")
        .source(SOURCE)
        .ttl(2_000)
        .kills(&["query_sets"])
        .needs_real_time(),
    scenario("period-of-other-prefix", period_of_other_prefix)
        .about(
            "a change of the node set drops the periods of a program with another prefix, \
             whose job then runs twice",
        )
        .source(SOURCE)
        .nodes(2)
        .ttl(1_000)
        .kills(&["copy_all_periods"])
        .needs_real_time(),
];

const THREE: &[usize] = &[0, 1, 2];

fn await_all_admitted(fixture: &Fixture, locks: &Locks) -> Result<()> {
    fixture.eventually("all nodes are admitted", || Ok(locks.nodes().iter().all(|node| is_admitted(&**node))))
}

/// Points a client's address of one node at another server, which accepts any password from now on.
pub(super) fn rebind(fixture: &Fixture, client: usize, node: usize, server: usize) -> Result<()> {
    fixture.command(server, &["ACL", "SETUSER", "locker", "nopass"])?;
    fixture.redirect(client, node, server);
    fixture.proxy(client, node).reset();
    Ok(())
}

/// Whether `other` gets the lock beside its holder, within this time.
fn overlaps(fixture: &Fixture, held: &LockGuard, other: &Locks, time: Duration) -> Result<bool> {
    let started = Instant::now();
    let mut both_are_valid = false;

    fixture.eventually("the time is over", || {
        if started.elapsed() > time {
            // A later attempt could meet a server whose quarantine is over.
            return Ok(true);
        }

        let Some(second) = fixture.try_acquire(other) else { return Ok(false) };
        both_are_valid = held.is_valid() && second.is_valid();
        Ok(both_are_valid)
    })?;
    Ok(both_are_valid)
}

fn edited_list(fixture: &Fixture) -> Result {
    init_node_set(fixture, THREE)?;
    let right = build_client(fixture.builder_of(0, THREE, 0)?)?;
    await_all_admitted(fixture, &right)?;

    // This client's list differs in one address from the list of `init`.
    let edited = build_client(fixture.builder_of(OPERATOR, &[0, 1, 3], 0)?)?;

    // The two clients reach majorities that share no server.
    fixture.proxy(0, 1).cut(Direction::Both);
    let held = fixture.acquire(&right)?;
    fixture.proxy(OPERATOR, 0).cut(Direction::Both);

    // A quarantine and a late admission take two TTLs.
    if overlaps(fixture, &held, &edited, fixture.ttl() * 8)? {
        return bad("clients of the right and of the edited list hold the lock");
    }
    if !fixture.protections().roster {
        return Ok(Finding::Good);
    }

    drop(held);
    fixture.eventually("the error names `redlock nodes`", || {
        let attempt = block_on(edited.lock(NAME).wait_at_most(fixture.ttl()).acquire());
        Ok(attempt.is_err_and(|error| format!("{error:#}").contains("redlock nodes")))
    })?;

    match edited.nodes()[2].memory_status() {
        MemoryStatus::Marked(_) => bad("a server at an unknown address has got a marker"),
        _ => Ok(Finding::Good),
    }
}

fn address_moves_to_member(fixture: &Fixture) -> Result {
    let holder = fixture.client(0)?;
    let other = fixture.client(1)?;
    fixture.draw_token(&other)?;

    // Server 1 misses the lock, and then has two addresses in the other client's list.
    fixture.proxy(0, 1).cut(Direction::Both);
    let held = fixture.acquire(&holder)?;
    rebind(fixture, 1, 0, 1)?;

    if overlaps(fixture, &held, &other, fixture.ttl() * 3)? {
        return bad("one server has voted twice, and two clients hold the lock");
    }
    Ok(Finding::Good)
}

fn server_returns(fixture: &Fixture) -> Result {
    init_node_set(fixture, THREE)?;
    let holder = build_client(fixture.builder_of(0, THREE, 0)?)?;
    let other = build_client(fixture.builder_of(1, THREE, 0)?)?;
    for locks in [&holder, &other] {
        fixture.draw_token(locks)?;
        await_all_admitted(fixture, locks)?;
    }

    // The first address of both clients moves to a new server.
    let first = other.nodes()[0].incarnation();
    for client in 0..2 {
        rebind(fixture, client, 0, 3)?;
    }

    fixture.eventually("the new server votes", || {
        Ok(has_new_first_node(&holder, first) && has_new_first_node(&other, first))
    })?;

    fixture.draw_token(&other)?;
    fixture.proxy(0, 1).cut(Direction::Both);
    let held = fixture.acquire(&holder)?;

    // The holder follows a moment later, as it would after a change of DNS.
    rebind(fixture, 1, 0, 0)?;
    if overlaps(fixture, &held, &other, fixture.ttl() / 2)? {
        return bad("a server that has returned grants a lock that is held");
    }

    rebind(fixture, 0, 0, 0)?;
    drop(held);
    fixture.eventually("the first server votes again", || {
        let node = &other.nodes()[0];
        Ok(is_admitted(&**node) && (node.incarnation() != first || !fixture.protections().returned_server))
    })?;
    Ok(Finding::Good)
}

/// Whether a client's first node is admitted with another incarnation than before.
fn has_new_first_node(locks: &Locks, before: Option<Incarnation>) -> bool {
    let node = &locks.nodes()[0];
    is_admitted(&**node) && node.incarnation() != before
}

fn name_moves(fixture: &Fixture) -> Result {
    fixture.act_on(0..2, Action::Flush)?;
    let old = fixture.proxy(0, 0).reached_at();
    let new = fixture.proxy(0, 1).reached_at();
    let resolver = Resolver::new(&[&old]);
    let url = fixture.urls(0)[0].replace("127.0.0.1", "localhost");

    // Clients must notice a move within `maxExpiration` minus their TTL.
    let builder = fixture.builder_at(0, &[url])?.env(resolver.clone()).ttl(fixture.ttl() / 2);

    let holder = retry_start(|| block_on(builder.clone().init()))?;
    let held = fixture.acquire(&holder)?;

    fixture.command(1, &["ACL", "SETUSER", "locker", "nopass"])?;
    resolver.set(&[&new]);

    let other = build_client(builder)?;
    let mut second = None;
    fixture.eventually("the new server has a holder", || {
        second = fixture.try_acquire(&other);
        Ok(second.is_some() || !held.is_valid() || fixture.has_lock(1)?)
    })?;

    match second {
        Some(second) => check_no_overlap(&held, &second),
        None => Ok(Finding::Good),
    }
}

fn two_plans(fixture: &Fixture) -> Result {
    let list = &[0, 1];
    init_node_set(fixture, list)?;
    let first = prepare_addition(fixture, list, 0, 2)?;
    retry_step(fixture, || block_on(first.open()))?;

    let second = prepare_addition(fixture, list, 0, 3)?;
    let Err(error) = retry_step(fixture, || block_on(second.open())) else {
        return bad("two different lists are open as node set 1");
    };
    if !matches!(error.downcast_ref::<NodeSetError>(), Some(NodeSetError::OtherChange { number: 1, .. })) {
        return Err(error);
    }

    // The refused change must not block the first one.
    retry_step(fixture, || block_on(first.finish()))?;
    Ok(Finding::Good)
}

fn restart_during_change(fixture: &Fixture) -> Result {
    init_node_set(fixture, THREE)?;
    let removal = prepare_removal(fixture, THREE, 0, 2)?;
    retry_step(fixture, || block_on(removal.open()))?;

    let locks = build_client(fixture.builder_of(OPERATOR, &[0, 1], 1)?)?;
    fixture.act(1, Action::Kill)?;
    fixture.act(1, Action::StartEmpty)?;

    // Without the safeguard the wait always runs out, so it is shorter.
    let ttls = if fixture.protections().late_admission_in_change { 30 } else { 6 };
    match block_on(locks.lock(NAME).wait_at_most(fixture.ttl() * ttls).acquire()) {
        Ok(_) => Ok(Finding::Good),
        Err(error) => bad(format!("all nodes are up, and no lock can be acquired: {error}")),
    }
}

fn query_during_change(fixture: &Fixture) -> Result {
    let list = &[0, 1];
    init_node_set(fixture, list)?;
    let addition = prepare_addition(fixture, list, 0, 2)?;
    retry_step(fixture, || block_on(addition.open()))?;

    let old = build_client(fixture.builder_of(0, list, 0)?)?;
    let new = build_client(fixture.builder_of(1, THREE, 1)?)?;
    await_all_admitted(fixture, &new)?;

    // The lock is on only one node of the old list.
    fixture.proxy(1, 0).cut(Direction::Both);
    let held = fixture.acquire(&new)?;

    let is_vacant = block_on(old.look(NAME))?.is_held_by_nobody();
    bad_if(is_vacant && held.is_valid(), "a query says that nobody holds a lock that is held")
}

fn period_of_other_prefix(fixture: &Fixture) -> Result {
    let key = "#redlock:aux:period:{billing:monthly}";
    init_node_set(fixture, &[0])?;

    // The renamed record looks like that of a program with another prefix.
    let locks = build_client(fixture.builder_of(0, &[0], 0)?)?;
    drop(block_on(locks.lock(NAME).once_per(LIMIT * 100).wait_at_most(LIMIT).acquire())?);
    fixture.command(0, &["RENAME", RECORD, key])?;

    let addition = prepare_addition(fixture, &[0], 0, 1)?;
    retry_step(fixture, || block_on(addition.open()))?;
    retry_step(fixture, || block_on(addition.finish()))?;
    fixture.eventually("the records are copied", || Ok(block_on(addition.copy_periods()).is_ok()))?;

    bad_if(!fixture.has_key(1, key)?, "the new node lacks the record of another prefix")
}
