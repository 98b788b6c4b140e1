//! The reason why a lock is taken, and the forced revocation of one checked holder.

use std::sync::Arc;

use redlock::node::wrapper::NodeWrapper;
use redlock::node::{Abilities, Node};
use redlock::testing::faulty::Fault;
use redlock::testing::virtual_env::ClientClock;
use redlock::{FencingToken, HoldReason, Holding, LockGuard, Locks, LocksBuilder, RevokeError};

use crate::world::{Client, HOUR, MS, SECOND, World};

fn look(world: &World, client: &Client) -> Holding {
    world.within(SECOND, client.locks.look("a")).unwrap().holder().unwrap()
}

/// A holder with a takeover delay, which is then cut off.
fn die(world: &World, holder: &Client) -> LockGuard {
    let lock = holder.locks.lock("a").description("migration").takeover_delay(HOUR);
    let guard = world.within(SECOND, lock.acquire()).unwrap();
    world.sim.advance(10 * MS);
    holder.meets(&Fault::refuse());
    guard
}

/// A store whose clock cannot be set, such as etcd.
#[derive(Debug)]
struct Monotonic(Arc<dyn Node>);

impl NodeWrapper for Monotonic {
    fn inner(&self) -> &Arc<dyn Node> {
        &self.0
    }

    fn abilities(&self) -> Abilities {
        let mut abilities = self.0.abilities();
        abilities.settable_clock = false;
        abilities
    }
}

fn client_of_monotonic_nodes(world: &World) -> Locks {
    let nodes = world.equal_links(0).into_iter().map(|link| Arc::new(Monotonic(link)) as Arc<dyn Node>);
    let builder = nodes.fold(Locks::builder().env(world.sim.env()), LocksBuilder::node);
    world.sim.block_on(builder.build()).unwrap()
}

#[test]
fn holder_in_a_long_step_is_live_until_it_stops_renewing() {
    [false, true].into_iter().for_each(assert_live_until_cut_off);
}

fn assert_live_until_cut_off(is_cancelled: bool) {
    let world = World::new(3);
    let [holder, operator] = [(); 2].map(|()| world.client());
    let guard = world.acquire(&holder, "a", 10 * SECOND);
    holder.meets(&Fault::delay(MS, 10 * MS));
    let step = world.run_for(if is_cancelled { 5 * MS } else { SECOND }, guard.long_step(HOUR));
    assert_eq!(step.is_none(), is_cancelled);

    for _ in 0..100 {
        world.sim.advance(SECOND);
        let holding = look(&world, &operator);
        assert_eq!((holding.why(), holding.reason), (None, HoldReason::Live));
    }

    holder.meets(&Fault::refuse());
    world.sim.advance(60 * SECOND);
    let reason = look(&world, &operator).reason;
    assert!(
        matches!(reason, HoldReason::NotRenewed { since, .. } if (60..70).contains(&since.as_secs())),
        "{reason:?}"
    );
}

#[test]
fn waiter_is_told_of_an_abandoned_step_at_once() {
    for is_long in [false, true] {
        let world = World::new(3);
        let [holder, waiter] = [(); 2].map(|()| world.client());
        let guard = world.acquire(&holder, "a", 10 * SECOND);
        drop(
            if is_long { world.within(SECOND, guard.long_step(HOUR)) } else { guard.step(5 * SECOND) }
                .unwrap(),
        );
        drop(guard);
        world.sim.advance(10 * MS);

        let holding = look(&world, &waiter);
        assert_eq!(holding.reason, HoldReason::AbandonedStep);
        assert_eq!(holding.why().unwrap().contains("redlock revoke --force"), is_long);

        let error =
            world.within(2 * SECOND, waiter.locks.lock("a").wait_at_most(SECOND).acquire()).unwrap_err();
        assert!(error.to_string().contains(&holding.why().unwrap()), "{error}");
    }
}

#[test]
fn revoked_lock_keeps_its_dead_holder_and_is_forced_at_once() {
    let world = World::new(3);
    let [holder, operator] = [(); 2].map(|()| world.client());
    let revoker = client_of_monotonic_nodes(&world);
    let guard = die(&world, &holder);
    world.sim.advance(60 * SECOND);
    let dead = look(&world, &operator);
    assert!(matches!(dead.reason, HoldReason::TakeoverDelay { .. }), "{dead:?}");

    for _ in 0..2 {
        assert!(matches!(world.within(SECOND, revoker.revoke("a")), Err(RevokeError::TooLong { .. })));
        let reason = look(&world, &operator).reason;
        assert!(
            matches!(&reason, HoldReason::Revoked { holder, .. } if holder.as_deref() == dead.holder.as_ref()),
            "{reason:?}"
        );
    }

    world.within(SECOND, revoker.force_revoke_token("a", guard.fencing_token().unwrap())).unwrap();
    assert_eq!(world.holders("a"), 0);
}

#[test]
fn dead_holder_is_forced_at_once_if_the_clocks_cannot_be_set() {
    let world = World::new(3);
    let operator = client_of_monotonic_nodes(&world);
    let _guard = die(&world, &world.client());
    world.sim.advance(35 * SECOND);

    world.within(SECOND, operator.force_revoke("a")).unwrap();
    assert_eq!(world.holders("a"), 0);
}

#[test]
fn wrong_clocks_free_no_lock_that_a_holder_relies_on() {
    let world = World::new(3);
    let guard = die(&world, &world.client());
    world.nodes.iter().for_each(|node| node.step_clock(60_000_000));

    let ahead = world.sim.client(ClientClock { rate_ppm: 0, offset: HOUR });
    let operator = world.sim.block_on(world.near().env(ahead).build()).unwrap();
    let valid_until = guard.valid_until();

    world.within(HOUR, operator.force_revoke("a")).unwrap();
    assert!(world.sim.now() >= valid_until);
}

#[test]
fn advised_token_matches_although_the_nodes_have_drawn_different_ones() {
    for (holder_delays, reader_delays) in
        [([1, 1, 10], [10, 1, 1]), ([1, 5, 9], [1, 1, 10]), ([1, 5, 9], [1, 10, 1])]
    {
        let world = World::new(3);
        world.nodes[2].step_clock(-20_000);
        let [holder, reader] = [holder_delays, reader_delays]
            .map(|delays| world.start(world.links(&delays), |builder| builder.build()));
        world.within(SECOND, holder.locks.lock("a").takeover_delay(HOUR).acquire()).unwrap().let_expire();
        world.sim.advance(60 * SECOND);

        let why = look(&world, &reader).why().unwrap();
        let number = why.split(' ').skip_while(|&word| word != "--token").nth(1).unwrap();
        let token = FencingToken::new(number.parse().unwrap()).unwrap();

        let operator = world.client();
        assert!(world.within(HOUR, operator.locks.force_revoke_token("a", token)).unwrap().is_some());
    }
}

#[test]
fn ordinary_holder_is_revoked_by_its_own_token() {
    let world = World::new(3);
    let [holder, operator] = [(); 2].map(|()| world.client());
    let guard = world.acquire(&holder, "a", SECOND);
    let own = guard.fencing_token().unwrap();
    let force = |token| world.within(2 * SECOND, operator.locks.force_revoke_token("a", token));

    let counter = look(&world, &operator).token.unwrap();
    for other in [own.get() - 1, own.get() + 1] {
        let error = force(FencingToken::new(other).unwrap()).unwrap_err().to_string();
        assert!(error.ends_with(&format!("pass the token {counter}")), "{error}");
    }
    assert!(force(own).unwrap().is_some() && !guard.is_valid());
}

#[test]
fn token_of_an_earlier_holder_revokes_nobody() {
    let world = World::new(3);
    let [first, second, operator] = [(); 3].map(|()| world.client());
    let earlier = world.acquire(&first, "a", SECOND);
    let token = earlier.fencing_token().unwrap();
    world.within(SECOND, earlier.release()).unwrap();

    let guard = world.within(SECOND, second.locks.lock("a").takeover_delay(HOUR).acquire()).unwrap();
    let future = FencingToken::new(look(&world, &operator).token.unwrap().get() + 1).unwrap();
    for token in [token, future] {
        let result = world.within(SECOND, operator.locks.force_revoke_token("a", token));
        assert!(matches!(result, Err(RevokeError::OtherHolder { .. })), "{result:?}");
    }

    world.sim.advance(60 * SECOND);
    assert!(guard.is_valid());
}

#[test]
fn force_waits_for_the_validity_of_a_holder_with_a_longer_max_ttl() {
    let world = World::new(3);
    let holder = world.client_with(|builder| builder.max_ttl(300 * SECOND));
    let operator = world.client_with(|builder| builder.ttl(SECOND).max_ttl(SECOND));
    let guard = world
        .within(SECOND, holder.locks.lock("a").ttl(300 * SECOND).takeover_delay(HOUR).acquire())
        .unwrap();

    world.within(310 * SECOND, operator.locks.force_revoke("a")).unwrap();
    assert!(world.sim.now() >= guard.valid_until());
    assert_eq!(world.holders("a"), 0);
}

#[test]
fn force_frees_no_key_whose_validity_nobody_has_stored() {
    let world = World::new(3);
    (0..3).for_each(|node| world.occupy(node, HOUR));

    let result = world.within(SECOND, world.client().locks.force_revoke("a"));
    assert!(matches!(result, Err(RevokeError::UnknownValidity { .. })), "{result:?}");
    assert_eq!(world.holders("a"), 3);
}

#[test]
fn no_command_is_advised_that_would_stop_a_live_reader() {
    let world = World::new(3);
    let [dead, live] = [(); 2].map(|()| world.client());
    let read = |client: &Client| {
        world.within(SECOND, client.locks.lock("a").shared().takeover_delay(HOUR).acquire())
    };
    read(&dead).unwrap().let_expire();
    let guard = read(&live).unwrap();
    world.sim.advance(60 * SECOND);

    let advises = || {
        let readers = world.within(SECOND, live.locks.look("a")).unwrap().readers();
        readers.iter().filter_map(Holding::why).any(|why| why.contains("--force"))
    };
    assert!(!advises());
    world.within(SECOND, guard.release()).unwrap();
    assert!(advises());
}

#[test]
fn token_does_not_match_a_later_holder_without_fencing() {
    let world = World::new(3);
    let fenced = world.client();
    let earlier = world.acquire(&fenced, "a", SECOND);
    let unfenced = world.client_with(|builder| builder.fencing(false));
    world.within(SECOND, earlier.release()).unwrap();
    let _guard = world.within(SECOND, unfenced.locks.lock("a").takeover_delay(HOUR).acquire()).unwrap();

    let counter = look(&world, &unfenced).token.unwrap();
    let result = world.within(SECOND, unfenced.locks.force_revoke_token("a", counter));
    assert!(matches!(result, Err(RevokeError::OtherHolder { .. })), "{result:?}");
}
