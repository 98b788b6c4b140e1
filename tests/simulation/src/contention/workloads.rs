//! The workloads that several tests share.

use std::time::Duration;

use super::{Group, Kind, Store, Wait, Workload};

pub const NEAR: Duration = millis(2);
pub const FAR: Duration = millis(40);
pub const SHORT_HOLD: Duration = millis(20);
/// Too long for a handoff within a process.
pub const LONG_HOLD: Duration = millis(120);

const fn millis(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

pub fn on_redis(round_trip: Duration, groups: impl Into<Vec<Group>>) -> Workload {
    Workload { store: Store::Redis, round_trip, groups: groups.into() }
}

pub fn readers_beside_writers() -> Workload {
    on_redis(FAR, [Group::new(Kind::Reader, 4, 4, LONG_HOLD), Group::new(Kind::Lock, 2, 1, SHORT_HOLD)])
}

pub fn contended_names(count: u32) -> Workload {
    on_redis(FAR, [Group::new(Kind::Names(count), 4, 1, LONG_HOLD)])
}

/// The calls are ten times as many as the lock can serve.
pub fn overload_on_busy_runtime() -> Workload {
    let group = Group::new(Kind::Lock, 1, 1_000, millis(10));
    on_redis(NEAR, [group.rate(500).wait_at_most(millis(800)).lag(millis(5))])
}

/// The work needs a third of the permits.
pub fn retries_for_spare_permits() -> Workload {
    on_redis(millis(140), [Group::new(Kind::Permits(4), 12, 7, millis(200)).rate(7).retries(3)])
}

pub fn permits_for_new_clients() -> Workload {
    on_redis(FAR, [Group::new(Kind::Permits(16), 16, 1, LONG_HOLD).new_clients()])
}

pub fn permits_for_tasks() -> Workload {
    on_redis(FAR, [Group::new(Kind::Permits(16), 4, 4, LONG_HOLD)])
}

pub fn permits_for_clients() -> Workload {
    on_redis(NEAR, [Group::new(Kind::Permits(16), 16, 1, SHORT_HOLD)])
}

pub fn scarce_permits() -> Workload {
    on_redis(FAR, [Group::new(Kind::Permits(8), 16, 1, LONG_HOLD)])
}

/// The permits are released at about the same time, and their holders ask again at once.
pub fn long_held_permits() -> Workload {
    on_redis(NEAR, [Group::new(Kind::Permits(8), 16, 1, millis(500))])
}

/// Twelve calls a second need eight permits.
pub fn half_used_permits() -> Workload {
    let group = Group::new(Kind::Permits(16), 4, 12, millis(600));
    on_redis(millis(80), [Group { wait: Wait::AtMost(millis(3_000)), period: millis(4_000), ..group }])
}

pub fn retries_beside_busy_client(retries: u32) -> Workload {
    on_redis(FAR, [Group::new(Kind::Lock, 1, 4, LONG_HOLD), visitor(Kind::Lock, Wait::Retries(retries))])
}

pub fn waiter_beside_retries(kind: Kind, tasks: u32) -> Workload {
    let retrying = Group { wait: Wait::Retries(500), ..Group::new(kind, 4, tasks, SHORT_HOLD) };
    on_redis(FAR, [retrying, visitor(kind, Wait::AtMost(millis(2_000)))])
}

pub fn on_memcached(clients: u32) -> Workload {
    let groups = vec![Group::new(Kind::Lock, clients, 1, SHORT_HOLD)];
    Workload { store: Store::Memcached, round_trip: FAR, groups }
}

pub fn retries_on_memcached() -> Workload {
    let mut workload = on_memcached(12);
    workload.groups[0].wait = Wait::Retries(100);
    workload
}

/// The worker's next acquire follows its release without a gap.
pub fn worker_loop() -> Workload {
    let worker = Group { awaits_release: false, ..Group::new(Kind::Lock, 1, 1, LONG_HOLD) };
    let groups = vec![worker, visitor(Kind::Lock, Wait::AtMost(millis(3_000)))];
    Workload { store: Store::NoQueue, round_trip: NEAR, groups }
}

/// One task that wants the lock for a moment in each second.
pub fn visitor(kind: Kind, wait: Wait) -> Group {
    Group { wait, period: millis(1_000), ..Group::new(kind, 1, 1, millis(1)) }
}
