//! Short contended workloads, whose figures are recorded in `workload_table/*.txt`.
//!
//! Each test is one file, and lists its workloads with their seconds of virtual time. The figures
//! repeat exactly. `REWRITE_TABLE=1` records them again, so that `git diff` shows every change.
//! `TABLE_SEED=2` shows how far chance alone moves a row.

mod bounds;
mod record;

use std::time::Duration;

use redlock_simulation::contention::Kind::{Lock, Names, Permits, Reader};
use redlock_simulation::contention::workloads::{self, FAR, LONG_HOLD, NEAR, SHORT_HOLD, on_redis, visitor};
use redlock_simulation::contention::{Group, Kind, Store, Wait, Workload};

use crate::world::{MS, SECOND};
use record::check;

fn near(group: Group) -> Workload {
    on_redis(NEAR, [group])
}

fn far(group: Group) -> Workload {
    on_redis(FAR, [group])
}

fn on(store: Store, workload: Workload) -> Workload {
    Workload { store, ..workload }
}

fn with_rival(mut workload: Workload, rival: Group) -> Workload {
    workload.groups.push(rival);
    workload
}

/// A visitor that waits at most 2 s.
fn waiter(kind: Kind) -> Group {
    visitor(kind, Wait::AtMost(2 * SECOND))
}

/// A worker that leaves no gap of its own, and a visitor. The nodes have no wait queue.
fn worker_loop(worker: Kind, visitor: Kind) -> Workload {
    let mut workload = workloads::worker_loop();
    workload.groups[0].kind = worker;
    workload.groups[1].kind = visitor;
    workload
}

#[test]
fn locks_get_no_worse() {
    let workloads = [
        (2, near(Group::new(Lock, 1, 1, SHORT_HOLD))),
        (4, near(Group::new(Lock, 4, 4, SHORT_HOLD))),
        (1, near(Group::new(Lock, 8, 1, MS))),
        (10, near(Group::new(Lock, 1, 4, LONG_HOLD))),
        (20, far(Group::new(Lock, 4, 4, LONG_HOLD))),
        (10, far(Group::new(Lock, 2, 1, SHORT_HOLD))),
        (10, far(Group::new(Lock, 12, 1, SHORT_HOLD))),
        // The wait queue has 64 places.
        (3, near(Group::new(Lock, 70, 1, SHORT_HOLD))),
        (20, far(Group::new(Lock, 6, 4, SHORT_HOLD).rate(6).wait_at_most(SECOND))),
        (20, far(Group::new(Lock, 6, 4, SHORT_HOLD).rate(6).wait_at_most(Duration::ZERO))),
        (10, far(Group::new(Lock, 6, 1, SHORT_HOLD).new_clients())),
        (4, near(Group::new(Lock, 4, 4, SHORT_HOLD).lag(5 * MS))),
        (1, near(Group { calls: 1, ..Group::new(Lock, 1, 2, LONG_HOLD) })),
        (20, far(Group::new(Lock, 1, 4, LONG_HOLD))),
    ];

    check("locks", &workloads);
}

#[test]
fn readers_get_no_worse() {
    let workloads = [
        (2, far(Group::new(Reader, 4, 4, LONG_HOLD))),
        (8, workloads::readers_beside_writers()),
        (8, with_rival(near(Group::new(Reader, 4, 1, LONG_HOLD)), waiter(Lock))),
        (10, with_rival(far(Group::new(Lock, 4, 1, SHORT_HOLD)), waiter(Reader))),
        (10, with_rival(far(Group::new(Reader, 4, 2, LONG_HOLD).rate(8).retries(3)), waiter(Lock))),
        (8, with_rival(far(Group::new(Reader, 4, 1, LONG_HOLD).new_clients()), waiter(Lock))),
    ];
    check("readers", &workloads);
}

#[test]
fn permits_get_no_worse() {
    let workloads = [
        (3, far(Group::new(Permits(16), 1, 16, LONG_HOLD))),
        (3, far(Group::new(Permits(16), 1, 4, SHORT_HOLD))),
        (5, workloads::permits_for_tasks()),
        (1, near(Group::new(Permits(8), 8, 1, SHORT_HOLD))),
        (8, workloads::scarce_permits()),
        (4, workloads::long_held_permits()),
        (12, workloads::half_used_permits()),
        (10, far(Group::new(Permits(1), 4, 1, SHORT_HOLD))),
        (2, near(Group::new(Permits(2), 4, 4, SHORT_HOLD))),
        (15, far(Group::new(Permits(4), 6, 5, LONG_HOLD).rate(10).wait_at_most(Duration::ZERO))),
        (5, workloads::permits_for_new_clients()),
        (8, far(Group::new(Permits(4), 4, 2, LONG_HOLD).lag(5 * MS))),
    ];
    let runs = check("permits", &workloads);

    bounds::permits_are_mostly_in_use(&runs);
    bounds::load_for_half_of_the_permits_is_served(&runs);
    bounds::long_holders_of_permits_take_turns(&runs);
}

#[test]
fn retries_get_no_worse() {
    let workloads = [
        (10, far(Group::new(Lock, 8, 1, SHORT_HOLD).retries(20))),
        (20, far(Group::new(Lock, 6, 4, SHORT_HOLD).rate(6).retries(3))),
        (30, workloads::retries_beside_busy_client(3)),
        (15, workloads::retries_beside_busy_client(10)),
        (
            10,
            with_rival(far(Group::new(Permits(2), 1, 4, LONG_HOLD)), visitor(Permits(2), Wait::Retries(10))),
        ),
        (60, workloads::retries_for_spare_permits()),
        (10, far(Group::new(Permits(16), 12, 5, 200 * MS).rate(24).retries(3))),
        (3, near(Group::new(Permits(8), 4, 2, LONG_HOLD).retries(20))),
    ];
    check("retries", &workloads);
}

/// Callers with retries must leave the first waiter its lock or its slot.
#[test]
fn waiters_beside_retries_get_no_worse() {
    let workloads = [
        (10, workloads::waiter_beside_retries(Lock, 1)),
        (10, workloads::waiter_beside_retries(Permits(2), 2)),
        (8, with_rival(far(Group::new(Lock, 8, 1, SHORT_HOLD).retries(1)), waiter(Lock))),
        (8, with_rival(far(Group::new(Permits(2), 8, 1, SHORT_HOLD).retries(1)), waiter(Permits(2)))),
        (10, with_rival(far(Group::new(Permits(4), 8, 1, LONG_HOLD).retries(3)), waiter(Permits(4)))),
        (36, with_rival(workloads::retries_for_spare_permits(), waiter(Permits(4)))),
    ];
    let runs = check("waiters_beside_retries", &workloads);

    bounds::retries_starve_no_queued_waiter(&runs);
    bounds::last_attempts_starve_no_queued_waiter(&runs);
}

#[test]
fn overloads_get_no_worse() {
    let lock = Group::new(Lock, 1, 1_000, 10 * MS).wait_at_most(800 * MS);
    let permits = Group::new(Permits(2), 1, 1_000, 30 * MS).wait_at_most(800 * MS);
    let workloads = [
        (4, near(lock.rate(50).lag(5 * MS))),
        (4, near(lock.rate(500))),
        (4, workloads::overload_on_busy_runtime()),
        (4, near(permits.rate(50).lag(5 * MS))),
        (4, near(permits.rate(500).lag(5 * MS))),
        (10, far(Group::new(Lock, 4, 25, LONG_HOLD).rate(50).wait_at_most(800 * MS))),
        (4, near(Group::new(Lock, 1, 100, 10 * MS).lag(5 * MS))),
    ];
    check("overloads", &workloads);
}

#[test]
fn many_names_get_no_worse() {
    let workloads = [
        (1, far(Group::new(Names(200), 1, 1, LONG_HOLD))),
        (10, workloads::contended_names(8)),
        (5, workloads::contended_names(64)),
        (8, with_rival(far(Group::new(Names(8), 2, 1, LONG_HOLD)), waiter(Lock))),
        (7, worker_loop(Names(16), Lock)),
        (7, worker_loop(Names(17), Lock)),
    ];
    let runs = check("many_names", &workloads);

    bounds::rivals_for_many_names_make_about_four_turns_a_second(&runs);
}

#[test]
fn callers_outside_the_queue_get_no_worse() {
    let busy = Group::new(Lock, 1, 4, LONG_HOLD);
    let poller = visitor(Lock, Wait::Polls(20 * MS));
    let workloads = [
        (10, with_rival(near(busy), poller)),
        (20, with_rival(far(busy), poller)),
        (30, with_rival(near(busy), visitor(Lock, Wait::Polls(200 * MS)))),
        (10, with_rival(near(busy), visitor(Lock, Wait::Retries(0)).rate(30))),
    ];
    check("outside_the_queue", &workloads);
}

#[test]
fn waiters_without_notifications_get_no_worse() {
    let busy = Group::new(Lock, 1, 4, LONG_HOLD);
    let workloads = [
        (10, worker_loop(Lock, Lock)),
        (10, with_rival(near(busy), waiter(Lock))),
        (20, with_rival(far(busy), waiter(Lock))),
        (10, with_rival(near(busy), visitor(Lock, Wait::Retries(20)))),
        (2, near(Group::new(Lock, 8, 1, MS))),
        (3, near(Group::new(Lock, 8, 1, SHORT_HOLD))),
        (30, far(Group::new(Lock, 8, 1, SHORT_HOLD))),
        (4, near(Group::new(Permits(2), 4, 1, LONG_HOLD))),
    ];
    check(
        "without_notifications",
        &workloads.map(|(seconds, workload)| (seconds, on(Store::NoNotifications, workload))),
    );
}

#[test]
fn stores_without_a_queue_get_no_worse() {
    let workloads = [
        (10, worker_loop(Lock, Lock)),
        (10, worker_loop(Permits(1), Permits(1))),
        (10, on(Store::NoQueue, far(Group::new(Lock, 4, 2, SHORT_HOLD)))),
        (36, on(Store::NoQueue, workloads::retries_for_spare_permits())),
        (10, on(Store::Memcached, worker_loop(Lock, Lock))),
        (10, workloads::on_memcached(1)),
        (20, workloads::on_memcached(12)),
        (20, workloads::retries_on_memcached()),
        (10, on(Store::Memcached, far(Group::new(Permits(4), 4, 2, LONG_HOLD)))),
    ];
    let runs = check("without_a_queue", &workloads);

    bounds::twelve_polling_clients_keep_the_rate_of_one(&runs);
}
