//! `redlock doctor` on real servers: what it prints, and its exit code. The library's own tests
//! show what is found on which server.

use std::time::Duration;

use redlock::LocksBuilder;
use redlock::testing::servers::{ClockStep, RedisCluster, RedisFleet, RedisServer};
use redlock_testkit::clock_shim;
use redlock_testkit::support::Certificates;

use crate::support::{AS_CLUSTER, Finished, at, client, configured, evict, finish, mutual_tls, with_file};
use crate::terminal::Terminal;

/// Well configured servers, and a configuration file for them. Its limits are wide, so that a busy
/// machine is no finding.
struct Fleet {
    servers: RedisFleet,
    urls: Vec<String>,
}

impl Fleet {
    fn new(count: usize) -> Self {
        let servers = RedisFleet::start_with(count, &RedisServer::options().persistent()).unwrap();
        Self { urls: servers.admin_urls(), servers }
    }

    fn client(&self) -> LocksBuilder {
        let ttl = Duration::from_secs(60);
        client(&self.urls).ttl(ttl).max_ttl(ttl)
    }

    fn admitted(count: usize) -> Self {
        let fleet = Self::new(count);
        drop(fleet.client().init_blocking().unwrap());
        fleet
    }

    fn command(&self, options: &[&str]) -> std::process::Command {
        let limits = "expiration = '60s'\nnodeTimeout = '20s'\nconnectTimeout = '20s'\ndriftFactor = 0.1";
        with_file(
            &format!("[lock.redlock]\nnodes = {:?}\n{limits}", self.urls),
            &[&["doctor"], options].concat(),
        )
    }

    fn examine(&self, options: &[&str]) -> Finished {
        finish(self.command(options))
    }
}

#[test]
fn healthy_new_servers_pass_without_writes() {
    let fleet = Fleet::new(3);
    let ran = fleet.examine(&[]).exits(0).prints("redlock wait");
    assert!(ran.stdout.starts_with("Checked 3 nodes, of which 2 must grant: all good\n"), "{ran}");
    assert!(ran.stdout.ends_with("\nAll checks passed.\n"), "{ran}");
    assert!(fleet.servers.all_keys().unwrap().iter().all(Vec::is_empty));

    fleet.examine(&["--try"]).prints("the nodes are new: run `redlock wait` first");
}

#[test]
fn busy_fleet_passes_and_keeps_its_locks() {
    let fleet = Fleet::admitted(3);
    let locks = fleet.client().build_blocking().unwrap();
    let guard = locks.lock("a").acquire().unwrap();
    let result = fleet.examine(&["--json"]).exits(0).json();
    assert_eq!((&result["ok"], &result["nodes"], &result["quorum"]), (&true.into(), &3.into(), &2.into()));
    let findings = result["findings"].as_array().unwrap();
    assert!(findings.iter().all(|finding| ["good", "note"].contains(&finding["severity"].as_str().unwrap())));
    let is_admitted = |found: &str| found.starts_with("admitted in fleet ");
    assert_eq!(findings.iter().filter(|finding| is_admitted(finding["found"].as_str().unwrap())).count(), 3);
    guard.release().unwrap();
}

#[test]
fn an_error_comes_first_with_its_node_and_advice() {
    let fleet = Fleet::new(3);
    evict(fleet.servers.server(1));
    for options in [&[][..], &["--fail-on", "error"]] {
        let ran = fleet.examine(options).exits(1);
        let lines: Vec<&str> = ran.stdout.lines().collect();
        assert!(lines[0].ends_with("must grant: 1 error"), "{ran}");
        assert_eq!(lines[2], format!("error    {}", fleet.servers.server(1).address()), "{ran}");
        assert!(lines[3].contains("maxmemory-policy allkeys-lru"), "{ran}");
        assert!(lines[4].trim().starts_with("-> set maxmemory-policy to noeviction there"), "{}", lines[4]);
        assert_eq!(lines.last(), Some(&"Not fit for locks: see the errors."));
    }
}

#[test]
fn dead_minority_warns_and_dead_majority_exits_69() {
    let fleet = Fleet::admitted(3);
    fleet.servers.server(2).kill();
    let ran = fleet.examine(&[]).exits(1).prints("-> start it, or check its address and the network");
    let ran = ran.prints(&format!("warning  {}", fleet.servers.server(2).address()));
    assert!(ran.stdout.ends_with("Locks work, but the next failure stops them.\n"), "{ran}");
    fleet.examine(&["--fail-on", "error"]).exits(0);
    fleet.servers.server(1).kill();
    for options in [&[][..], &["--fail-on", "error"]] {
        fleet
            .examine(options)
            .exits(69)
            .prints("No lock can be acquired now: 2 of 3 nodes are needed, 1 answers: ");
    }
}

#[test]
fn unreadable_setting_fails_only_on_request() {
    let mut fleet = Fleet::new(3);
    for server in &fleet.servers {
        server.command(&["ACL", "SETUSER", "locker", "-config"]).unwrap();
    }
    fleet.urls = fleet.servers.urls();
    assert_eq!(fleet.examine(&["--json"]).exits(0).json()["worst"], "unknown");
    let ran = fleet.examine(&["--fail-on", "unknown"]).exits(1);
    assert!(ran.stdout.ends_with("No problem was found, but some settings could not be read.\n"), "{ran}");
}

#[test]
fn data_loss_warns_on_a_minority_and_fails_on_a_majority() {
    let fleet = Fleet::admitted(3);
    let flush = |index| drop(fleet.servers.server(index).command(&["FLUSHALL"]).unwrap());
    let quarantine = || drop(fleet.client().build_blocking().unwrap());
    flush(1);
    fleet.examine(&[]).exits(1).prints("Locks work, but the next failure stops them.");
    quarantine();
    fleet
        .examine(&[])
        .exits(1)
        .prints("quarantined for another ")
        .prints("Locks work, but the next failure stops them.");
    drop(fleet.client().init_blocking().unwrap());
    fleet.examine(&[]).exits(0);

    const USELESS: &str = "\nNo lock can be acquired now: 2 of 3 nodes are needed, 1 can grant: ";
    flush(0);
    flush(1);
    fleet.examine(&["--fail-on", "error"]).exits(1).prints(USELESS).prints("are new or flushed");
    quarantine();
    // The two nodes are listed separately if their remaining times round to different seconds.
    fleet.examine(&["--fail-on", "error"]).exits(1).prints(USELESS).prints(" in quarantine for another ");
    let result = fleet.examine(&["--json"]).exits(1).json();
    assert_eq!((&result["ok"], &result["readiness"]["ready"]), (&false.into(), &false.into()), "{result}");
    assert!((1..=67_000).contains(&result["readiness"]["ready_in_ms"].as_u64().unwrap()), "{result}");
}

#[test]
fn a_lock_is_tried_if_asked_for() {
    let fleet = Fleet::admitted(3);
    fleet.examine(&["--try"]).exits(0).prints("\nTried: a lock was taken in ");
    assert!(fleet.servers.lock_keys().unwrap().iter().all(Vec::is_empty), "it is released");
    let result = fleet.examine(&["--try", "--json"]).exits(0).json();
    assert!(result["try"]["acquired"] == true && result["try"]["acquire_ms"].is_f64(), "{result}");
    fleet.servers.iter().take(2).for_each(RedisServer::kill);
    let result = fleet.examine(&["--try", "--json"]).exits(69).json();
    assert!(result["try"]["acquired"] == false && result["try"]["error"].is_string(), "{result}");
}

#[test]
fn colours_follow_the_terminal_settings() {
    // A single server is a warning.
    let fleet = Fleet::new(1);
    let on_terminal = |name: &str, no_color: &str| {
        let terminal = Terminal::new(80);
        let mut command = fleet.command(&[]);
        command.stdout(terminal.stdio()).env("TERM", name).env("NO_COLOR", no_color);
        finish(&mut command).exits(1);
        // The command has the other side of the terminal open.
        drop(command);
        terminal.finish().written
    };
    assert!(on_terminal("xterm", "").contains("\u{1b}[33mwarning\u{1b}[0m"));
    assert!(!on_terminal("dumb", "").contains('\u{1b}'));
    assert!(!on_terminal("xterm", "1").contains('\u{1b}'));
    let piped = finish(fleet.command(&[]).env("TERM", "xterm")).prints("warning");
    assert!(!piped.stdout.contains('\u{1b}'), "{piped}");
}

#[test]
fn closed_pipe_keeps_the_exit_code() {
    let fleet = Fleet::new(1);
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    finish(fleet.command(&[]).stdout(writer)).exits(1);
}

#[test]
fn an_evicting_cluster_needs_its_keys_and_the_option() {
    let options =
        RedisServer::options().arg("--maxmemory", "100mb").arg("--maxmemory-policy", "volatile-lru");
    let cluster = RedisCluster::start_with(1, &options).unwrap();
    let doctor = |keys: &str, options: &[&str]| {
        let urls = [cluster.master(0).admin_url()];
        finish(configured(&urls, keys, &["doctor", "--fail-on", "error"]).args(options))
    };
    doctor("", &[]).exits(78).prints("cluster = true and restartGuard = false");
    doctor(AS_CLUSTER, &["--try"]).exits(78).prints("--allow-eviction");
    doctor(AS_CLUSTER, &["--allow-eviction", "--try"])
        .exits(0)
        .prints("second holder")
        .prints("no restart guard");
}

#[test]
fn far_clock_gets_one_warning_and_no_promise() {
    let fleet = RedisFleet::start_with(3, &RedisServer::options().clock_shim(clock_shim())).unwrap();
    finish(at(&fleet.urls(), &["init", "--yes"])).exits(0);
    fleet.server(2).step_clock(ClockStep::Back(Duration::from_secs(600))).unwrap();
    let result = finish(at(&fleet.urls(), &["doctor", "--json"])).exits(1).json();
    let findings = result["findings"].as_array().unwrap().iter();
    let own = findings.filter(|one| one["node"] == fleet.server(2).address());
    assert_eq!(own.filter(|one| one["found"].to_string().contains("its clock is")).count(), 1, "{result}");
    assert!(result["readiness"].to_string().contains("more than maxExpiration"), "{result}");
}

#[test]
fn clock_that_costs_a_vote_gets_the_same_advice_everywhere() {
    let fleet = RedisFleet::start_with(3, &RedisServer::options().clock_shim(clock_shim())).unwrap();
    // The drift allowance is 6 s, and votes allow half of it.
    let settings = "expiration = '60s'\nmaxExpiration = '60s'\ndriftFactor = 0.1";
    let run = |arguments: &[&str]| finish(configured(&fleet.urls(), settings, arguments));
    run(&["init", "--yes"]).exits(0);
    fleet.server(2).step_clock(ClockStep::Forward(Duration::from_secs(5))).unwrap();

    let result = run(&["doctor", "--json"]).exits(1).json();
    let findings = result["findings"].as_array().unwrap().iter();
    let of_clock: Vec<_> = findings.filter(|one| one["advice"].to_string().contains("synchronise")).collect();
    assert!(matches!(of_clock[..], [one] if one["node"] == fleet.server(2).address()), "{result}");

    let waited = run(&["wait", "--timeout", "0"]).exits(69);
    assert!(waited.stderr.contains("synchronise the clocks"), "{waited}");
    assert_eq!(run(&["run", "job", "true"]).exits(0).stderr, "");
}

#[test]
fn expiring_certificates_are_a_warning() {
    for (hours, warns) in [(84, true), (1_000, false)] {
        let certificates = Certificates::expiring_in(Duration::from_secs(hours * 3_600));
        let server = RedisServer::options().tls(certificates.server(true)).start().unwrap();
        let files = mutual_tls(&certificates);
        let ran = finish(configured(&[server.tls_url().unwrap()], &files, &["doctor"])).prints("encrypted");
        assert_eq!(ran.stdout.contains("expires"), warns, "{ran}");
        if warns {
            ran.prints("the server's certificate expires in 3 days")
                .prints("this client's certificate expires in 3 days");
        }
    }
}
