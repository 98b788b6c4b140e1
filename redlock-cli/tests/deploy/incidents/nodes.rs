//! Incidents of servers and their links.

use std::thread::sleep;

use futures::executor::block_on;
use redlock::LocksBuilder;
use redlock::testing::servers::{ClockStep, RedisFleet, RedisServer};
use redlock_testkit::clock_shim;
use redlock_testkit::support::{LONG, builder, eventually, patient};

use super::prometheus::SCRAPES_PER_MINUTE;
use super::{Prometheus, SECOND, candidate, client, faulty_link, fleet};

/// A client with the restart guard, and a third of the default quarantine.
fn guarded(fleet: &RedisFleet) -> LocksBuilder {
    patient().nodes(fleet.urls()).max_ttl(10 * SECOND)
}

pub(super) fn fleet_with_clocks() -> RedisFleet {
    RedisFleet::start_with(3, &RedisServer::options().clock_shim(clock_shim())).unwrap()
}

/// The scrapes are a third of their simulated time apart, so each quarantine has its default length
/// for the rules.
pub(super) fn servers_restart_in_turn(prometheus: &mut Prometheus) {
    let fleet = fleet(3);
    let leadership = block_on(candidate(prometheus, guarded(&fleet)).campaign()).unwrap();
    prometheus.scrape_healthy();

    for server in &fleet {
        let admissions = format!("admissions_total {}", server.address());
        let before = prometheus.sum(&admissions);
        server.kill();
        prometheus.wait_for("redlock_connections", 2);
        prometheus.scrape();

        server.restart().unwrap();
        eventually("the server votes again", || {
            sleep(5 * SECOND);
            prometheus.scrape();
            prometheus.sum(&admissions) > before
        });
    }

    prometheus.wait_for("node_faults", 0);
    prometheus.scrape_for(15);
    assert!(leadership.is_valid());
}

pub(super) fn server_dies(prometheus: &mut Prometheus) {
    lose_one_server(prometheus, RedisServer::kill);
}

pub(super) fn server_hangs(prometheus: &mut Prometheus) {
    lose_one_server(prometheus, |server| server.pause().unwrap());
}

fn lose_one_server(prometheus: &mut Prometheus, fault: fn(&RedisServer)) {
    let fleet = fleet(3);
    let _locks = client(prometheus, guarded(&fleet));
    prometheus.scrape_healthy();

    fault(fleet.server(0));
    prometheus.wait_for("redlock_connections", 2);
    prometheus.scrape_for(6);
}

/// Both clients use one address. It stops accepting connections before the second client starts.
pub(super) fn one_link_breaks(prometheus: &mut Prometheus) {
    let fleet = fleet(3);
    let _connected = client(prometheus, builder(&fleet));
    prometheus.scrape_healthy();

    fleet.server(0).command(&["CONFIG", "SET", "port", "0"]).unwrap();
    let recorder = prometheus.add_exporter();
    let _cut_off = metrics::with_local_recorder(&recorder, || builder(&fleet).build_blocking().unwrap());
    prometheus.wait_for("redlock_connections", 5);
    prometheus.scrape_for(6);
}

pub(super) fn list_has_two_nodes(prometheus: &mut Prometheus) {
    let fleet = fleet(2);
    let _locks = client(prometheus, guarded(&fleet));
    prometheus.scrape_healthy();

    prometheus.scrape_for(61);
}

pub(super) fn node_falls_behind(prometheus: &mut Prometheus) {
    let fleet = fleet(3);
    let (builder, link) = faulty_link(fleet.server(0));
    let locks = client(prometheus, builder.node_timeout(LONG).nodes(fleet.urls().split_off(1)));
    prometheus.scrape_healthy();

    link.hang();
    let lock = locks.lock("a");
    for _ in 0..6 * SCRAPES_PER_MINUTE {
        let skipped = prometheus.sum("skipped_requests_total");
        eventually("more requests are skipped", || {
            for _ in 0..50 {
                block_on(lock.run(async |_| ())).unwrap();
            }
            prometheus.sum("skipped_requests_total") > skipped
        });
        prometheus.scrape();
    }
}

pub(super) fn server_is_flushed_twice(prometheus: &mut Prometheus) {
    let fleet = fleet(3);
    let _locks = client(prometheus, guarded(&fleet));
    prometheus.scrape_healthy();

    for _ in 0..2 {
        let before = prometheus.sum("admissions_total");
        fleet.server(0).command(&["FLUSHALL"]).unwrap();
        eventually("the quarantine ends", || prometheus.sum("admissions_total") > before);
        prometheus.scrape();
    }
}

pub(super) fn server_begins_to_evict(prometheus: &mut Prometheus) {
    let fleet = fleet(3);
    let _locks = client(prometheus, guarded(&fleet));
    prometheus.scrape_healthy();

    fleet.server(0).command(&["CONFIG", "SET", "maxmemory", "1gb"]).unwrap();
    fleet.server(0).command(&["CONFIG", "SET", "maxmemory-policy", "allkeys-lru"]).unwrap();
    prometheus.wait_for("node_unsafe", 1);
    prometheus.scrape();
}

pub(super) fn server_is_full(prometheus: &mut Prometheus) {
    let fleet = fleet(3);
    let _locks = client(prometheus, guarded(&fleet));
    prometheus.scrape_healthy();

    fleet.server(0).command(&["CONFIG", "SET", "maxmemory", "1"]).unwrap();
    prometheus.wait_for("node_faults", 1);
    prometheus.scrape_for(4);
}

pub(super) fn one_clock_jumps(prometheus: &mut Prometheus) {
    let fleet = fleet_with_clocks();
    let locks = client(prometheus, guarded(&fleet));
    let _guard = block_on(locks.lock("a").acquire()).unwrap();
    prometheus.scrape_healthy();

    fleet.server(0).step_clock(ClockStep::Forward(3_600 * SECOND)).unwrap();
    prometheus.wait_for("redlock_clock_jumps_total", 1);
    prometheus.scrape();
}

/// For the client, this is the same as a jump of its own clock.
pub(super) fn all_clocks_jump(prometheus: &mut Prometheus) {
    let fleet = fleet_with_clocks();
    let locks = client(prometheus, guarded(&fleet));
    let _guard = block_on(locks.lock("a").acquire()).unwrap();
    prometheus.scrape_healthy();

    // The client must not read the clocks between two steps.
    fleet.iter().for_each(|server| server.pause().unwrap());
    fleet.iter().for_each(|server| server.step_clock(ClockStep::Forward(3_600 * SECOND)).unwrap());
    fleet.iter().for_each(|server| server.resume().unwrap());
    prometheus.wait_for("own_clock_jumps_total", 1);
    prometheus.wait_for("losses_total", 1);
    prometheus.scrape();
}
