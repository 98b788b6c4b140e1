//! Wrong clocks of nodes and of the client.

use std::time::Duration;

use redlock::node::Node;
use redlock::testing::faulty::{Fault, Op};
use redlock::{LockState, LostReason};

use super::fixture::{NAME, TTL};
use crate::world::{Client, World, millis};

const SECOND: i64 = 1_000_000;

#[test]
fn new_client_trusts_offset_clocks_after_max_ttl() {
    for count in [2, 3, 4, 5] {
        let (world, _first) = World::initialised(count);
        for (node, ahead) in world.nodes.iter().zip(0..) {
            node.step_clock(ahead * SECOND);
        }
        // The first client sees the clocks jump. The new client sees only their offsets.
        world.sim.advance(TTL * 4);
        let fresh = world.member();
        assert!(world.try_acquire(&fresh).is_err());
        drop(world.wait_for_lock(&fresh, TTL * 2).unwrap());
    }
}

#[test]
fn stepped_clocks_regain_trust() {
    for (count, moves) in [
        (1, &[6][..]),
        (2, &[6]),
        (2, &[6, 6]),
        (3, &[6, -6]),
        (4, &[6, 6]),
        (4, &[6, 5, 4]),
        (5, &[6, -6]),
        (5, &[6, 5, -6]),
        (5, &[-6, -6, -6]),
    ] {
        let (world, client) = World::initialised(count);
        world.sim.advance(TTL * 2);

        for (node, by) in world.nodes.iter().zip(moves) {
            node.step_clock(by * SECOND);
        }
        drop(
            world
                .wait_for_lock(&client, TTL * 4)
                .unwrap_or_else(|error| panic!("{count} {moves:?}: {error}")),
        );
    }
}

/// Steps all clocks, with this pause after each.
fn step_all(world: &World, micros: i64, pause: Duration) {
    for node in &world.nodes {
        node.step_clock(micros);
        if !pause.is_zero() {
            world.sim.advance(pause);
        }
    }
}

#[test]
fn lock_survives_a_step_of_all_clocks() {
    for count in [1, 2, 3, 5] {
        for micros in [SECOND / 5, 2 * SECOND, -SECOND / 2, -HOURS] {
            for pause in [Duration::ZERO, millis(700)] {
                let (world, client) = World::initialised(count);
                let guard = world.wait_for_lock(&client, TTL).unwrap();
                world.sim.advance(millis(500));

                step_all(&world, micros, pause);
                world.sim.advance(TTL * 3);
                assert_eq!(guard.state(), LockState::Held, "{count} nodes, {micros} us, {pause:?} apart");
            }
        }
    }
}

#[test]
fn step_forward_is_taken_off_a_validity_that_cannot_be_renewed() {
    for count in [1, 3] {
        let (world, client) = World::initialised(count);
        let guard = world.wait_for_lock(&client, TTL).unwrap();
        client.meets_for(Op::Extend, &Fault::refuse());
        step_all(&world, 3 * SECOND, Duration::ZERO);

        assert_eq!(world.within(TTL, guard.lost()), Some(LostReason::Expired));
        assert_eq!(world.holding_nodes().len(), count, "the keys have expired within the validity");
    }
}

#[test]
fn renewal_that_was_granted_before_a_step_is_shortened_too() {
    let (world, client) = World::initialised(1);
    let guard = world.wait_for_lock(&client, TTL).unwrap();

    // The node grants at once, but the caller reads that only after the step has been handled.
    let mut extension = std::pin::pin!(guard.extend());
    world.sim.block_on(futures::future::poll_immediate(&mut extension));
    world.sim.advance(millis(1));
    assert_eq!(client.asked(0, Op::Extend), 1);
    client.meets_for(Op::Extend, &Fault::refuse());
    step_all(&world, 3 * SECOND, millis(2_000));
    world.sim.block_on(extension).unwrap();

    world.within(TTL, guard.lost());
    assert_eq!(world.holding_nodes(), [0], "the key has expired within the validity");
}

/// Lets all clocks run a twelfth too fast for a moment.
fn slew_all(world: &World) {
    world.nodes.iter().for_each(|node| node.step_clock(1_000));
    world.sim.advance(millis(12));
}

#[test]
fn slew_of_all_clocks_ends_the_lock() {
    for count in [1, 3] {
        let (world, client) = World::initialised(count);
        let guard = world.wait_for_lock(&client, TTL).unwrap();

        (0..1_000).for_each(|_| slew_all(&world));
        assert_eq!(guard.state(), LockState::Lost(LostReason::ClockMoved), "{count} nodes");
    }
}

#[test]
fn renewal_after_the_first_sign_of_a_slew_ends_before_its_key() {
    let (world, client) = World::initialised(1);
    let guard = world.wait_for_lock(&client, TTL).unwrap();

    // The holder notices this, and renews.
    step_all(&world, SECOND / 5, TTL / 2);
    assert_eq!(guard.state(), LockState::Held);
    world.sim.block_on(guard.extend()).unwrap();

    client.cut(0);
    while guard.is_valid() {
        assert_eq!(world.holding_nodes(), [0], "the key has expired within the validity");
        slew_all(&world);
    }
}

#[test]
fn step_beyond_the_validity_ends_the_lock() {
    let (world, client) = World::initialised(1);
    let guard = world.wait_for_lock(&client, TTL).unwrap();
    step_all(&world, 10 * SECOND, Duration::ZERO);

    assert_eq!(world.within(TTL / 4, guard.lost()), Some(LostReason::ClockMoved));
}

#[test]
fn new_locks_wait_for_max_ttl_unless_the_step_was_a_slight_setback() {
    for count in [1, 3] {
        for (micros, waits) in [(-SECOND / 2, false), (-5 * SECOND, true), (SECOND / 5, true)] {
            let (world, client) = World::initialised(count);
            let before = token(&world, &client);
            step_all(&world, micros, Duration::ZERO);

            let stepped = world.sim.now();
            assert!(token(&world, &client) > before);
            let waited = world.since(stepped);
            assert!(if waits { waited > TTL } else { waited < TTL / 8 }, "{count}, {micros}: {waited:?}");
        }
    }
}

#[test]
fn new_name_gets_a_token_above_the_time_before_a_setback() {
    for micros in [-SECOND / 2, -5 * SECOND] {
        let (world, client) = World::initialised(1);
        token(&world, &client);
        let before = world.nodes[0].clock().unwrap().at(world.sim.now());
        step_all(&world, micros, Duration::ZERO);

        let guard = world.within(TTL * 2, client.locks.lock("new").acquire()).unwrap();
        assert!(guard.fencing_token().unwrap().get() > before, "{micros}");
    }
}

#[test]
fn step_forward_ends_no_quarantine() {
    let world = World::fresh(1);
    let _client = world.member();
    world.sim.advance(TTL / 10);
    step_all(&world, 9 * SECOND, TTL * 4 / 5);

    assert!(!world.is_admitted(0));
}

#[test]
fn clock_offset_above_max_ttl_gives_no_token() {
    let (world, client) = World::initialised(3);
    world.nodes[0].step_clock(60 * SECOND);
    world.sim.advance(TTL * 4);
    client.cut(1);
    let refused = world.try_acquire(&client).unwrap_err().to_string();
    assert!(refused.contains("node-0: its clock is 60.0s ahead of the median"), "{refused}");
    assert!(refused.contains("synchronise the clocks"), "{refused}");
    client.links[1].set(Fault::none());
    drop(world.wait_for_lock(&client, TTL).unwrap());
    world.nodes[0].step_clock(-60 * SECOND);
    world.sim.advance(TTL * 3);
    client.cut(1);
    drop(world.wait_for_lock(&client, TTL).unwrap());
}

const HOURS: i64 = 8 * 3_600 * SECOND;

fn token(world: &World, client: &Client) -> u64 {
    let guard = world.wait_for_lock(client, TTL * 4).unwrap();
    let token = guard.fencing_token().unwrap().get();
    world.sim.block_on(guard.finish());
    token
}

fn assert_tokens_survive_a_loss_of_all_data(world: &World, client: &Client) {
    let before = token(world, client);
    world.nodes.iter().for_each(|node| node.crash_losing_memory());
    world.sim.advance(TTL * 3);

    let after = token(world, client);
    assert!(after > before, "{after} after {before}");
}

#[test]
fn clock_that_is_hours_ahead_raises_no_floor() {
    for far in 0..3 {
        let world = World::fresh(3);
        world.nodes[far].step_clock(HOURS);
        let client = world.member();
        token(&world, &client);

        world.nodes[(far + 1) % 3].crash_losing_memory();
        world.sim.advance(TTL * 3);
        assert!(!world.is_admitted(far));
        let readiness = world.sim.block_on(client.locks.readiness());
        assert!(format!("{readiness:?}").contains("ahead of the median"), "{readiness:?}");

        // The client sees the correction as a clock that is set back.
        world.nodes[far].step_clock(-HOURS);
        world.sim.advance(TTL * 3);
        assert!(world.is_admitted(far));

        client.cut((far + 1) % 3);
        token(&world, &client);
        client.links[(far + 1) % 3].set(Fault::none());
        assert_tokens_survive_a_loss_of_all_data(&world, &client);
    }
}

#[test]
fn init_leaves_a_clock_that_is_hours_ahead_out_of_the_floor() {
    for far in 0..3 {
        let world = World::fresh(3);
        world.nodes[far].step_clock(HOURS);
        let client = world.start(world.equal_links(0), |builder| builder.ttl(TTL).max_ttl(TTL).init());
        assert_tokens_survive_a_loss_of_all_data(&world, &client);

        let right_time = world.nodes[(far + 1) % 3].clock().unwrap().at(world.sim.now());
        assert!(token(&world, &client) < right_time + 2 * SECOND as u64);
    }
}

#[test]
fn node_that_granted_with_a_wrong_clock_raises_the_floor() {
    let world = World::fresh(3);
    world.nodes[0].step_clock(HOURS);
    world.nodes[1].step_clock(HOURS);
    let before = token(&world, &world.member());
    world.sim.advance(TTL);

    // Only the first node still knows the token, and only its clock is still wrong.
    world.nodes[1].step_clock(-HOURS);
    world.nodes[1].crash_losing_memory();
    world.nodes[2].crash_losing_memory();

    let after = token(&world, &world.member());
    assert!(after > before, "{after} after {before}");
}

#[test]
fn client_without_fencing_admits_a_clock_that_is_hours_ahead() {
    let world = World::fresh(3);
    world.nodes[0].step_clock(HOURS);
    let _client = world.client_with(|builder| builder.ttl(TTL).max_ttl(TTL).fencing(false));
    world.sim.advance(TTL * 3);
    assert!(world.is_admitted(0));
}

/// The machine is suspended while an acquisition waits for a slow raise. Another acquisition
/// detects the suspend.
#[test]
fn wrong_own_clock_voids_a_pending_acquisition() {
    let (world, client) = World::initialised(3);
    world.sim.advance(TTL * 2);
    world.count_ahead(1_000_000, TTL);

    let pause = millis(5_000);
    for link in &client.links {
        link.set_for(Op::Raise, Fault::delay(millis(0), pause + millis(300)));
    }
    let lock = client.locks.lock(NAME);
    let acquiring = client.env.run(async move { lock.try_acquire().await });
    world.sim.advance(millis(5));
    assert!(client.asked(1, Op::Raise) + client.asked(2, Op::Raise) > 0);
    let end = world.sim.now().saturating_add(pause);
    client.env.pause_until(end);
    client.env.stop_clock_until(end);
    world.sim.advance(pause + millis(1));
    let other = client.locks.lock("other");
    let _ = world.sim.block_on(other.try_acquire());
    let handed_out = world.sim.block_on(acquiring).unwrap();
    assert!(!matches!(handed_out, Ok(Some(_))), "{handed_out:?}");
}

#[test]
fn readiness_blames_no_clock_when_its_caller_is_polled_late() {
    let (world, client) = World::initialised(2);
    client.links[1].set(Fault::delay(millis(5), millis(5)));
    let mut readiness = std::pin::pin!(client.locks.readiness());
    // Only the reply of the near node is polled in time.
    world.run_for(millis(2), &mut readiness);
    world.sim.advance(millis(500));
    let readiness = world.sim.block_on(readiness);
    assert!(readiness.is_ready(), "{readiness}");
}
