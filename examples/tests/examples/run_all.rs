//! Runs every example and checks its output.

use std::collections::BTreeMap;
use std::process::Command;

use redlock::testing::servers::{MemcachedServer, RedisFleet, RedisServer, redis_is_installed};
use redlock_testkit::child::{Finished, Process, finish};
use redlock_testkit::exclusion::{self, Hold};
use rustix::process::Signal;

use crate::{client, fleet};

/// Runs an example successfully on servers that it starts itself.
fn run(program: &str) -> Finished {
    assert!(
        redis_is_installed(),
        "the examples need a redis-server or valkey-server on PATH; ./run-tests installs one"
    );
    succeed(&mut Command::new(program))
}

/// An example with `REDLOCK_NODES`.
fn on_nodes(program: &str, nodes: &str) -> Command {
    let mut command = Command::new(program);
    command.env("REDLOCK_NODES", nodes);
    command
}

fn succeed(command: &mut Command) -> Finished {
    finish(command).exits(0)
}

trait Lines {
    /// Fails unless stdout has lines that contain these texts, in this order.
    fn prints_in_order(&self, lines: &[&str]);
}

impl Lines for Finished {
    #[track_caller]
    fn prints_in_order(&self, lines: &[&str]) {
        let mut rest = self.stdout.lines();
        for line in lines {
            assert!(rest.any(|printed| printed.contains(line)), "no {line:?} in this order: {self}");
        }
    }
}

#[test]
fn first_lock_runs_its_work_and_releases() {
    let servers = RedisFleet::start(3).unwrap();
    let locks = client(&servers.urls()).init_blocking().unwrap();

    let ran = succeed(&mut on_nodes(env!("CARGO_BIN_EXE_first_lock"), &servers.urls().join(",")));

    ran.prints_in_order(&["only one process at a time gets here"]);
    assert!(locks.lock("report").try_acquire().unwrap().is_some());
}

#[test]
fn first_leader_finishes_its_step_and_hands_over() {
    let servers = fleet();
    let start = || Process::start(on_nodes(env!("CARGO_BIN_EXE_first_leader"), &servers.urls().join(",")));
    let leader = start();
    leader.wait_for_stdout("starting a job");
    let standby = start();

    leader.signal(Signal::TERM);

    let stopped = leader.finish().exits(0);
    assert!(stopped.stdout.ends_with("finished it\n"), "{stopped}");
    standby.wait_for_stdout("starting a job");
}

#[test]
fn due_redis_counts_to_the_number_of_tasks() {
    let ran = run(env!("CARGO_BIN_EXE_due_redis"));
    ran.prints_in_order(&["nodes: 1 started", "total   : 100", "counter : 100", "latency : "]);
}

#[test]
fn due_redis_loads_an_unchanged_file() {
    let server = RedisServer::options().persistent().start().unwrap();
    let shipped = concat!(env!("CARGO_MANIFEST_DIR"), "/etc/etc.toml");
    let text = std::fs::read_to_string(shipped).unwrap().replace("127.0.0.1:6379", &server.address());
    let file = server.directory().join("etc.toml");
    std::fs::write(&file, text).unwrap();
    drop(client(&[server.admin_url()]).init_blocking().unwrap());
    let ran = succeed(Command::new(env!("CARGO_BIN_EXE_due_redis")).arg(file));
    ran.prints_in_order(&["total   : 100", "counter : 100"]);
    assert!(!ran.stdout.contains("nodes:"), "{}", ran.stdout);
}

#[test]
fn due_redis_explains_its_wait_on_a_new_server() {
    let server = RedisServer::start().unwrap();

    let example = Process::start(on_nodes(env!("CARGO_BIN_EXE_due_redis"), &server.address()));
    example.wait_for_stderr("is in quarantine for another ");
    example.wait_for_stderr("In development, `redlock init` skips it");

    drop(client(&[server.admin_url()]).init_blocking().unwrap());
    example.finish().exits(0).prints_in_order(&["counter : 100"]);
}

#[test]
#[ignore = "second tier: needs real time, for the default timeouts"]
fn quorum_lock_acquires_extends_and_releases() {
    let ran = run(env!("CARGO_BIN_EXE_quorum_lock"));
    ran.prints_in_order(&[
        "nodes: 5 started",
        "quorum: 3 of 5",
        "held: invoice:42",
        "valid for another ",
        "extended: true",
        "released",
    ]);
}

#[test]
#[ignore = "second tier: needs real time, for the default timeouts"]
fn try_lock_lets_the_loser_give_up() {
    let ran = run(env!("CARGO_BIN_EXE_try_lock"));
    ran.prints_in_order(&["winner: writes", "loser: somebody else writes it", "loser: has it after"]);
}

#[test]
#[ignore = "second tier: needs real time, for the default timeouts"]
fn shared_lock_lets_the_writer_in_after_three_readers() {
    run(env!("CARGO_BIN_EXE_shared_lock")).prints_in_order(&[
        "shared by 3 readers",
        "reader 3 is done",
        "the writer is alone",
    ]);
}

#[test]
#[ignore = "second tier: needs real time"]
fn semaphore_lets_three_workers_in_at_a_time() {
    let ran = run(env!("CARGO_BIN_EXE_semaphore"));
    for file in 0..10 {
        assert_eq!(ran.stdout.matches(&format!("importing file {file} as ")).count(), 1, "{}", ran.stdout);
    }
    ran.prints_in_order(&["at most 3 at a time"]);
}

#[test]
fn fenced_resource_refuses_a_late_write() {
    let ran = run(env!("CARGO_BIN_EXE_fenced_resource"));
    ran.prints_in_order(&[
        "first: reads 100",
        "second: reads 100",
        "first: wakes",
        "first: refused",
        "second: adds 20; the balance is 120",
    ]);
}

#[test]
#[ignore = "second tier: needs much CPU time"]
fn fenced_postgres_refuses_former_holders() {
    run(env!("CARGO_BIN_EXE_fenced_postgres")).prints_in_order(&[
        "the balance is 110",
        "former holder: refused",
        "scheduled jobs 4 to 6",
        "former leader: refused",
    ]);
}

#[test]
#[ignore = "second tier: needs real time"]
fn run_with_cancellation_cancels_the_work_when_the_servers_crash() {
    let ran = run(env!("CARGO_BIN_EXE_run_with_cancellation"));
    ran.prints_in_order(&[
        "step 3,",
        "three of five servers crash",
        "cleaning up",
        "lost: its validity ended",
    ]);
    assert!(!ran.stdout.contains("finished"), "{}", ran.stdout);
}

#[test]
#[ignore = "second tier: needs real time"]
fn leader_election_shows_both_leaders() {
    let ran = run(env!("CARGO_BIN_EXE_leader_election"));
    ran.prints_in_order(&[
        "nodes: 5 started",
        ": leads",
        ".example leads",
        ": stops, since the candidate is not eligible",
        "done",
    ]);
    for candidate in ["first", "second"] {
        for line in ["{}: leads", "watcher: http://{}.example leads", "{}: has retired"] {
            ran.prints_in_order(&[&line.replace("{}", candidate)]);
        }
    }
}

#[test]
#[ignore = "second tier: needs real time"]
fn shards_move_to_the_second_replica() {
    let ran = run(env!("CARGO_BIN_EXE_shards"));
    ran.prints_in_order(&[
        "web-0: serves shard",
        "all shards are served by web-0",
        "web-1: starts",
        "web-0: leaves shard",
        "web-1: serves shard",
        "all shards are served by web-0 and web-1",
        "done",
    ]);
}

#[test]
fn blocking_lets_one_thread_in_at_a_time() {
    let ran = run(env!("CARGO_BIN_EXE_blocking"));
    let turns: Vec<&str> = ran.stdout.lines().filter(|line| line.starts_with("worker ")).collect();
    assert_eq!(turns.len(), 6, "{}", ran.stdout);
    for turn in turns.chunks(2) {
        let worker = |line: &str| line.split(':').next().map(str::to_owned);
        assert!(turn[0].contains(": begins") && turn[1].ends_with(": ends"), "{}", ran.stdout);
        assert_eq!(worker(turn[0]), worker(turn[1]), "{}", ran.stdout);
    }
    ran.prints_in_order(&["done"]);
}

#[test]
fn in_process_lock_prevents_lost_updates() {
    let ran = succeed(&mut Command::new(env!("CARGO_BIN_EXE_in_process_lock")));
    ran.prints_in_order(&["without the lock: ", "with the lock: 1000 of 1000", "latency: "]);
    assert!(!ran.stdout.contains("without the lock: 1000 "), "{}", ran.stdout);
}

#[test]
fn in_process_trylock_lets_one_of_ten_in() {
    let ran = succeed(&mut Command::new(env!("CARGO_BIN_EXE_in_process_trylock")));
    ran.prints_in_order(&["1 of 10 had the lock"]);
    assert_eq!(ran.stdout.matches("lock failed").count(), 9, "{}", ran.stdout);
    assert_eq!(ran.stdout.matches("current counter 1\n").count(), 1, "{}", ran.stdout);
}

#[test]
fn process_wide_default_works_once_set() {
    let ran = run(env!("CARGO_BIN_EXE_process_wide_default"));
    ran.prints_in_order(&[
        "too early: no process-wide default is set: call redlock::set_default",
        "transfer: both accounts are locked",
        "report: written by a thread",
        "closed: 0 guards are open",
    ]);
}

#[test]
#[ignore = "second tier: needs real time"]
fn file_lock_survives_a_killed_holder() {
    let ran = succeed(&mut Command::new(env!("CARGO_BIN_EXE_file_lock")));
    ran.prints_in_order(&[
        "4 processes, 25 rounds each: the counter is 100",
        "a holder was killed (SIGKILL), token ",
        "the next one has the lock ",
    ]);
}

#[test]
fn due_memcache_counts_to_the_number_of_tasks() {
    let ran = succeed(&mut Command::new(env!("CARGO_BIN_EXE_due_memcache")));
    ran.prints_in_order(&["memcached: started", "total   : 100", "counter : 100", "latency : "]);
}

#[test]
fn due_memcache_loads_a_file_with_both_tables() {
    let server = MemcachedServer::start().unwrap();
    let shipped = |name| {
        let path = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("etc").join(name);
        std::fs::read_to_string(path).unwrap()
    };
    let both = [shipped("etc.toml"), shipped("memcache.toml")].join("\n");
    let text =
        format!("[lock]\ndefault = \"memcache\"\n{both}").replace("127.0.0.1:11211", &server.address());
    let file = server.directory().join("etc.toml");
    std::fs::write(&file, text).unwrap();
    drop(client(&[server.url()]).init_blocking().unwrap());
    succeed(Command::new(env!("CARGO_BIN_EXE_due_memcache")).arg(file))
        .prints_in_order(&["total   : 100", "counter : 100"]);
}

#[cfg(feature = "etcd")]
#[test]
#[ignore = "second tier: needs real time"]
fn etcd_keeps_the_lock_when_a_member_crashes() {
    let ran = succeed(&mut Command::new(env!("CARGO_BIN_EXE_etcd")));
    ran.prints_in_order(&[
        "three members",
        "held, valid",
        "one member crashes",
        "still held",
        "released; the next holder",
    ]);
}

#[test]
#[ignore = "second tier: needs real time"]
fn zookeeper_gives_waiters_rising_tokens() {
    let ran = succeed(&mut Command::new(env!("CARGO_BIN_EXE_zookeeper")));
    ran.prints_in_order(&[
        "three members",
        "held, valid",
        "one member crashes",
        "still held",
        "fencing tokens have risen",
    ]);
    assert_eq!(ran.stdout.matches(": has it").count(), 3, "{}", ran.stdout);
}

#[test]
#[ignore = "second tier: needs real time, for the default timeouts"]
fn mixed_quorum_survives_a_node_crash() {
    let ran = run(env!("CARGO_BIN_EXE_mixed_quorum"));
    ran.prints_in_order(&[
        "quorum: 2 of 3",
        "held, valid",
        "a Redis crashes",
        "extended by the other two",
        "held again",
    ]);
}

#[test]
#[ignore = "second tier: needs real time, for the default timeouts"]
fn nodes_can_be_given() {
    let fleet = fleet();
    let addresses: Vec<String> = fleet.iter().map(RedisServer::address).collect();
    let nodes = addresses.join(",");

    succeed(&mut on_nodes(env!("CARGO_BIN_EXE_quorum_lock"), &nodes)).prints_in_order(&[
        "nodes: 3 of REDLOCK_NODES",
        "quorum: 2 of 3",
        "released",
    ]);

    // A member of a quorum refuses a client that lists it alone.
    let single = RedisServer::start().unwrap();
    drop(client(&[single.admin_url()]).init_blocking().unwrap());
    succeed(&mut on_nodes(env!("CARGO_BIN_EXE_due_redis"), &single.address()))
        .prints_in_order(&["counter : 100"]);

    // The example must not kill servers that it has not started.
    succeed(&mut on_nodes(env!("CARGO_BIN_EXE_run_with_cancellation"), &nodes)).prints_in_order(&[
        "step 40",
        "cleaning up",
        "finished: 40 steps",
    ]);

    assert!(fleet.iter().all(RedisServer::is_running));
    assert_eq!(fleet.lock_keys().unwrap(), [const { Vec::<String>::new() }; 3], "keys left behind");
}

/// Fails unless the output has this many holds, one after the other, with rising tokens.
#[track_caller]
fn assert_turns(ran: &Finished, count: usize) {
    // Each hold lasts from the number of one line to that of another.
    let mut open = BTreeMap::new();
    let mut holds = Vec::new();
    for (number, line) in (0..).zip(ran.stdout.lines()) {
        match line.split_whitespace().collect::<Vec<_>>()[..] {
            [name, "holds", .., validity, "s,", "fencing", "token", token] => {
                assert!(validity.parse::<f64>().unwrap() > 0.0, "{ran}");
                open.insert(name, (number, token.parse().unwrap()));
            }
            [name, "releases", "it"] => {
                let (start, token) = open.remove(name).unwrap();
                holds.push(Hold { name: String::new(), time: start..number, token: Some(token) });
            }
            _ => {}
        }
    }
    assert_eq!((holds.len(), exclusion::check(&holds)), (count, Ok(())), "{ran}");
}

#[test]
fn quick_start_takes_turns_without_a_server() {
    let directory = tempfile::tempdir().unwrap();
    let mut command = Command::new("sh");
    // Both processes write to one pipe, which keeps the order of their lines.
    command.args(["-c", r#""$0" & "$0" && wait $!"#, env!("CARGO_BIN_EXE_quick_start")]);
    let ran = succeed(command.env("TMPDIR", directory.path()));
    assert_turns(&ran.prints("for this machine only"), 4);
}

#[test]
fn quick_start_has_directories_for_each_user() {
    let directory = tempfile::tempdir().unwrap();
    let mut command = Command::new("sh");
    let script = r#"HOME=/home/ann "$0" & HOME=/home/ben "$0" && wait $!"#;
    succeed(command.args(["-c", script, env!("CARGO_BIN_EXE_quick_start")]).env("TMPDIR", directory.path()));
    assert_eq!(directory.path().read_dir().unwrap().count(), 6);
}

#[test]
fn quick_start_runs_on_a_quorum() {
    let fleet = fleet();
    let [first, second, third] = [0, 1, 2].map(|node| fleet.server(node).address());
    let nodes = format!("{first},redis://{second},valkey://{third}");
    let ran = succeed(&mut on_nodes(env!("CARGO_BIN_EXE_quick_start"), &nodes));
    assert!(ran.stdout.starts_with("A lock needs the votes of 2 of 3 nodes."), "{ran}");
    assert_turns(&ran, 2);
}

#[test]
fn quick_start_on_a_new_server_advises_init() {
    let server = RedisServer::start().unwrap();
    let ran = finish(on_nodes(env!("CARGO_BIN_EXE_quick_start"), &server.address()));
    ran.exits(1).reports("redlock init");
}

#[test]
fn unreachable_nodes_are_named() {
    let server = RedisServer::start().unwrap();
    server.kill();
    let ran = finish(on_nodes(env!("CARGO_BIN_EXE_quorum_lock"), &server.address()));
    ran.exits(1).reports("no quorum").reports(&server.address());
}
