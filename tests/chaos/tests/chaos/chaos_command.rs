//! Runs the `redlock-chaos` binary, and checks its exit codes, its report and its cleanup.

use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::path::Path;
use std::process::Command;

use redlock::testing::servers::{RedisFleet, RedisServer};
use redlock_testkit::child::{Finished, Process, finish};
use redlock_testkit::support::eventually;
use rustix::process::{Pid, Signal, test_kill_process};

fn chaos(arguments: &[&str], folder: &Path) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_redlock-chaos"));
    command.args(arguments).current_dir(folder);
    if arguments.contains(&"--for") {
        // A run of a few seconds on a busy machine may have no handover during a fault.
        command.args(["--min-handovers", "0"]);
    }
    command
}

fn run(arguments: &[&str], folder: &Path) -> (Option<i32>, String, String) {
    let Finished { code, stdout, stderr, .. } = finish(chaos(arguments, folder));
    println!("{stdout}\n{stderr}");
    (code, stdout, stderr)
}

const BRIEF: [&str; 8] = ["--clients", "2", "--nodes", "3", "--for", "4s", "--ttl", "1s"];

#[test]
#[ignore = "second tier: depends on chance"]
fn passed_run_writes_report_and_history() {
    let folder = tempfile::tempdir().unwrap();
    let arguments =
        [&BRIEF[..], &["--seed", "7", "--history", "h.jsonl", "--faults", "kill,partition"]].concat();
    let (code, stdout, _) = run(&arguments, folder.path());
    assert_eq!(code, Some(0));
    assert!(stdout.starts_with("PASSED"), "{stdout}");
    let report = fs::read_to_string(folder.path().join("chaos-7.html")).unwrap();
    assert!(report.contains("<h1>Passed</h1>") && report.contains("<h2>Leaders</h2>"));
    assert!(stdout.contains(" terms of 2 clients, "), "{stdout}");
    assert!(fs::read_to_string(folder.path().join("h.jsonl")).unwrap().lines().count() > 10);
}

#[test]
#[ignore = "second tier: depends on chance"]
fn locks_survive_node_maintenance() {
    let folder = tempfile::tempdir().unwrap();
    let operators = ["--faults", "outage,backup,replica,full", "--nodes", "3", "--clients", "3"];
    let brief = ["--for", "14s", "--ttl", "1s", "--seed", "5"];
    let (code, stdout, _) = run(&[&operators[..], &brief].concat(), folder.path());
    assert_eq!(code, Some(0));
    assert!(stdout.starts_with("PASSED"), "{stdout}");
    for kind in ["outage", "backup", "replica", "full"] {
        assert!(stdout.contains(&format!(" {kind}")), "{kind}: {stdout}");
    }
}

#[track_caller]
fn assert_passes_on(fleet: &str, server: &str) {
    let folder = tempfile::tempdir().unwrap();
    // The timeouts follow the TTL, and these servers on a busy machine need long ones.
    let ttl = if fleet == "file" { "1s" } else { "4s" };
    let brief = ["--clients", "3", "--for", "5s", "--ttl", ttl, "--seed", "5"];
    let (code, stdout, _) = run(&[&["--fleet", fleet], &brief[..]].concat(), folder.path());
    assert_eq!(code, Some(0));
    assert!(stdout.starts_with("PASSED") && stdout.contains(&format!("({fleet}, {server}")), "{stdout}");
    assert!(!stdout.contains("not exercised  0 locks acquired"), "{stdout}");
    let report = fs::read_to_string(folder.path().join("chaos-5.html")).unwrap();
    assert!(report.contains("<h1>Passed</h1>") && report.contains(server));
}

#[test]
#[ignore = "second tier: depends on chance"]
fn short_random_run_passes_on_memcached() {
    assert_passes_on("memcached", "memcached 1.");
}

#[test]
#[ignore = "second tier: depends on chance"]
fn short_random_run_passes_on_etcd() {
    assert_passes_on("etcd", "etcd 3.");
}

#[test]
#[ignore = "second tier: depends on chance"]
fn short_random_run_passes_on_zookeeper() {
    assert_passes_on("zookeeper", "zookeeper 3.");
}

#[test]
#[ignore = "second tier: depends on chance"]
fn short_random_run_passes_on_files() {
    assert_passes_on("file", "files of this machine");
}

#[test]
#[ignore = "second tier: depends on chance"]
fn built_in_clients_survive_a_sentinel_failover() {
    let folder = tempfile::tempdir().unwrap();
    let arguments =
        ["--fleet", "sentinel", "--faults", "promote", "--clients", "2", "--for", "3s", "--ttl", "2s"];
    let (code, stdout, stderr) = run(&[&arguments[..], &["--seed", "1"]].concat(), folder.path());
    assert_eq!(code, Some(0));
    assert!(stdout.contains("3 sentinels") && stdout.contains("1 promote"), "{stdout}");
    assert!(!stderr.contains("injection failed"));
}

/// The run ends at its first violation, usually after a few seconds.
#[test]
#[ignore = "second tier: depends on chance"]
fn disabled_safeguard_causes_a_reported_violation() {
    let folder = tempfile::tempdir().unwrap();
    let arguments = "--clients 5 --nodes 3 --names 1 --for 4m --ttl 1s --seed 3 --fail-fast \
                     --without release_owner_check --faults client-pause,delay --report r.html";
    let (code, stdout, _) = run(&arguments.split(' ').collect::<Vec<_>>(), folder.path());
    assert_eq!(code, Some(1));
    assert!(stdout.starts_with("FAILED") && stdout.contains("two holders of chaos-"), "{stdout}");
    assert!(fs::read_to_string(folder.path().join("r.html")).unwrap().contains("two holders of chaos-"));
}

#[test]
#[ignore = "second tier: depends on chance"]
fn existing_servers_keep_their_data() {
    let folder = tempfile::tempdir().unwrap();
    let rights = "~redlock-chaos:* ~#redlock:* +@all";
    let fleet = RedisFleet::start_with(3, &RedisServer::options().rights(rights)).unwrap();
    for server in &fleet {
        server.command(&["SET", "somebody's", "1"]).unwrap();
    }

    let urls = fleet.urls().join(",");
    let (code, stdout, stderr) =
        run(&["--fleet", &urls, "--clients", "2", "--for", "4s", "--ttl", "1s"], folder.path());
    assert_eq!(code, Some(0));
    assert!(stdout.contains("acquired"), "{stdout}");

    for server in &fleet {
        let keys = server.keys().unwrap();
        assert!(keys.iter().all(|key| key == "somebody's" || key.starts_with("#redlock:")), "{keys:?}");
    }

    let report = fs::read_dir(folder.path()).unwrap().next().unwrap().unwrap().path();
    let password = urls.split("locker:").nth(1).unwrap().split('@').next().unwrap();
    for text in [stdout, stderr, fs::read_to_string(report).unwrap()] {
        assert!(!text.contains(password), "a password is in it");
    }
}

#[test]
fn subcommands_ignore_case_and_padding() {
    let folder = tempfile::tempdir().unwrap();
    for arguments in [
        &["scenarios", "--list", "--fleet", "Process,", "--without", "QUARANTINE\r", "Amnesia "][..],
        // Values are parsed before --help is reached.
        &["simulate", "--plan=MIXED", "--seeds=1\r", "--from=2 ", "--help"],
        &["model", "--without=Quarantine", "--help"],
        &["mutants", "--seeds=1 ", "--help"],
        &["soak", "--for=30S", "--help"],
        &["hold", "--token=7\r", "--help"],
    ] {
        assert_eq!(run(arguments, folder.path()).0, Some(0), "{arguments:?}");
    }
}

#[test]
fn scenario_list_fits_100_columns() {
    let (_, stdout, _) = run(&["scenarios", "--list"], Path::new("."));
    assert!(stdout.contains("amnesia") && stdout.lines().all(|line| line.chars().count() <= 100));
}

#[test]
#[ignore = "second tier: needs real time"]
fn results_fit_100_columns() {
    let folder = tempfile::tempdir().unwrap();
    let script = r#""$(command -v redis-cli || echo valkey-cli)" -u $REDLOCK_NODES SET job $$ PX 60000
        redlock-chaos hold job -- sleep 0.3"#;
    for (options, code, part) in [
        ("--clients=3 --for=3m --fail-fast", 1, "Cause: client"),
        ("--clients=1 --for=5s --min-handovers=0", 0, "Not tested: lock renewal"),
        ("--clients=1 --for=5s", 2, "use --clients 2"),
    ] {
        let common = ["--seed=1", "--nodes=1", "--faults=delay", "--", "sh", "-c", script];
        let (found, stdout, _) = run(&options.split(' ').chain(common).collect::<Vec<_>>(), folder.path());
        assert_eq!(found, Some(code));
        assert!(stdout.split_whitespace().collect::<Vec<_>>().join(" ").contains(part));
        assert!(stdout.lines().all(|line| line.chars().count() <= 100 || line.starts_with("  repeat")));
    }
}

#[test]
#[ignore = "second tier: needs real time"]
fn failed_client_ends_the_run_with_its_error() {
    let folder = tempfile::tempdir().unwrap();
    // Another client of these servers has set a different maxExpiration.
    let fleet = RedisFleet::start(3).unwrap();
    let urls = fleet.admin_urls();
    let others = redlock::Locks::builder().nodes(urls.clone()).max_ttl(std::time::Duration::from_secs(30));
    let others = futures::executor::block_on(others.init()).unwrap();
    let arguments = ["--clients", "1", "--for", "300s", "--ttl", "1s", "--fleet", &urls.join(",")];
    let (code, _, stderr) = run(&arguments, folder.path());
    drop(others);
    assert_eq!(code, Some(2));
    assert!(stderr.contains("maxExpiration") && stderr.contains("exited with the error above"), "{stderr}");
}

#[test]
#[ignore = "second tier: depends on chance"]
fn interrupted_run_writes_its_report() {
    let folder = tempfile::tempdir().unwrap();
    let arguments = ["--clients", "2", "--nodes", "3", "--for", "300s", "--ttl", "1s", "--report", "r.html"];
    let tool = Process::start(chaos(&arguments, folder.path()));
    eventually("a fault is injected", || ["kill", "pause"].iter().any(|kind| tool.stderr().contains(kind)));
    tool.signal(Signal::INT);
    tool.finish().exits(0);
    assert!(folder.path().join("r.html").exists());
}

#[test]
#[ignore = "second tier: depends on chance"]
fn a_run_that_is_killed_leaves_no_client_behind() {
    let folder = tempfile::tempdir().unwrap();
    let arguments =
        ["--clients", "2", "--nodes", "1", "--for", "300s", "--faults", "client-pause", "--ttl", "1s"];
    let mut tool = Process::start(chaos(&arguments, folder.path()));
    tool.wait_for_stderr("client-pause");
    let children = fs::read_to_string(format!("/proc/{0}/task/{0}/children", tool.pid())).unwrap();
    let children: Vec<Pid> =
        children.split_whitespace().filter_map(|pid| Pid::from_raw(pid.parse().unwrap())).collect();
    assert!(children.len() >= 3, "{children:?}");
    let workers: Vec<Pid> = children.into_iter().filter(|&pid| is_worker(pid)).collect();
    assert_eq!(workers.len(), 2);
    tool.kill();
    eventually("no client is left, the one that was stopped neither", || {
        workers.iter().all(|&pid| test_kill_process(pid).is_err() || !is_worker(pid))
    });
}

fn is_worker(pid: Pid) -> bool {
    let path = format!("/proc/{}/cmdline", pid.as_raw_nonzero());
    fs::read(path).is_ok_and(|line| line.split(|&byte| byte == 0).any(|word| word == b"worker"))
}

#[test]
fn hold_outlasts_its_work_after_a_failed_heartbeat() {
    let folder = tempfile::tempdir().unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let work = "until [ -e closed ]; do sleep 0.01; done; sleep 0.2; touch done";
    let mut hold = chaos(&["hold", "job", "--", "sh", "-c", work], folder.path());
    let mut hold = hold.env("CHAOS_REPORT", listener.local_addr().unwrap().to_string()).spawn().unwrap();

    let (mut stream, _) = listener.accept().unwrap();
    stream.write_all(b"ok\n").unwrap();
    let heartbeat = BufReader::new(stream).lines().nth(1).unwrap().unwrap();
    fs::write(folder.path().join("closed"), "").unwrap();

    assert_eq!(hold.wait().unwrap().code(), Some(2));
    assert_eq!(heartbeat, "alive");
    assert!(folder.path().join("done").exists());
}
