//! Incidents of leaders that use the library.

use std::future::pending;

use futures::executor::block_on;
use redlock::StopReason;
use redlock_testkit::support::builder;
use tokio::runtime::Runtime;

use super::prometheus::SCRAPES_PER_MINUTE;
use super::{Prometheus, SECOND, candidate, fleet};
use crate::support::eventually;

pub(super) fn leader_resigns(prometheus: &mut Prometheus) {
    let fleet = fleet(3);
    let first = candidate(prometheus, builder(&fleet));
    let second = candidate(prometheus, builder(&fleet));
    let mut leadership = block_on(first.campaign()).unwrap();
    prometheus.scrape_healthy();

    block_on(leadership.resign()).unwrap();
    prometheus.wait_for("election_ends_total", 1);
    prometheus.scrape();

    let _next = block_on(second.campaign()).unwrap();
    prometheus.scrape_for(15);
}

pub(super) fn outage_stops_the_leader(prometheus: &mut Prometheus) {
    let fleet = fleet(3);
    let election = candidate(prometheus, builder(&fleet).ttl(10 * SECOND)).stop_margin(5 * SECOND);
    let runtime = Runtime::new().unwrap();
    runtime.spawn(election.keep_running(|_| pending::<Result<(), String>>()));
    prometheus.wait_for("election_leading", 1);
    prometheus.scrape_healthy();

    fleet.server(0).kill();
    fleet.server(1).kill();
    prometheus.wait_for("election_ends_total at_risk", 1);

    // A campaign without a wait limit does not fail.
    drop(runtime);
    let election = election.wait_at_most(SECOND / 10);

    // The ended term keeps its lock for the stop margin. Until then, a campaign finds it busy.
    eventually("a campaign asks the nodes", || {
        block_on(election.campaign()).unwrap_err();
        prometheus.sum("election_failures_total unavailable") > 0.0
    });
    prometheus.scrape_during(6, || assert!(block_on(election.campaign()).is_err()));
}

pub(super) fn candidates_use_different_servers(prometheus: &mut Prometheus) {
    let ours = fleet(1);
    let theirs = fleet(1);
    let _first = block_on(candidate(prometheus, builder(&ours)).campaign()).unwrap();
    prometheus.scrape_healthy();

    let _second = block_on(candidate(prometheus, builder(&theirs)).campaign()).unwrap();
    prometheus.scrape_for(3);
}

pub(super) fn work_outlives_its_term(prometheus: &mut Prometheus) {
    let fleet = fleet(1);
    let election = candidate(prometheus, builder(&fleet)).on_overrun(|_| ());
    let leadership = block_on(election.campaign()).unwrap();
    prometheus.scrape_healthy();

    fleet.server(0).command(&["DEL", "redlock:chief"]).unwrap();
    block_on(leadership.extend()).unwrap_err();
    prometheus.wait_for("election_overruns_total", 1);
    prometheus.scrape();
}

pub(super) fn work_hangs(prometheus: &mut Prometheus) {
    let fleet = fleet(1);
    let election = candidate(prometheus, builder(&fleet)).heartbeat_timeout(SECOND);
    prometheus.scrape_healthy();

    let leadership = block_on(election.campaign()).unwrap();
    assert_eq!(block_on(leadership.stop_requested()), StopReason::Stalled);
    drop(leadership);
    prometheus.wait_for("election_ends_total", 1);
    prometheus.scrape();
}

pub(super) fn work_keeps_failing(prometheus: &mut Prometheus) {
    let fleet = fleet(1);
    let election = candidate(prometheus, builder(&fleet));
    prometheus.scrape_healthy();

    let mut terms = 0;
    let running = election.keep_running(|_| {
        prometheus.scrape();
        terms += 1;
        if terms == 6 * SCRAPES_PER_MINUTE {
            election.retire();
        }

        // A success now and then keeps the pauses short.
        std::future::ready(if terms % 2 == 0 { Ok(()) } else { Err("the database is down") })
    });
    block_on(running).unwrap();
}
