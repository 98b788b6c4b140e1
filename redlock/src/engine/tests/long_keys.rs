use super::fixture::*;
use crate::{AcquireError, BuildError, FencingToken, NodeChange, NodeSetChange, NodeSetError, Progress, Ttl};

const DELAY: Duration = Duration::from_secs(600);

/// Leaves the keys of a holder that has died.
fn leave_long_keys(fleet: &Fleet) {
    fleet.run(fleet.locks.lock(NAME).takeover_delay(DELAY).acquire()).unwrap().let_expire();
    fleet.time.advance(MOMENT);
}

/// Adds a fourth node, and opens the new set.
fn open_addition(fleet: &Fleet) -> NodeSetChange {
    let builder = fleet.builder(0..4).node_set(1);
    let change = fleet.run(builder.change_nodes(NodeChange::Add("node3".to_owned()))).unwrap();
    fleet.run(change.open()).unwrap();
    change
}

#[test]
fn delay_above_max_ttl_prolongs_the_keys_but_not_the_validity() {
    let fleet = Fleet::new(3);
    let locks = fleet.run(fleet.builder(0..3).takeover_delay(DELAY).build()).unwrap();

    let guard = fleet.run(locks.lock(NAME).acquire()).unwrap();
    let reader = fleet.run(locks.lock("read").shared().acquire()).unwrap();
    let permit = fleet.run(locks.semaphore("permits", 1).acquire()).unwrap();
    assert!(guard.remaining() <= TTL && reader.remaining() <= TTL && permit.remaining() <= TTL);
    guard.let_expire();
    reader.let_expire();
    permit.let_expire();

    let are_free = || {
        let rivals = &fleet.locks;
        [
            fleet.run(rivals.lock(NAME).try_acquire()).unwrap().is_some(),
            fleet.run(rivals.lock("read").try_acquire()).unwrap().is_some(),
            fleet.run(rivals.semaphore("permits", 1).try_acquire()).unwrap().is_some(),
        ]
    };
    fleet.time.advance(DELAY);
    assert_eq!(are_free(), [false; 3]);
    fleet.time.advance(TTL + SECOND);
    assert_eq!(are_free(), [true; 3]);
}

#[test]
fn delay_that_one_node_cannot_keep_is_refused_early() {
    let fleet = Fleet::new(3);
    fleet.server(1).abilities.longest_ttl = Some(TTL + DELAY);
    let build = |delay| fleet.run(fleet.builder(0..3).takeover_delay(delay).build());

    assert!(matches!(build(DELAY + SECOND), Err(BuildError::DelayTooLong { .. })));
    assert_fails(&build(DELAY + SECOND), "node1 can keep a lock for at most 610s; shorten them by 1s");

    let locks = build(DELAY).unwrap();
    assert_eq!(locks.client.driver.longest_ttl(), TTL + DELAY);
    let longer = locks.lock(NAME).ttl(TTL + SECOND);
    assert!(matches!(fleet.run(longer.acquire()), Err(AcquireError::DelayTooLong { .. })));
    assert_eq!(fleet.count(0, Call::Acquire), 0);
    assert!(fleet.run(locks.lock(NAME).acquire()).is_ok());
}

#[test]
fn no_store_keeps_a_delay_beyond_the_range_of_a_ttl() {
    let fleet = Fleet::new(1);
    let acquire = |delay| fleet.run(fleet.locks.lock(NAME).takeover_delay(delay).acquire());

    assert!(matches!(acquire(Duration::MAX), Err(AcquireError::DelayTooLong { .. })));
    assert!(matches!(acquire(Ttl::MAX), Err(AcquireError::DelayTooLong { .. })));
    let _guard = acquire(Ttl::MAX - TTL).unwrap();
    assert!(fleet.key(0).remaining > Some(Ttl::MAX - SECOND));
}

#[test]
fn delay_within_max_ttl_needs_only_a_quorum_that_can_keep_it() {
    let fleet = Fleet::new(3);
    let build = || fleet.run(fleet.builder(0..3).takeover_delay(MAX_TTL - TTL).build());

    fleet.server(0).abilities.longest_ttl = Some(2 * TTL);
    assert!(build().is_ok());

    fleet.server(1).abilities.longest_ttl = Some(2 * TTL);
    assert!(matches!(build(), Err(BuildError::DelayTooLong { .. })));
}

#[test]
fn new_set_does_not_settle_while_a_long_key_lacks_its_quorum() {
    let fleet = Fleet::new(3);
    fleet.fail(2..3, Call::Acquire);
    leave_long_keys(&fleet);

    let change = open_addition(&fleet);
    let Err(NodeSetError::LongLock { name: found, remaining }) = fleet.run(change.finish()) else {
        panic!("two more nodes would form a quorum without the key");
    };
    assert_eq!(found, name());
    assert_eq!(fleet.run(change.progress()).unwrap(), Progress::Closing);

    fleet.time.advance(remaining);
    fleet.run(change.finish()).unwrap();
}

#[test]
fn long_key_on_a_quorum_of_the_new_set_delays_no_change() {
    let fleet = Fleet::new(3);
    leave_long_keys(&fleet);

    fleet.run(open_addition(&fleet).finish()).unwrap();
    assert!(fleet.key(0).held);
}

#[test]
fn change_needs_the_lists_of_nodes_that_can_list() {
    let fleet = Fleet::new(3);
    let change = open_addition(&fleet);

    fleet.fail(0..2, Call::List);
    assert_fails(&fleet.run(change.finish()), "(2 ready, 3 needed): node0: failed");

    for node in 0..4 {
        fleet.server(node).failures.insert(Call::List, NodeErrorKind::Unsupported);
    }
    fleet.run(change.finish()).unwrap();
}

#[test]
fn long_key_has_no_spare_node_until_its_holder_restores_it() {
    let fleet = Fleet::new(3);
    fleet.fail(2..3, Call::Acquire);
    let _guard = fleet.run(fleet.locks.lock(NAME).takeover_delay(DELAY).acquire()).unwrap();

    let (found, time) = fleet.run(fleet.locks.lock_without_spare_node()).unwrap().unwrap();
    assert_eq!(found, name());
    assert!(time.abs_diff(TTL + DELAY - MAX_TTL) < 2 * SECOND, "{time:?}");

    fleet.time.advance(TTL);
    assert_eq!(fleet.run(fleet.locks.lock_without_spare_node()).unwrap(), None);
}

#[test]
fn forcing_one_token_spares_the_minority_of_another_owner() {
    let fleet = Fleet::new(3);
    leave_long_keys(&fleet);
    fleet.stores[1..3].iter().for_each(|store| store.evict(&name()));
    let owner = fleet.key(0).owner;

    let other_token = FencingToken::new(HIGH_TOKEN).unwrap();
    assert!(fleet.run(fleet.locks.force_revoke_token(NAME, other_token)).unwrap().is_none());

    assert!(owner.is_some());
    assert_eq!(fleet.key(0).owner, owner);
}
