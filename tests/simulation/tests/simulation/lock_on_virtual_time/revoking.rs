//! Holders that are told to stop.

use futures::future::join;
use redlock::testing::faulty::Fault;
use redlock::{LostReason, RevokeError};

use crate::lock_on_virtual_time::world::{MS, SECOND, World};

#[test]
fn a_revoked_holder_is_told_and_others_get_the_lock_when_its_time_is_over() {
    let world = World::new(5);
    let (holder, operator, other) = (world.client(), world.client(), world.client());
    let guard = world.acquire(&holder, "a", 9 * SECOND);
    world.sim.advance(20 * SECOND);
    let told = async {
        let reason = guard.lost().await;
        (reason, world.sim.now(), guard.valid_until())
    };
    let (revoked, (reason, at, valid_until)) =
        world.within(12 * SECOND, async { join(operator.locks.revoke("a"), told).await });
    let former = revoked.unwrap().expect("somebody held it");
    assert!(!former.is_revoked && former.holder.unwrap().pid == Some(std::process::id()));
    assert_eq!(reason, Some(LostReason::Revoked));
    assert!(at < valid_until.saturating_sub(4 * SECOND), "it has time to stop");
    assert!(world.sim.now() >= valid_until);
    drop(world.acquire(&other, "a", SECOND));
}

#[test]
fn what_others_see_meanwhile_is_that_it_was_revoked_and_by_whom() {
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
    assert!(revoked.unwrap().is_some() && seen.is_revoked);
    assert!(seen.to_string().starts_with("revoked by ") && seen.to_string().contains(", free in "), "{seen}");
    assert!(!guard.is_valid());
}

#[test]
fn nobody_is_revoked_where_nobody_holds_or_too_few_nodes_are_reached() {
    let world = World::new(5);
    let (holder, operator) = (world.client(), world.client());
    assert!(world.within(SECOND, operator.locks.revoke("a")).unwrap().is_none());
    let guard = world.acquire(&holder, "a", 9 * SECOND);
    operator.ways.iter().take(3).for_each(|way| way.set(Fault::refuse()));
    let refused = world.within(20 * SECOND, operator.locks.revoke("a")).unwrap_err();
    assert!(matches!(refused, RevokeError::TooFewNodes { needed: 3, .. }), "{refused}");
    assert!(refused.to_string().contains("a was not revoked: "), "{refused}");
    drop(guard);
    world.sim.advance(100 * MS);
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
    operator.ways[0].set(Fault::refuse());
    assert_eq!(world.within(SECOND, operator.locks.list()).unwrap().len(), 3, "two of three are enough");
    operator.ways[1].set(Fault::refuse());
    let refused = world.within(SECOND, operator.locks.list()).unwrap_err();
    assert_eq!((refused.listed, refused.needed), (1, 2));
}
