//! Incidents of `redlock run` and `redlock elect`, as their metrics files show them.

use std::process::Command;

use redlock::testing::servers::RedisFleet;
use redlock_testkit::support::patient;
use rustix::process::{Pid, Signal, kill_process};

use super::{Prometheus, fleet};
use crate::support::{Process, REDLOCK, command, eventually, finish};

/// Prints the id of the process that holds the lock and writes the metrics.
const SERVICE: [&str; 3] = ["sh", "-c", "echo $PPID; exec sleep 300"];

fn initialised_server() -> RedisFleet {
    let fleet = fleet(1);
    patient().nodes(fleet.urls()).init_blocking().unwrap();
    fleet
}

/// A command line up to its program. Prometheus collects its metrics file.
fn monitored(prometheus: &mut Prometheus, fleet: &RedisFleet, subcommand: &str, file: &str) -> Command {
    let path = fleet.server(0).directory().join(file);
    prometheus.add_file(path.clone());

    let mut redlock = command(REDLOCK);
    redlock.env("REDLOCK_NODES", fleet.urls().join(","));
    redlock.args(subcommand.split(' ')).arg("--metrics-file").arg(path).arg("reports");
    redlock
}

pub(super) fn leader_is_cut_off(prometheus: &mut Prometheus) {
    let fleet = initialised_server();
    let _leader = Process::start(monitored(prometheus, &fleet, "elect", "a.prom").args(SERVICE));
    prometheus.wait_for("election_leading", 1);
    prometheus.scrape_healthy();

    fleet.server(0).pause().unwrap();
    prometheus.wait_for("election_ends_total at_risk", 1);
    prometheus.scrape();
}

pub(super) fn leader_is_killed(prometheus: &mut Prometheus) {
    let fleet = initialised_server();
    let mut leader = Process::start(monitored(prometheus, &fleet, "elect", "a.prom").args(SERVICE));
    prometheus.wait_for("election_leading", 1);
    prometheus.scrape_healthy();

    kill_process(Pid::from_raw(leader.number()).unwrap(), Signal::KILL).unwrap();
    leader.wait();
    assert_eq!(prometheus.sum("election_leading"), 1.0, "the file keeps its gauges");
    prometheus.scrape_for(3);
}

pub(super) fn leader_is_restarted(prometheus: &mut Prometheus) {
    let fleet = initialised_server();
    let mut elect = monitored(prometheus, &fleet, "elect", "a.prom");
    let mut leader = Process::start(elect.args(SERVICE));
    prometheus.wait_for("election_leading", 1);
    let _standby = Process::start(monitored(prometheus, &fleet, "elect", "b.prom").args(SERVICE));
    prometheus.wait_for("redlock_waiters", 1);
    prometheus.scrape_healthy();

    leader.signal(Signal::TERM);
    leader.wait();
    let _restarted = Process::start(elect);
    prometheus.wait_for("election_ends_total resigned", 1);

    // The rules take a file for dead unless it changes between scrapes.
    let timestamp = r#"file_timestamp instance="1""#;
    for _ in 0..10 {
        prometheus.scrape();
        let written = prometheus.sum(timestamp);
        eventually("the file is written again", || prometheus.sum(timestamp) > written);
    }
}

pub(super) fn job_is_cut_off(prometheus: &mut Prometheus) {
    let fleet = initialised_server();
    let job = Process::start(monitored(prometheus, &fleet, "run", "a.prom").args(SERVICE));
    prometheus.wait_for("locks_held", 1);
    prometheus.scrape_healthy();

    fleet.server(0).pause().unwrap();
    job.finish().exits(75);
    assert_eq!(prometheus.sum("losses_total"), 1.0);
    prometheus.scrape_for(10);
}

pub(super) fn job_finds_no_nodes(prometheus: &mut Prometheus) {
    let fleet = initialised_server();
    let mut job = monitored(prometheus, &fleet, "run", "a.prom");
    finish(job.arg("true")).exits(0);
    prometheus.scrape_healthy();

    fleet.server(0).kill();
    finish(job).exits(69);
    prometheus.scrape_for(10);
}

pub(super) fn first_run_finds_no_nodes(prometheus: &mut Prometheus) {
    let fleet = initialised_server();
    let mut job = monitored(prometheus, &fleet, "run", "a.prom");
    prometheus.scrape_for(5);
    prometheus.scrape_healthy();

    fleet.server(0).kill();
    finish(job.arg("true")).exits(69);
    prometheus.scrape_for(10);
}

pub(super) fn first_run_loses_its_lock(prometheus: &mut Prometheus) {
    let fleet = initialised_server();
    let mut job = monitored(prometheus, &fleet, "run", "a.prom");
    prometheus.scrape_for(5);
    prometheus.scrape_healthy();

    let job = Process::start(job.args(SERVICE));
    prometheus.wait_for("locks_held", 1);
    fleet.server(0).kill();
    job.finish().exits(75);
    prometheus.scrape_for(10);
}

pub(super) fn job_runs_every_minute_of_an_outage(prometheus: &mut Prometheus) {
    let fleet = fleet(3);
    patient().nodes(fleet.urls()).init_blocking().unwrap();
    let mut job = monitored(prometheus, &fleet, "run -w 2", "a.prom");
    finish(job.arg("true")).exits(0);
    prometheus.scrape_healthy();

    fleet.server(1).kill();
    fleet.server(2).kill();
    for _ in 0..5 {
        finish(&mut job).exits(69);
        prometheus.scrape_for(1);
    }
}

pub(super) fn job_fails_after_a_day(prometheus: &mut Prometheus) {
    let fleet = initialised_server();
    finish(monitored(prometheus, &fleet, "run", "a.prom").arg("true")).exits(0);
    prometheus.set_clock_ahead(26);
    prometheus.scrape_healthy();

    let file = fleet.server(0).directory().join("a.prom");
    let mut job = command(REDLOCK);
    job.env("REDLOCK_NODES", fleet.urls().join(",")).args(["run", "--metrics-file"]).arg(file);
    finish(job.args(["reports", "false"])).exits(1);
    prometheus.scrape_for(20);
}

pub(super) fn job_has_never_succeeded(prometheus: &mut Prometheus) {
    let fleet = initialised_server();
    let mut job = monitored(prometheus, &fleet, "run", "a.prom");
    prometheus.set_clock_ahead(0);
    prometheus.scrape_healthy();

    finish(job.arg("false")).exits(1);
    prometheus.scrape_for(20);
}

pub(super) fn job_fails_on_one_machine(prometheus: &mut Prometheus) {
    let fleet = initialised_server();
    finish(monitored(prometheus, &fleet, "run", "a.prom").arg("true")).exits(0);
    prometheus.set_clock_ahead(25);
    prometheus.scrape_healthy();

    finish(monitored(prometheus, &fleet, "run", "b.prom").arg("false")).exits(1);
    prometheus.scrape_for(20);
}
