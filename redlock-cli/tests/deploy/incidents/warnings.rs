//! Outages that a client can foresee.

use std::thread::sleep;
use std::time::Duration;

use redlock::testing::servers::{ClockStep, RedisServer};
use redlock_testkit::support::{LIMIT, builder, patient, poll};

use super::nodes::fleet_with_clocks;
use super::{Prometheus, SECOND, client, fleet};
use crate::hazards::{expiring_certificates, nearly_fill_memory, take_most_connections};

/// Waits for the several checks that a warning needs, and then keeps scraping.
fn scrape_warning(prometheus: &mut Prometheus, reason: &str, value: f64, minutes: usize) {
    let read = || {
        sleep(SECOND);
        prometheus.sum(&format!("node_warnings {reason}"))
    };
    assert_eq!(poll(3 * LIMIT, read, |&sum| sum == value), value);
    prometheus.scrape_for(minutes);
}

pub(super) fn certificate_expires_soon(prometheus: &mut Prometheus) {
    let files = expiring_certificates();
    let server = RedisServer::options().tls(files.server(false)).start().unwrap();
    let _locks = client(prometheus, patient().nodes(server.tls_url()).tls(files.trusting()));
    prometheus.scrape_healthy();

    scrape_warning(prometheus, "certificate", 1.0, 16);
}

/// The step is too small to count as a jump, so the running client keeps the node's vote.
pub(super) fn clock_is_ahead(prometheus: &mut Prometheus) {
    let fleet = fleet_with_clocks();
    let _locks = client(prometheus, patient().nodes(fleet.urls()).max_ttl(10 * SECOND).drift_factor(0.1));
    prometheus.scrape_healthy();

    fleet.server(0).step_clock(ClockStep::Forward(Duration::from_millis(800))).unwrap();
    scrape_warning(prometheus, "clock", 1.0, 16);
}

pub(super) fn memory_fills(prometheus: &mut Prometheus) {
    let fleet = fleet(3);
    let _locks = client(prometheus, builder(&fleet));
    prometheus.scrape_healthy();

    nearly_fill_memory(fleet.server(0));
    scrape_warning(prometheus, "memory", 1.0, 16);
}

pub(super) fn connections_run_out(prometheus: &mut Prometheus) {
    take_connections_for(prometheus, 16);
}

pub(super) fn connections_peak_for_five_minutes(prometheus: &mut Prometheus) {
    take_connections_for(prometheus, 5);
}

fn take_connections_for(prometheus: &mut Prometheus, minutes: usize) {
    let fleet = fleet(3);
    let _locks = client(prometheus, builder(&fleet));
    prometheus.scrape_healthy();

    let connections = take_most_connections(fleet.server(0));
    scrape_warning(prometheus, "connections", 1.0, minutes);

    drop(connections);
    scrape_warning(prometheus, "connections", 0.0, 11);
}
