//! `redlock elect` and `redlock observe`.

use std::iter;
use std::time::{Duration, Instant};

use redlock::testing::servers::RedisFleet;
use rustix::process::Signal;
use serde_json::Value;

use crate::processes::{is_alive, until_gone};
use crate::support::{
    Process, Sandbox, configured, eventually, finish, fleet, has_key, on, redlock, side_by_side,
};

/// A command that prints the name and the epoch, and exits with 3 when stdin is closed.
const LEAD: &[&str] = &["a", "sh", "-c", "echo $REDLOCK_NAME $REDLOCK_FENCING_TOKEN; read go; exit 3"];

fn epoch(line: &str) -> u64 {
    line.strip_prefix("a ").unwrap().parse().unwrap()
}

#[test]
fn candidates_lead_one_after_another() {
    let sandbox = Sandbox::new();
    let mut first = Process::start(sandbox.redlock("elect", LEAD));
    let first_epoch = epoch(&first.line());
    let lead = "echo $REDLOCK_NAME $REDLOCK_FENCING_TOKEN; exec sleep 1000";
    let mut second = Process::start(sandbox.redlock("elect", &["a", "sh", "-c", lead]));
    assert!(!sandbox.is_free("a"), "the leadership is the lock of that name");
    let status =
        finish(sandbox.redlock("status", &["a"])).prints(&format!("(sh, leader with epoch {first_epoch})"));
    assert!(!status.stdout.contains("read go"), "arguments may be secrets: {status}");
    first.close_stdin();
    first.finish().exits(3);
    assert!(epoch(&second.line()) > first_epoch);
    second.signal(Signal::TERM);
    second.finish().exits(143);
    assert!(sandbox.is_free("a"), "it has resigned");
}

#[test]
fn restart_campaigns_again_until_stopped() {
    let sandbox = Sandbox::new();
    let script = "echo run; test -e again && exec sleep 1000; touch again";
    let mut elect = Process::start(sandbox.redlock("elect", &["--restart", "a", "sh", "-c", script]));
    assert_eq!([elect.line(), elect.line()], ["run", "run"]);
    elect.signal(Signal::INT);
    elect.finish().exits(130);
    assert!(sandbox.is_free("a"));
}

/// Starts a candidate without a wait queue, whose command is killed in each term.
fn killed_leader(fleet: &RedisFleet, arguments: &[&str]) -> Process {
    let settings = "waitQueue = false\nexpiration = '4s'\ntakeoverDelay = '2s'";
    let mut command = configured(&fleet.urls(), settings, arguments);
    command.args(["-v", "a", "sh", "-c", "echo leading; kill -KILL $$"]);

    let mut leader = Process::start(command);
    assert_eq!(leader.line(), "leading");
    leader
}

fn is_kept(fleet: &RedisFleet) -> bool {
    has_key(fleet.server(0), "redlock:a")
}

#[test]
fn failed_leader_does_not_campaign_while_its_keys_expire() {
    let fleet = fleet(1);
    let mut leader = killed_leader(&fleet, &["elect", "--restart"]);
    leader.wait_for_stderr("the leadership is left to expire");

    // Read the time first, so that the key expires no earlier than that.
    let mut last_seen = Instant::now();
    eventually("the key has expired", || {
        let now = Instant::now();
        let is_gone = !is_kept(&fleet);
        if !is_gone {
            last_seen = now;
        }
        is_gone
    });

    assert_eq!(leader.line(), "leading", "the only candidate leads again");
    assert!(last_seen.elapsed() >= Duration::from_millis(500), "the others have had no turn");
}

#[test]
fn failed_leader_without_a_wait_queue_exits_only_when_its_keys_are_gone() {
    side_by_side(["elect", "run"], |subcommand| {
        let fleet = fleet(1);
        killed_leader(&fleet, &[subcommand]).finish().exits(137).reports("so that a standby can take over");
        assert!(!is_kept(&fleet), "{subcommand}");
    });
}

#[test]
fn killed_job_exits_at_once_if_it_has_a_time_limit_or_an_outer_lock() {
    let limited = ["run", "--max-time", "60"];
    let nested = ["run", "--wait", "60", "outer", "--", env!("CARGO_BIN_EXE_redlock"), "run"];

    for arguments in [&limited[..], &nested] {
        let fleet = fleet(1);
        killed_leader(&fleet, arguments).finish().exits(137);
        assert!(is_kept(&fleet), "{arguments:?}");
    }
}

#[test]
fn leader_that_has_failed_its_check_passes_the_probe_until_it_exits() {
    let fleet = fleet(1);
    let sandbox = Sandbox::new();
    let health = sandbox.path("health");
    let health = health.to_str().unwrap();
    let mut command = configured(&fleet.urls(), "waitQueue = false\ntakeoverDelay = '20s'", &["elect"]);
    command.args(["--check=false", "--check-interval=0.1", "--health-file", health, "a", "sleep", "100"]);

    let leader = Process::start(command);
    leader.wait_for_stderr("so that a standby can take over");
    let is_healthy = || finish(redlock(["elect", "--probe", health])).code == Some(0);
    eventually("the probe passes", is_healthy);

    leader.signal(Signal::TERM);
    leader.finish().exits(75);
    assert!(!is_healthy());
}

#[test]
fn signal_ends_the_wait_of_a_failed_leader() {
    let fleet = fleet(1);
    let leader = killed_leader(&fleet, &["elect", "--takeover-delay", "25s"]);
    leader.wait_for_stderr("so that a standby can take over");

    leader.signal(Signal::TERM);
    leader.finish().exits(137);
    assert!(is_kept(&fleet));
}

#[test]
fn deposed_leader_stops_its_command_and_campaigns_again() {
    let fleet = fleet(3);
    let script = "trap '' TERM; echo $$; while :; do sleep 1000; done";
    let mut elect = Process::start(on(&fleet, &["elect", "a", "bash", "-c", script]));
    let first = elect.number();
    for server in &fleet {
        server.command(&["SET", "redlock:a", "somebody else", "PX", "60000"]).unwrap();
    }
    until_gone(&[first]);
    fleet.iter().for_each(|server| drop(server.command(&["DEL", "redlock:a"]).unwrap()));
    let second = elect.number();
    assert!(second != first && is_alive(second));
}

#[test]
fn every_change_of_the_leader_is_observed() {
    let sandbox = Sandbox::new();
    let mut observer = Process::start(sandbox.redlock("observe", &["a"]));
    let mut json_observer = Process::start(sandbox.redlock("observe", &["--json", "a"]));
    let mut object = || serde_json::from_str::<Value>(&json_observer.line()).unwrap();
    assert_eq!(observer.line(), "no leader");
    assert_eq!(object()["event"], "no_leader");
    let once = || finish(sandbox.redlock("observe", &["--once", "--json", "a"]));
    assert_eq!(once().exits(1).json()["event"], "no_leader");

    let leader = sandbox.redlock("elect", &[&["--value", "http://here"], LEAD].concat());
    let mut leader = Process::start(leader);
    let epoch = epoch(&leader.line());

    // The leader may be seen before it has proclaimed its value.
    let line = iter::repeat_with(|| observer.line()).take(2).find(|line| line.ends_with(": http://here"));
    assert!(
        line.is_some_and(|line| line.starts_with("leader: ") && line.contains(&format!("epoch {epoch}")))
    );
    let seen = iter::repeat_with(object).take(2).find(|object| object["value"] == "http://here").unwrap();
    assert_eq!((&seen["event"], &seen["epoch"]), (&"leader".into(), &epoch.into()));

    assert_eq!(once().exits(0).json()["value"], "http://here");
    finish(sandbox.redlock("list", &[])).prints(&format!("leader with epoch {epoch}, value http://here)"));
    let status = finish(sandbox.redlock("status", &["--json", "a"])).json();
    assert_eq!(status["locks"][0]["leader"]["value"], "http://here");

    leader.close_stdin();
    leader.finish().exits(3);
    assert_eq!(observer.line(), "no leader");
}

#[test]
fn observer_exits_on_a_closed_pipe() {
    let sandbox = Sandbox::new();
    let (mut reader, writer) = std::io::pipe().unwrap();
    let mut observer = Process::spawn(sandbox.redlock("observe", &["a"]).stdout(writer));
    std::io::Read::read_exact(&mut reader, &mut [0; "no leader\n".len()]).unwrap();
    drop(reader);
    assert!(observer.wait().success());
}

#[test]
fn takeover_delay_keeps_the_key_beyond_its_ttl() {
    let sandbox = Sandbox::new();
    finish(configured(&[sandbox.nodes()], "takeoverDelay = '365d'", &["elect", "a", "true"]))
        .exits(78)
        .reports("shorten them by 10s");
    let mut leader = Process::start(sandbox.redlock("elect", &["--takeover-delay", "10m"]).args(LEAD));
    leader.line();
    let status = finish(sandbox.redlock("status", &["--json", "a"])).json();
    assert!(status["locks"][0]["remaining_ms"].as_u64().unwrap() > 600_000, "{status:#}");
}

#[test]
fn candidate_fails_when_node_settings_change() {
    let fleet = fleet(3);
    let mut leader =
        Process::start(on(&fleet, &[&["elect", "--log", "text", "--max-ttl", "30"], LEAD].concat()));
    leader.line();
    finish(on(&fleet, &["init", "--yes", "--force", "--max-ttl", "60"])).exits(0);
    eventually("it has ended", || !is_alive(leader.pid()));
    let ended = leader.finish().exits(78).reports("WARN redlock::command: the lock ");
    ended.reports("ERROR redlock::command: this candidate cannot win: ").reports("maxExpiration");
}

#[test]
fn standby_warns_of_a_missing_program() {
    let sandbox = Sandbox::new();
    let mut leader = crate::processes::hold(&sandbox);
    let standby = Process::start(sandbox.redlock("elect", &["a", "./service"]));
    standby.wait_for_stderr("will fail when it leads: ./service is not an executable file; install it");
    std::os::unix::fs::symlink("/bin/true", sandbox.path("service")).unwrap();
    leader.close_stdin();
    standby.finish().exits(0);
}

#[test]
fn verbose_standby_names_each_leader() {
    let fleet = fleet(1);
    let candidate = |options: &[&str]| Process::start(on(&fleet, &[&["elect"], options, LEAD].concat()));
    let named = |leader: &mut Process| format!(" pid {}, epoch {}", leader.pid(), epoch(&leader.line()));

    let mut first = candidate(&["-v"]);
    let first_leads = named(&mut first);
    let mut second = candidate(&[]);
    eventually("the second one waits", || {
        finish(on(&fleet, &["status", "--json", "a"])).json()["locks"][0]["waiters"] == 1
    });

    let standby = candidate(&["-v"]);
    standby.wait_for_stderr(&first_leads);
    first.close_stdin();
    standby.wait_for_stderr(&named(&mut second));

    assert!(!first.finish().stderr.contains("the leader is"), "a leader does not wait for itself");
    assert!(!second.stderr().contains("the leader is"), "it is not verbose");
}
