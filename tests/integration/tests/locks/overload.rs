//! Bursts of callers on Redis. The simulation checks the exact order and the number of requests.

mod narrow_links;

use std::time::SystemTime;

use futures::FutureExt as _;
use futures::executor::block_on;
use futures::future::try_join_all;
use redlock::node::ReaderEntry;
use redlock::testing::servers::RedisFleet;
use redlock::testing::throttled_rounds;
use redlock::{AcquireError, Locks};
use redlock_testkit::support::{LIMIT, assert_no_key_is_left, builder, eventually};

const ROOM: usize = ReaderEntry::MAX_PER_NAME;

fn connect(fleet: &RedisFleet) -> Locks {
    block_on(builder(fleet).node_timeout(LIMIT).wait_at_most(2 * LIMIT).build()).unwrap()
}

#[test]
fn a_burst_of_readers_is_served_beside_a_leader() {
    let fleet = RedisFleet::start(3).unwrap();
    let clients = [connect(&fleet), connect(&fleet)];
    let mut leadership = block_on(clients[0].election("leader").campaign()).unwrap();
    let read = async |index: usize| {
        let guard = clients[index % 2].lock("a").shared().acquire().await?;
        guard.finish().await;
        Ok::<_, AcquireError>(())
    };
    block_on(try_join_all((0..8 * ROOM).map(read))).unwrap();
    block_on(leadership.resign()).unwrap();
    assert_no_key_is_left(&fleet);
}

#[test]
#[ignore = "second tier: needs much CPU time"]
fn a_burst_of_names_is_served_while_a_node_hangs() {
    let fleet = RedisFleet::start(3).unwrap();
    let locks = connect(&fleet);
    // No round ends while two nodes hang, so the burst must exceed the limit of rounds in flight.
    fleet.iter().take(2).for_each(|server| server.pause().unwrap());
    let lock = |index| locks.lock(format!("name-{index}")).retries(0);
    let mut burst = try_join_all((0..2_000).map(|index| lock(index).run(async |_| ())));
    eventually("callers are throttled", || {
        assert!((&mut burst).now_or_never().is_none(), "the burst ended without a quorum");
        throttled_rounds(&locks) > 0
    });
    fleet.server(1).resume().unwrap();
    block_on(burst).unwrap();
}

#[test]
fn an_expired_entry_leaves_room_for_a_reader() {
    let fleet = RedisFleet::start(1).unwrap();
    let lock = connect(&fleet).lock("a").shared();
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap().as_millis();
    let later = now + 600_000;
    // The last entry ends at `ends`, and the key expires at `expiry`.
    let is_admitted = |ends: u128, expiry: u128| {
        let line = |index| format!("{index:040x} {} text\n", if index == ROOM { ends } else { later });
        let value = format!("{:63}\n{}", "#redlock:shared:1", (1..=ROOM).map(line).collect::<String>());
        fleet.server(0).command(&["SET", "redlock:a", &value, "PXAT", &expiry.to_string()]).unwrap();
        block_on(lock.try_acquire()).unwrap().map(|guard| block_on(guard.finish())).is_some()
    };
    assert!(!is_admitted(later, later));
    assert!(is_admitted(now - 1, later));
    // The key comes from a server whose clock is ahead, so the entry has ended.
    assert!(is_admitted(now + 200_000, later - 300_000));
}
