//! Nodes whose clocks are stepped or slewed. Their votes are ignored for a while, callers get the
//! reason, and holders are unaffected.

use std::thread;
use std::time::Duration;

use futures::executor::block_on;
use redlock::node::MemoryStatus;
use redlock::testing::servers::{ClockStep, RedisFleet, RedisServer};
use redlock::{LocksBuilder, Protections};
use redlock_testkit::clock_shim;
use redlock_testkit::rivals::builder_of;
use redlock_testkit::support::{LIMIT, eventually};

const MINUTE: Duration = Duration::from_secs(60);
/// Short, because a client observes a clock for one TTL.
const TTL: Duration = Duration::from_secs(1);

fn start(count: usize) -> RedisFleet {
    RedisFleet::start_with(count, &RedisServer::options().clock_shim(clock_shim())).unwrap()
}

fn step(server: &RedisServer, step: ClockStep) {
    server.step_clock(step).unwrap();
}

/// Waits until an attempt is refused with these words.
fn eventually_refused(builder: LocksBuilder, before: impl FnOnce(), words: &[&str]) {
    let locks = block_on(builder.build()).unwrap();
    before();
    eventually("the vote says so", || match block_on(locks.lock("a").try_acquire()) {
        Ok(guard) => {
            assert!(guard.is_none(), "a quorum would need a clock that cannot be relied on");
            false
        }
        Err(refused) => words.iter().all(|word| refused.to_string().contains(word)),
    });
}

#[test]
#[ignore = "second tier: needs real time"]
fn a_vote_that_does_not_count_says_why() {
    let fleet = start(3);
    let address = fleet.server(1).address();
    let builder = || builder_of(fleet.urls(), TTL);
    drop(block_on(builder().init()).unwrap());
    let goes_wrong = || {
        // A client needs this much history before it compares a clock with its earlier readings.
        thread::sleep(TTL + TTL / 4);
        fleet.server(2).kill();
        step(fleet.server(1), ClockStep::Forward(MINUTE));
    };
    let moved = format!("{address}: its clock has moved and is 60.0s ahead of its expected time");
    eventually_refused(builder(), goes_wrong, &[&moved]);

    // A new client compares the clocks with each other.
    let fleet = start(5);
    fleet.iter().take(2).for_each(|server| step(server, ClockStep::Forward(MINUTE)));
    let builder = || {
        // These clocks stay further apart than fencing tokens allow.
        builder_of(fleet.urls(), TTL).protections(Protections::without("near_clocks").unwrap())
    };
    drop(block_on(builder().init()).unwrap());
    fleet.server(4).kill();
    eventually_refused(builder(), || (), &["its clock is 60.0s ", "the median of the nodes' clocks"]);
    let locks = block_on(builder().build()).unwrap();
    drop(block_on(locks.lock("a").wait_at_most(LIMIT).acquire()).expect("it counts once it was watched"));
}

#[test]
#[ignore = "second tier: needs real time"]
fn holder_survives_a_minority_of_wrong_clocks() {
    // Renewals must get through on a busy machine too.
    let longest = 2 * TTL;
    let fleet = start(5);
    let locks = block_on(builder_of(fleet.urls(), longest).init()).unwrap();
    let other = block_on(builder_of(fleet.urls(), longest).build()).unwrap();
    let guard = block_on(locks.lock("a").acquire()).unwrap();

    let [one, two] = [fleet.server(1), fleet.server(2)];
    let set_apart = |ahead, behind| {
        step(ahead, ClockStep::Forward(MINUTE));
        step(behind, ClockStep::Back(MINUTE));
    };
    // 8 %, as much as chrony slews at most.
    let slew = |rate| {
        one.slew_clock(rate).unwrap();
        two.slew_clock(-rate).unwrap();
    };

    for change in 0..4 {
        match change {
            0 => set_apart(one, two),
            1 => set_apart(two, one),
            2 => slew(80_000),
            _ => slew(0),
        }

        let begun = guard.valid_until();
        eventually("it is renewed for as long as everything that was held before", || {
            let rival = block_on(other.lock("a").try_acquire());
            assert!(!matches!(rival, Ok(Some(_))) || !guard.is_valid());
            guard.valid_until() > begun.saturating_add(longest) || !guard.is_valid()
        });
        assert!(guard.is_valid(), "{:?}", guard.state());
    }

    let token = guard.fencing_token();
    block_on(guard.release()).unwrap();
    let next = block_on(other.lock("a").wait_at_most(LIMIT).acquire()).unwrap();
    assert!(next.fencing_token() > token);
    eventually("every node counts again", || {
        let is_admitted = |node: &std::sync::Arc<dyn redlock::node::Node>| matches!(node.memory_status(), MemoryStatus::Marked(marker) if marker.floor.is_some());
        locks.nodes().iter().all(is_admitted)
    });
}
