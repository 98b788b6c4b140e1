//! Forced revocations of keys that outlast `max_ttl`.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::join;
use redlock::backend::memory::MemoryNode;
use redlock::node::{Description, ExtendRequest, LockMode, Node as _, Reply};
use redlock::testing::faulty::{Fault, Op};
use redlock::testing::owner_of;
use redlock::{Held, LockGuard, LostReason, RevokeError, Ttl};

use crate::world::{Client, HOUR, MS, SECOND, World};

const MAX_TTL: Duration = Duration::from_secs(30);
/// The longest time that a forced revocation takes on healthy nodes.
const ONE_WAIT: Duration = Duration::from_secs(34);

/// Makes every node that has the holder's key keep it for an hour, as in a long step.
fn prolong(world: &World, held: &Held) {
    world.sim.advance(10 * MS);
    let mut request =
        ExtendRequest::new(held.name().clone(), owner_of(held), Ttl::new(HOUR).unwrap(), world.sim.now());
    let ttl = held.ttl().get().as_millis();
    request.description = Some(Description::new(format!("web#step:3600000:{ttl}:{ttl}:1:0 1 1")));
    request.mode = if held.is_shared() { LockMode::Shared } else { LockMode::Exclusive };

    let extend =
        |node: &Arc<MemoryNode>| world.sim.block_on(Arc::clone(node).extend(request.clone())).unwrap();
    let replies: Vec<_> = world.nodes.iter().map(extend).collect();
    assert!(replies.iter().any(|reply| matches!(reply, Reply::Granted(_))));
}

/// A holder with the longest validity and long keys.
fn hold(world: &World, client: &Client) -> LockGuard {
    let guard = world.acquire(client, "a", client.locks.max_ttl());
    prolong(world, &guard);
    guard
}

fn force(world: &World, operator: &Client, limit: Duration) -> bool {
    world.within(limit, operator.locks.force_revoke("a")).unwrap().is_some()
}

#[test]
fn waiter_gets_the_lock_after_the_validity_and_keeps_it() {
    let world = World::new(3);
    let [holder, operator, waiter] = [(); 3].map(|()| world.client());
    let guard = hold(&world, &holder);
    // Late copies of the releases reach the next holder's keys.
    operator.meets_for(Op::Release, &Fault::duplicate(5 * SECOND));

    let waiting = waiter.locks.lock("a").acquire().map(|next| (next.unwrap(), world.sim.now()));
    let (revoked, (next, acquired)) = world.within(ONE_WAIT, join(operator.locks.force_revoke("a"), waiting));
    assert!(revoked.unwrap().is_some() && acquired >= guard.valid_until());
    assert_eq!(world.within(MS, guard.lost()), Some(LostReason::Revoked));

    world.sim.advance(20 * SECOND);
    assert!(next.is_valid() && world.holders("a") == 3);
}

#[test]
fn ordinary_lock_ends_with_its_ttl() {
    let world = World::new(3);
    let [holder, operator] = [(); 2].map(|()| world.client());
    assert!(!force(&world, &operator, SECOND));

    let guard = world.acquire(&holder, "a", 5 * SECOND);
    assert!(force(&world, &operator, 6 * SECOND));
    assert!(world.sim.now() >= guard.valid_until());
}

#[test]
fn interrupted_call_frees_nothing_and_is_repeated_in_full() {
    let world = World::new(3);
    let [holder, operator] = [(); 2].map(|()| world.client());
    let _guard = hold(&world, &holder);
    world.run_for(29 * SECOND, operator.locks.force_revoke("a"));
    world.sim.advance(60 * SECOND);
    assert_eq!(world.holders("a"), 3);

    let repeated = world.sim.now();
    assert!(force(&world, &operator, ONE_WAIT));
    assert!(world.since(repeated) > MAX_TTL && world.holders("a") == 0);
}

#[test]
fn wait_begins_only_when_the_holder_cannot_renew() {
    let world = World::new(3);
    let [holder, operator] = [(); 2].map(|()| world.client());
    holder.links[0].set(Fault::refuse());
    let guard = hold(&world, &holder);
    operator.links[1..].iter().for_each(|link| link.set_for(Op::Mark, Fault::refuse()));

    let result = world.within(HOUR, operator.locks.force_revoke("a"));
    assert!(matches!(result, Err(RevokeError::Unconfirmed { .. })), "{result:?}");
    world.sim.advance(100 * SECOND);
    assert!(guard.is_valid() && operator.arrivals(Op::Release).is_empty());
}

#[test]
fn wait_begins_again_after_a_gap_in_the_replies() {
    let world = World::new(3);
    let [holder, operator] = [(); 2].map(|()| world.client());
    let _guard = hold(&world, &holder);
    let started = world.sim.now();

    let gap = world.after(20 * SECOND, || {
        operator.links.iter().for_each(|link| link.next(Op::Inspect, Fault::drop_reply()))
    });
    world.within(2 * ONE_WAIT, join(operator.locks.force_revoke("a"), gap)).0.unwrap();
    assert!(world.since(started) > 20 * SECOND + MAX_TTL);
}

#[test]
fn key_on_a_node_that_missed_the_revocation_is_removed_too() {
    let world = World::new(3);
    let [holder, operator] = [(); 2].map(|()| world.client());
    let _guard = hold(&world, &holder);
    operator.links[2].set(Fault::refuse());

    let recovery = world.sim.sleep(25 * SECOND).map(|()| operator.links[2].set(Fault::none()));
    world.within(ONE_WAIT, join(operator.locks.force_revoke("a"), recovery)).0.unwrap();
    assert_eq!(world.holders("a"), 0);
}

#[test]
fn vacant_node_stands_in_for_one_that_is_down() {
    let world = World::new(3);
    let [holder, operator] = [(); 2].map(|()| world.client());
    holder.links[0].set(Fault::refuse());
    let guard = hold(&world, &holder);
    operator.links[2].set(Fault::refuse());

    assert!(force(&world, &operator, ONE_WAIT));
    assert!(world.sim.now() >= guard.valid_until());
    drop(world.acquire(&operator, "a", SECOND));
}

#[test]
fn later_call_removes_the_tombstone_of_a_node_that_missed_the_release() {
    let world = World::new(3);
    let [holder, operator] = [(); 2].map(|()| world.client());
    let _guard = hold(&world, &holder);
    operator.links[2].set_for(Op::Release, Fault::refuse());
    assert!(force(&world, &operator, ONE_WAIT));
    assert_eq!(world.holders("a"), 1);

    assert!(!force(&world, &world.client(), SECOND));
    assert_eq!(world.holders("a"), 0);
}

#[test]
fn refused_release_is_unconfirmed_and_a_later_call_frees_half_of_the_nodes() {
    let (world, holder) = World::initialised(4);
    let operator = world.member();
    let _guard = hold(&world, &holder);
    operator.links[2..].iter().for_each(|link| link.set_for(Op::Release, Fault::refuse()));
    let result = world.within(ONE_WAIT, operator.locks.force_revoke("a"));
    assert!(matches!(result, Err(RevokeError::Unconfirmed { .. })), "{result:?}");
    assert_eq!(world.holders("a"), 2);

    force(&world, &world.member(), ONE_WAIT);
    assert_eq!(world.holders("a"), 0);
}

#[test]
fn smaller_max_ttl_than_that_of_the_nodes_frees_nothing_early() {
    let world = World::with_max_ttl(3, 120 * SECOND);
    let holder = world.client_with(|builder| builder.max_ttl(120 * SECOND));
    let guard = hold(&world, &holder);
    assert!(world.sim.block_on(world.near().max_ttl(MAX_TTL).build()).is_err());

    let operator = world.client_with(|builder| builder.max_ttl_from_nodes());
    assert!(force(&world, &operator, 125 * SECOND));
    assert!(world.sim.now() >= guard.valid_until());
}

#[test]
fn readers_are_removed_and_a_new_one_stays() {
    let world = World::new(3);
    let [holder, operator, late] = [(); 3].map(|()| world.client());
    let reader = |client: &Client| client.locks.lock("a").shared().acquire();
    let readers = [(); 2].map(|()| world.within(SECOND, reader(&holder)).unwrap());
    readers.iter().for_each(|guard| prolong(&world, guard));

    let joining = world.sim.sleep(5 * SECOND).then(|()| reader(&late));
    let (revoked, joined) = world.within(ONE_WAIT, join(operator.locks.force_revoke("a"), joining));
    assert_eq!(revoked.unwrap().unwrap().readers, 2);

    world.within(SECOND, joined.unwrap().release()).unwrap();
    world.sim.advance(10 * MS);
    assert_eq!(world.holders("a"), 0);
}

#[test]
fn permit_and_leadership_are_freed() {
    let world = World::new(3);
    let [holder, operator] = [(); 2].map(|()| world.client());
    let permit = world.within(SECOND, holder.locks.semaphore("s", 1).acquire()).unwrap().into_guard();
    let leadership = world.within(SECOND, holder.locks.election("e").campaign()).unwrap();

    for held in [permit.held(), redlock::Held::clone(&leadership)] {
        prolong(&world, &held);
        assert!(world.within(ONE_WAIT, operator.locks.force_revoke(held.name())).unwrap().is_some());
        assert!(!held.is_valid());
    }
    assert!(world.within(SECOND, operator.locks.semaphore("s", 1).try_acquire()).unwrap().is_some());
    assert!(world.within(SECOND, operator.locks.election("e").try_campaign()).unwrap().is_some());
}

#[test]
fn markers_that_are_newer_than_a_key_never_bound_its_validity() {
    let world = World::fresh(3);
    let operator = world.client();
    leave_keys(&world, &[1, 1, 1]);

    for is_admitted in [false, true] {
        assert_eq!(world.marker(0).unwrap().floor.is_some(), is_admitted);
        let result = world.within(ONE_WAIT, operator.locks.force_revoke("a"));
        assert!(matches!(result, Err(RevokeError::UnknownValidity { .. })), "{result:?}");
        world.sim.advance(2 * MAX_TTL);
    }
    assert_eq!(world.holders("a"), 3);
}

#[test]
fn tombstone_does_not_pass_a_marker_off_as_the_holders_validity() {
    let world = World::with_max_ttl(3, MAX_TTL);
    let operator = world.client();
    leave_keys(&world, &[1, 1, 1]);
    assert!(matches!(world.within(SECOND, operator.locks.revoke("a")), Err(RevokeError::TooLong { .. })));

    let view = world.within(SECOND, operator.locks.look("a")).unwrap();
    let mut descriptions =
        view.nodes.iter().flat_map(|node| &node.answer).flat_map(|reply| &reply.description);
    assert!(!descriptions.next().unwrap().as_str().contains("#revoked"));
    assert!(force(&world, &operator, ONE_WAIT));
}

/// Gives the first nodes a long key without a stamp, each of the owner with this number.
fn leave_keys(world: &World, owners: &[u8]) {
    for (node, &byte) in owners.iter().enumerate() {
        let owner = redlock::OwnerToken::from_bytes([byte; 20]);
        let name = redlock::LockName::new("a").unwrap();
        let mut request = ExtendRequest::new(name, owner, Ttl::new(HOUR).unwrap(), world.sim.now());
        request.restore = true;
        let reply = world.sim.block_on(Arc::clone(&world.nodes[node]).extend(request)).unwrap();
        assert!(matches!(reply, Reply::Granted(_)));
    }
    assert_eq!(world.holders("a"), owners.len());
}

#[test]
fn long_keys_without_a_quorum_are_removed_after_the_whole_wait() {
    let world = World::new(3);
    let operator = world.client();
    leave_keys(&world, &[1, 2]);

    let began = world.sim.now();
    assert!(!force(&world, &operator, ONE_WAIT));
    assert!(world.sim.now() >= began + MAX_TTL);
    assert_eq!(world.holders("a"), 0);
}

#[test]
fn long_key_on_a_node_that_misses_the_last_read_is_unconfirmed() {
    let world = World::new(3);
    let operator = world.client();
    leave_keys(&world, &[1, 2]);

    let outage = world.sim.sleep(20 * SECOND).map(|()| operator.links[0].set(Fault::refuse()));
    let (result, ()) = world.within(ONE_WAIT, join(operator.locks.force_revoke("a"), outage));
    assert!(matches!(result, Err(RevokeError::Unconfirmed { .. })), "{result:?}");
    assert_eq!(world.holders("a"), 1);

    force(&world, &world.client(), ONE_WAIT);
    assert_eq!(world.holders("a"), 0);
}
