//! Incidents of holders and waiters.

use std::thread::sleep;
use std::time::Duration;

use futures::FutureExt as _;
use futures::executor::block_on;
use futures::future::join_all;
use redlock::testing::faulty::{Fault, Op};
use redlock_testkit::support::builder;

use super::prometheus::SCRAPES_PER_MINUTE;
use super::{Prometheus, SECOND, client, faulty_link, fleet};

pub(super) fn key_is_deleted(prometheus: &mut Prometheus) {
    let fleet = fleet(1);
    let locks = client(prometheus, builder(&fleet));
    let guard = block_on(locks.lock("a").acquire()).unwrap();
    prometheus.scrape_healthy();

    fleet.server(0).command(&["DEL", "redlock:a"]).unwrap();
    block_on(guard.extend()).unwrap_err();
    prometheus.wait_for("losses_total", 1);
    prometheus.scrape();
}

pub(super) fn key_is_gone_at_the_release(prometheus: &mut Prometheus) {
    let fleet = fleet(1);
    let locks = client(prometheus, builder(&fleet));
    let guard = block_on(locks.lock("a").acquire()).unwrap();
    prometheus.scrape_healthy();

    fleet.server(0).command(&["DEL", "redlock:a"]).unwrap();
    block_on(guard.release()).unwrap_err();
    prometheus.scrape();
}

/// Every second renewal gets through, so the lock survives.
pub(super) fn renewals_are_dropped(prometheus: &mut Prometheus) {
    let fleet = fleet(1);
    let (builder, link) = faulty_link(fleet.server(0));
    let locks = client(prometheus, builder);
    let guard = block_on(locks.lock("a").acquire()).unwrap();
    prometheus.scrape_healthy();

    prometheus.scrape_during(4, || {
        link.set_for(Op::Extend, Fault::refuse());
        block_on(guard.extend()).unwrap_err();
        link.set_for(Op::Extend, Fault::delay(Duration::ZERO, Duration::ZERO));
        block_on(guard.extend()).unwrap();
    });
}

/// The incident lasts for many TTLs, so old releases are given up as fast as new ones fail.
pub(super) fn releases_are_dropped(prometheus: &mut Prometheus) {
    let fleet = fleet(1);
    let (builder, link) = faulty_link(fleet.server(0));
    let locks = client(prometheus, builder.ttl(3 * SECOND));
    prometheus.scrape_healthy();

    link.set_for(Op::Release, Fault::refuse());
    let mut names = 0..;
    prometheus.scrape_during(24, || {
        let calls = names.by_ref().take(30).map(|name: u32| locks.lock(name.to_string()).acquire());
        assert!(block_on(join_all(calls)).iter().all(Result::is_ok));
        sleep(SECOND / 4);
    });
}

pub(super) fn holders_are_slow(prometheus: &mut Prometheus) {
    const MINUTES: usize = 11;
    let fleet = fleet(1);
    let locks = client(prometheus, builder(&fleet));

    let mut queues = Vec::new();
    for name in 0..MINUTES * SCRAPES_PER_MINUTE {
        let lock = locks.lock(name.to_string());
        let holder = block_on(lock.acquire()).unwrap();
        let mut waiter = lock.acquire().boxed();
        assert!((&mut waiter).now_or_never().is_none());
        queues.push((holder, waiter));
    }
    prometheus.scrape_healthy();

    // The holders work for longer than the threshold of the rule.
    sleep(6 * SECOND);
    for (holder, waiter) in queues {
        drop(holder);
        drop(block_on(waiter).unwrap());
        prometheus.scrape();
    }
}

pub(super) fn client_asks_for_too_much(prometheus: &mut Prometheus) {
    let fleet = fleet(1);
    let (builder, link) = faulty_link(fleet.server(0));
    let locks = client(prometheus, builder.max_rounds(1));
    prometheus.scrape_healthy();

    // The rounds of all calls would take three times their wait limit.
    link.set_for(Op::Acquire, Fault::delay(Duration::ZERO, SECOND / 10));
    prometheus.scrape_during(4, || {
        let calls = (0..30).map(|name| locks.lock(name.to_string()).wait_at_most(SECOND).acquire());
        block_on(join_all(calls));
    });
}
