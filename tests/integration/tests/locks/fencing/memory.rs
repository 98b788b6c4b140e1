//! The memory of unused names is freed.

use futures::executor::block_on;
use futures::future::try_join_all;
use redlock::testing::servers::{ClockStep, RedisFleet, RedisServer};
use redlock_testkit::clock_shim;
use redlock_testkit::support::{LIMIT, LONG, builder, eventually};

/// The server's own overhead: buffers, and tables that shrink late.
const ALLOWANCE: u64 = 512 * 1_024;

fn keys(server: &RedisServer) -> i64 {
    server.command(&["DBSIZE"]).unwrap().integer().unwrap()
}

fn used_memory(server: &RedisServer) -> u64 {
    let info = server.command(&["INFO", "memory"]).unwrap();
    let used = info.text().unwrap().lines().find_map(|line| line.strip_prefix("used_memory:"));
    used.unwrap().trim().parse().unwrap()
}

#[test]
fn few_unused_counters_expire() {
    assert_counters_expire(100);
}

#[test]
#[ignore = "second tier: needs much CPU time"]
fn unused_counters_expire() {
    assert_counters_expire(6_000);
}

fn assert_counters_expire(names: usize) {
    let fleet = RedisFleet::start_with(1, &RedisServer::options().clock_shim(clock_shim())).unwrap();
    let server = fleet.server(0);
    let locks = block_on(builder(&fleet).fencing_retention(LONG).build()).unwrap();
    let lock_once = |number: usize| locks.lock(number.to_string()).run(async |_| ());
    block_on(lock_once(0)).unwrap();
    let before = used_memory(server);

    for first in (0..names).step_by(100) {
        block_on(try_join_all((first..first + 100).map(lock_once))).unwrap();
    }
    assert_eq!(keys(server), names as i64);

    server.step_clock(ClockStep::Forward(2 * LONG + LIMIT)).unwrap();
    eventually("all counters have expired", || keys(server) == 0);
    eventually("the memory is free again", || used_memory(server) < before + ALLOWANCE);
}
