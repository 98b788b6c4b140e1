//! Nodes that are down or refuse when the command starts or ends.

use redlock::testing::servers::{RedisFleet, RedisServer};

use crate::support::{Finished, Process, Sandbox, finish, fleet, holding, on, unguarded, wrapped};

fn run(fleet: &RedisFleet, options: &[&str]) -> Finished {
    finish(on(fleet, &[&["run"], options, &["a", "echo", "done"]].concat()))
}

#[test]
fn limited_wait_starts_without_a_quorum_and_says_why() {
    let fleet = RedisFleet::start(3).unwrap();
    fleet.iter().take(2).for_each(RedisServer::kill);
    let waiting = Process::start(unguarded(&fleet, &["run", "-v", "-w", "1000", "a", "echo", "done"]));
    let dead = [0, 1].map(|index| fleet.server(index).address()).join(" and ");
    let expected = format!("redlock: waits: 2 of 3 nodes are needed, 1 answers: {dead} refuse connections");
    waiting.wait_for_stderr(&expected);
    fleet.iter().take(2).for_each(|server| server.restart().unwrap());
    assert_eq!(waiting.finish().exits(0).reports("redlock: released").stdout, "done\n");
}

#[test]
fn missing_quorum_exits_69() {
    let fleet = fleet(3);
    fleet.server(0).kill();
    run(&fleet, &[]).exits(0);
    fleet.server(1).kill();
    for options in [&[][..], &["-n"], &["-w", "0"], &["-w", "0.5"]] {
        let ran = run(&fleet, options).exits(69).reports(&fleet.server(0).address());
        assert_eq!(ran.stdout, "", "{options:?}");
    }
}

#[test]
fn key_of_the_wrong_type_exits_78_at_once() {
    let fleet = fleet(3);
    for server in fleet.iter().take(2) {
        server.command(&["HSET", "redlock:a", "4e3f:1", "1"]).unwrap();
    }
    for options in [&[][..], &["-n"], &["-w", "1000"]] {
        let ran = run(&fleet, options).exits(78).reports("a value that is not a lock");
        assert_eq!(ran.stdout, "", "{options:?}");
    }
}

#[test]
fn candidate_names_an_outage() {
    let fleet = fleet(1);
    fleet.server(0).kill();
    let candidate = Process::start(on(&fleet, &["elect", "a", "true"]));
    candidate.wait_for_stderr(&format!("{} refuses connections", fleet.server(0).address()));
}

#[test]
fn lack_of_file_descriptors_is_named() {
    let fleet = fleet(3);
    let limited = |limit: u32, subcommand| {
        wrapped(&["prlimit", &format!("--nofile={limit}")], &on(&fleet, &[subcommand, "a", "true"]))
    };
    for limit in [6, 14, 15, 16] {
        let ran = finish(limited(limit, "run")).reports("open files");
        assert!(matches!(ran.code, Some(69 | 75 | 78)), "{ran}");
    }
    Process::start(limited(16, "elect")).wait_for_stderr("open files");
}

#[test]
fn lack_of_file_descriptors_is_no_wrong_setting() {
    let sandbox = Sandbox::new();
    let limited = |limit: u32, command| finish(wrapped(&["prlimit", &format!("--nofile={limit}")], &command));
    for limit in 5..9 {
        limited(limit, sandbox.redlock("status", &[])).exits(1).reports("open files");
    }
    for limit in 15..25 {
        let ran =
            limited(limit, sandbox.run(&["-n", "--metrics-file", "a.prom", &format!("job-{limit}"), "true"]));
        assert!(matches!(ran.code, Some(0 | 69 | 75)) && !ran.stderr.contains("panicked"), "{ran}");
    }
}

#[test]
fn unconfirmed_release_gets_one_line() {
    for (subcommand, dead, lines) in [("run", 1, 0), ("run", 2, 1), ("elect", 2, 1)] {
        let fleet = fleet(3);
        let mut job = holding(on(&fleet, &[subcommand, "--ttl", "30"]));
        fleet.iter().take(dead).for_each(RedisServer::kill);
        job.say("go");
        let ran = job.finish().exits(0);
        assert_eq!(ran.stderr.matches("may stay until it expires").count(), lines, "{ran}");
    }
}

#[test]
fn unconfirmed_release_describes_each_node_once() {
    for subcommand in ["run", "elect"] {
        let fleet = fleet(3);
        fleet.server(0).kill();
        let mut job = holding(on(&fleet, &[subcommand, "-v", "--ttl", "30"]));
        fleet.server(1).kill();
        job.say("go");
        let ran =
            job.finish().exits(0).reports(&format!("{}: did not have the lock", fleet.server(0).address()));
        assert_eq!(ran.stderr.matches("the release of").count(), 1, "{ran}");
        // The result can be certain before the last node replies.
        let says = |state| ran.stderr.contains(&format!("{}: {state}", fleet.server(2).address()));
        assert!(says("released") || says("no reply yet"), "{ran}");
    }
}
