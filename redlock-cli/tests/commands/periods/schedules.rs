//! A job runs at each tick of its schedule, unless it has run somewhere else.

use redlock::testing::servers::RedisFleet;

use crate::support::{Finished, Process, finish, fleet, on, quick};

const RECORD: &str = "#redlock:aux:period:{redlock:nightly}";
const SECOND: u64 = 1_000_000;
const DAY: u64 = 86_400 * SECOND;

fn job(fleet: &RedisFleet, options: &[&str]) -> Finished {
    finish(on(fleet, &[&["run", "-E", "0"], options, &["nightly", "sh", "-c", "exit 7"]].concat()))
}

/// The fields of the record. The third to fifth are its start, due time and expiry in microseconds.
fn record(fleet: &RedisFleet) -> Vec<String> {
    let reply = fleet.server(0).command(&["GET", RECORD]).unwrap();
    reply.text().unwrap().split(' ').map(str::to_owned).collect()
}

/// Lets this many microseconds pass for the job, and returns its new due time.
fn age(fleet: &RedisFleet, micros: u64) -> String {
    let mut fields = record(fleet);
    for time in &mut fields[2..5] {
        *time = (time.parse::<u64>().unwrap() - micros).to_string();
    }

    fleet.server(0).command(&["SET", RECORD, &fields.join(" "), "KEEPTTL"]).unwrap();
    fields[3].clone()
}

#[test]
fn schedule_that_equals_the_period_runs_at_every_tick_without_creeping() {
    let fleet = fleet(1);
    job(&fleet, &["--once-per", "24h"]).exits(7);

    for options in [&["--once-per", "24h", "-v"][..], &["--once-per", "24h", "-v", "-w", "2m"]] {
        let due = age(&fleet, DAY - 4 * SECOND);
        job(&fleet, options).exits(7).reports("waits: nightly is not due");
        assert_eq!(record(&fleet)[2], due);
    }
}

#[test]
fn caller_waits_for_the_period_only_as_long_as_it_may() {
    let fleet = fleet(1);
    job(&fleet, &["--once-per", "24h"]).exits(7);

    age(&fleet, DAY - 200 * SECOND);
    job(&fleet, &["--once-per", "24h", "-w", "1h"]).exits(0);

    age(&fleet, 100 * SECOND);
    for limit in ["-n", "--wait=0", "--wait=30"] {
        job(&fleet, &["--once-per", "24h", limit]).exits(0);
    }
}

#[test]
fn corrected_period_fails_until_it_is_reset() {
    let fleet = fleet(1);
    job(&fleet, &["--once-per", "20d"]).exits(7);
    job(&fleet, &["--once-per", "20h", "-v"]).exits(0).reports("due in 19 d");

    age(&fleet, DAY);
    job(&fleet, &["--once-per", "20d"]).exits(0);
    for option in ["-x", "-n", "--wait=30"] {
        job(&fleet, &["--once-per", "20h", option]).exits(78).reports("redlock reset");
    }

    finish(on(&fleet, &["reset", "nightly"])).exits(0);
    job(&fleet, &["--once-per", "20h"]).exits(7);
}

#[test]
fn job_waits_out_the_quarantine_of_idle_nodes_and_runs_once() {
    let fleet = RedisFleet::start(3).unwrap();
    finish(quick(&fleet.urls(), &["init", "--yes"])).exits(0);
    let run = |options: &[&str]| quick(&fleet.urls(), &[&["run"], options, &["echo", "ran"]].concat());

    fleet.iter().for_each(|server| server.restart().unwrap());
    finish(run(&["-n", "--once-per", "1h", "report"])).exits(69);

    let callers = [(); 2].map(|()| Process::start(run(&["--once-per", "1h", "report"])));
    assert_eq!(callers.map(|caller| caller.finish().stdout).concat(), "ran\n");
}

#[test]
fn minimum_hold_time_does_not_repeat_a_job_that_the_nodes_have_forgotten() {
    let fleet = fleet(1);
    job(&fleet, &["--at-least", "30s"]).exits(7);

    fleet.server(0).restart().unwrap();
    job(&fleet, &["--at-least", "30s"]).exits(69);
}

#[test]
fn job_does_not_wait_for_nodes_that_are_down() {
    let fleet = fleet(3);
    fleet.iter().take(2).for_each(|server| server.kill());

    job(&fleet, &["--once-per", "1h"]).exits(69);
}
