//! `redlock demo` with real servers, and what is left when it is stopped.

use std::fs;
use std::path::Path;
use std::process::Command;

use redlock::testing::servers::{RedisServer, redis_program};
use redlock_testkit::child::path_with;
use rustix::process::Signal;

use crate::processes::{is_alive, send, until_gone};
use crate::support::{Finished, Process, Sandbox, eventually, finish, redlock};

/// So many increments that the demo does not end while a test looks at it.
const ENDLESS: [&str; 4] = ["--rounds", "10000", "--limit", "300"];

fn demo(options: &[&str]) -> Finished {
    finish(redlock(["demo"]).args(options))
}

fn verdict(ran: &Finished) -> &str {
    ran.stdout.lines().last().unwrap()
}

#[test]
fn demo_survives_two_of_five_servers_killed() {
    // Like Redis 8, this server refuses a locale that is not installed.
    let sandbox = Sandbox::new();
    let install = r#"printf '#!/bin/sh\n[ -z "$LANG" ] && echo >>"$0.log" && exec "$REAL_SERVER" "$@"' >redis-server
                     chmod +x redis-server"#;
    finish(Command::new("sh").args(["-ec", install]).current_dir(sandbox.path(""))).exits(0);
    let mut demo = redlock(["demo"]);
    demo.env("PATH", path_with(sandbox.path("redis-server"))).env("REAL_SERVER", redis_program().unwrap());

    let ran = finish(demo.env("LANG", "xx_XX.UTF-8"))
        .exits(0)
        .prints("counter  100, expected 100")
        .prints("holds    100, 0 of them overlapping")
        .prints("node 1 killed after 25 of 100 increments")
        .prints("node 2 killed after 50 of 100 increments")
        .prints("\nnode  address");
    assert!(verdict(&ran).starts_with("OK: "), "{ran}");
    assert!(!ran.stdout.contains(['\x1b', '\r']), "a pipe gets plain text: {ran}");
    assert_eq!(fs::read_to_string(sandbox.path("redis-server.log")).unwrap().lines().count(), 5);
}

#[test]
fn json_goes_to_stdout_and_progress_to_stderr() {
    let ran = demo(&["--json", "--contenders=7", "--rounds=6", "--processes=3", "--nodes=3"]).exits(0);
    assert_eq!(ran.stderr.matches(" killed after ").count(), 1, "{ran}");

    let result = ran.json();
    assert_eq!((&result["ok"], &result["overlaps"]), (&true.into(), &0.into()), "{result}");
    assert_eq!((&result["counter"], &result["expected"]), (&42.into(), &42.into()), "{result}");
    assert_eq!(result["nodes"][0]["state"], "killed", "{result}");
    assert_eq!(result["nodes"][2]["state"], "up", "{result}");
    // Each process needs the grants of a majority at least once. It hands the lock on to its own
    // contenders.
    let granted = result["nodes"].as_array().unwrap().iter().map(|node| node["granted"].as_u64().unwrap());
    assert!(granted.sum::<u64>() >= 6, "{result}");
}

#[test]
fn nodes_in_the_process_need_no_redis() {
    let nowhere = tempfile::tempdir().unwrap();
    let ran = finish(redlock(["demo", "--in-process"]).env("PATH", nowhere.path())).exits(0);
    let ran = ran.prints("In-process nodes instead of Redis servers").prints("counter  100, expected 100");
    assert_eq!(ran.stdout.matches(" cut off after ").count(), 2, "{ran}");
}

#[test]
fn without_the_lock_increments_are_lost_and_the_demo_fails() {
    for nodes in [&["--nodes", "1"][..], &["--in-process"]] {
        let ran = demo(&[&["--without", "lock"], nodes].concat()).exits(1).prints("overlapped");
        assert!(verdict(&ran).starts_with("FAILED: the counter is "), "{ran}");
    }
}

#[test]
fn worker_refuses_a_foreign_server() {
    let server = RedisServer::start().unwrap();
    let keys = server.command(&["DBSIZE"]).unwrap();
    let sandbox = Sandbox::new();
    let mut worker =
        redlock(["demo-worker", "--first=0", "--contenders=1", "--rounds=1", "--without=quarantine"]);
    worker.arg("--counter").arg(sandbox.write("counter", "0")).arg(server.url());
    let event = Process::start(worker).line();
    assert!(event.starts_with("failed") && event.contains("WRONGPASS"), "{event}");
    assert_eq!(server.command(&["DBSIZE"]).unwrap(), keys);
}

#[test]
#[ignore = "second tier: needs much CPU time"]
fn demo_times_out_without_a_majority() {
    let ran = demo(&["--nodes", "3", "--kill", "2", "--limit", "3"]).exits(1);
    ran.prints("0 of them overlapping").prints("not finished after 3 s");
}

#[test]
#[ignore = "second tier: needs much CPU time"]
fn ended_demo_leaves_no_process_or_directory() {
    for (signal, code) in
        [(Signal::INT, Some(130)), (Signal::TERM, Some(143)), (Signal::HUP, Some(129)), (Signal::KILL, None)]
    {
        let Demo { process, servers, workers, counter } = Demo::start(&ENDLESS);
        process.signal(signal);
        assert_eq!(process.finish().code, code);
        until_gone(&[servers, workers].concat());
        eventually("the counter is removed", || !Path::new(&counter).parent().unwrap().exists());
    }
}

#[test]
#[ignore = "second tier: needs real time"]
fn a_worker_that_dies_is_named_and_the_others_finish() {
    let demo = Demo::start(&["--contenders", "10", "--rounds", "100", "--processes", "2"]);
    let victim = demo.workers[0];
    send(victim, Signal::KILL);
    let ran = demo.process.finish().exits(1);
    let ran = ran.prints(&format!("worker 1 (pid {victim}): ended early (signal: 9"));
    let (before, _) = verdict(&ran).split_once(" of 1000 increments were made").unwrap();
    assert!(before.starts_with("FAILED: "), "{ran}");
    let made: u32 = before.rsplit(' ').next().unwrap().parse().unwrap();
    assert!(made >= 500, "{ran}");
}

#[test]
#[ignore = "second tier: needs much CPU time"]
fn dead_and_hung_workers_are_named() {
    let demo = Demo::start(&["--rounds", "10000", "--limit", "10"]);
    let victim = demo.workers[2];
    send(victim, Signal::STOP);
    send(demo.workers[0], Signal::KILL);
    let ran = demo.process.finish().exits(1);
    let ran = ran.prints(&format!("worker 1 (pid {}): ended early (signal: 9", demo.workers[0]));
    ran.prints(&format!("worker 3 (pid {victim}): not finished after 10 s"));
    until_gone(&demo.workers);
}

/// A running demo.
struct Demo {
    process: Process,
    servers: Vec<i32>,
    workers: Vec<i32>,
    counter: String,
}

impl Demo {
    /// Returns once the contenders are counting.
    fn start(options: &[&str]) -> Self {
        let mut process = Process::start(redlock(["demo"]).args(options));
        let (mut servers, mut workers) = (Vec::new(), Vec::new());
        let counter = loop {
            let line = process.line();
            match line.split_whitespace().collect::<Vec<_>>()[..] {
                ["node", _, _, "redis-server,", "pid", pid] => servers.push(pid.parse().unwrap()),
                ["workers", "pid", ref pids @ ..] => {
                    workers.extend(pids.iter().map(|pid| pid.parse::<i32>().unwrap()))
                }
                ["counter", ..] => break line.trim().trim_start_matches("counter").trim_start().to_owned(),
                _ => {}
            }
        };
        assert!(servers.len() == 5 && workers.len() >= 2 && workers.iter().copied().all(is_alive));
        let is_counting = || fs::read_to_string(&counter).is_ok_and(|text| text.trim() > "0000000000");
        eventually("the contenders are counting", is_counting);
        Self { process, servers, workers, counter }
    }
}
