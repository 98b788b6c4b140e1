//! The revocation of holders.

use futures::FutureExt as _;
use futures::future::{join, join3};
use redlock::testing::faulty::{Fault, Op};
use redlock::{LostReason, Occupancy, RevokeError};

use crate::world::{MS, SECOND, World};

#[test]
fn revoked_lock_shows_its_revoker() {
    let world = World::new(3);
    let (holder, operator, other) = (world.client(), world.client(), world.client());
    let guard = world.acquire(&holder, "a", 9 * SECOND);
    let look = async {
        world.sim.sleep(4 * SECOND).await;
        let view = other.locks.look("a").await.unwrap();
        assert!(other.locks.lock("a").try_acquire().await.unwrap().is_none());
        // A second revocation finds the first one, and does not bring the holder back.
        drop(other.locks.revoke("a").await.unwrap());
        view.holder().unwrap()
    };
    let (revoked, seen) = world.within(20 * SECOND, async { join(operator.locks.revoke("a"), look).await });
    let former = revoked.unwrap().unwrap();
    assert!(!former.is_revoked && former.holder.unwrap().pid == Some(std::process::id()));
    assert!(seen.is_revoked);
    assert!(seen.to_string().starts_with("revoked by ") && seen.to_string().contains(", free in "), "{seen}");
    assert!(!guard.is_valid());
}

#[test]
fn revoke_needs_a_holder_and_enough_nodes() {
    let world = World::new(5);
    let (holder, operator) = (world.client(), world.client());
    assert!(world.within(SECOND, operator.locks.revoke("a")).unwrap().is_none());
    let guard = world.acquire(&holder, "a", 9 * SECOND);
    operator.links.iter().take(3).for_each(|link| link.set(Fault::refuse()));
    let refused = world.within(SECOND, operator.locks.revoke("a")).unwrap_err();
    assert!(matches!(refused, RevokeError::TooFewNodes { needed: 3, .. }), "{refused}");
    assert!(refused.to_string().contains("a was not revoked: "), "{refused}");

    world.sim.advance(20 * SECOND);
    assert!(guard.is_valid());
}

#[test]
fn all_locks_that_are_held_are_listed() {
    let world = World::new(3);
    let (holder, operator) = (world.client(), world.client());
    let _guards = ["b", "a"].map(|name| world.acquire(&holder, name, SECOND));
    drop(world.acquire(&holder, "c", SECOND));
    let _permit = world.within(SECOND, holder.locks.semaphore("s", 1).acquire()).unwrap();
    world.sim.advance(10 * MS);
    let listed = world.within(SECOND, operator.locks.list()).unwrap();
    let names: Vec<_> = listed.iter().map(|view| view.name.to_string()).collect();
    assert_eq!(names, ["#redlock:slot:0:s", "a", "b"]);
    assert!(listed.iter().all(|view| view.holder().is_some()));
    operator.links[0].set(Fault::refuse());
    assert_eq!(world.within(SECOND, operator.locks.list()).unwrap().len(), 3, "two of three are enough");
    operator.links[1].set(Fault::refuse());
    let refused = world.within(SECOND, operator.locks.list()).unwrap_err();
    assert_eq!((refused.listed, refused.needed), (1, 2));
}

#[test]
fn holder_seen_on_one_node_is_unknown_but_revocable() {
    let world = World::new(3);
    let (holder, operator) = (world.client(), world.client());
    holder.links[2].set(Fault::refuse());
    operator.links[0].set(Fault::refuse());
    let guard = world.acquire(&holder, "a", 9 * SECOND);
    let incomplete = world.within(SECOND, operator.locks.list()).unwrap_err();
    assert_eq!(incomplete.found[0].occupancy(), Occupancy::Unknown);
    assert!(incomplete.to_string().contains("a may be held (node-0: "), "{incomplete}");
    assert!(world.within(12 * SECOND, operator.locks.revoke("a")).unwrap().is_some());
    assert!(!guard.is_valid());
}

#[test]
fn a_lost_query_does_not_end_a_revocation_early() {
    for answered in 0..6 {
        let world = World::new(3);
        let (holder, operator) = (world.client(), world.client());
        let guard = world.acquire(&holder, "a", 9 * SECOND);
        for way in &operator.links {
            (0..answered).for_each(|_| way.next(Op::Inspect, Fault::none()));
            way.next(Op::Inspect, Fault::drop_reply());
        }
        assert!(world.within(15 * SECOND, operator.locks.revoke("a")).unwrap().is_some());
        assert!(world.sim.now() >= guard.valid_until(), "query {answered} was lost");
        assert!(world.within(SECOND, operator.locks.lock("a").try_acquire()).unwrap().is_some());
    }
}

#[test]
fn a_revocation_is_unconfirmed_if_the_nodes_stop_replying() {
    let world = World::new(3);
    let (holder, operator) = (world.client(), world.client());
    let _guard = world.acquire(&holder, "a", 9 * SECOND);
    let outage = world.sim.sleep(SECOND).map(|()| operator.meets(&Fault::drop_request()));
    let (result, ()) = world.within(30 * SECOND, join(operator.locks.revoke("a"), outage));
    assert!(matches!(result, Err(RevokeError::Unconfirmed { .. })), "{result:?}");
}

#[test]
fn revocation_does_not_wait_for_a_long_minimum_hold() {
    let world = World::new(3);
    let long = 600 * SECOND;
    let [holder, operator] = [(); 2].map(|()| world.client_with(|builder| builder.max_ttl(long)));
    let guard = world.within(SECOND, holder.locks.lock("a").hold_at_least(long).acquire()).unwrap();
    let result = world.within(2 * SECOND, operator.locks.revoke("a"));
    assert!(
        matches!(result, Err(RevokeError::TooLong { remaining, .. }) if remaining > 590 * SECOND),
        "{result:?}"
    );
    assert!(result.unwrap_err().to_string().contains("force_revoke"));
    assert_eq!(world.within(10 * SECOND, guard.lost()), Some(LostReason::Revoked));
}

#[test]
fn replies_that_arrived_while_the_caller_was_blocked_beat_the_timeout() {
    let world = World::new(3);
    let (holder, operator) = (world.client(), world.client());
    let _guard = world.acquire(&holder, "a", 9 * SECOND);
    operator.meets(&Fault::delay(MS, MS));
    let locks = &operator.locks;
    let mut queries = Box::pin(join3(locks.look("a"), locks.list(), locks.readiness()));
    let (view, list, readiness) = loop {
        match queries.as_mut().now_or_never() {
            Some(results) => break results,
            None => world.sim.advance(11 * SECOND),
        }
    };
    assert!(view.unwrap().holder().is_some() && list.unwrap().len() == 1 && readiness.is_ready());
}

#[test]
fn list_does_not_await_an_unneeded_node() {
    let world = World::new(3);
    let (holder, operator) = (world.client(), world.client());
    let _guard = world.acquire(&holder, "a", 9 * SECOND);
    operator.links[0].hang();
    assert_eq!(world.within(100 * MS, operator.locks.list()).unwrap().len(), 1);
}

#[test]
fn half_of_the_nodes_cannot_confirm_a_revocation() {
    let world = World::new(2);
    let (holder, operator) = (world.client(), world.client());
    let _guard = world.acquire(&holder, "a", 9 * SECOND);
    operator.links[1].set(Fault::refuse());
    let result = world.within(30 * SECOND, operator.locks.revoke("a"));
    assert!(matches!(result, Err(RevokeError::Unconfirmed { .. })), "{result:?}");
}
