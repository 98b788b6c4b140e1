//! `redlock wait` on real servers.

mod runbook;

use redlock::testing::servers::{MemcachedServer, RedisFleet, RedisServer};
use rustix::process::Signal;
use serde_json::Value;

use crate::support::{
    Process, Sandbox, at, client, eventually, finish, fleet, has_key, listed, on, quick, side_by_side,
    unguarded,
};
use crate::terminal::Terminal;

fn quick_fleet(count: usize) -> RedisFleet {
    let fleet = RedisFleet::start(count).unwrap();
    finish(quick(&fleet.urls(), &["init", "--yes"])).exits(0);
    fleet
}

fn has_marker(server: &RedisServer) -> bool {
    has_key(server, "#redlock:marker")
}

/// The states of quick nodes by `redlock status`, which changes nothing.
fn states(urls: &[String]) -> Vec<Value> {
    let status = finish(quick(urls, &["status", "--json"])).json();
    status["nodes"].as_array().unwrap().iter().map(|node| node["state"].clone()).collect()
}

#[test]
fn ready_nodes_end_the_wait_quietly() {
    let ran = finish(on(&fleet(3), &["wait"])).exits(0).prints("Every node can grant: 3 of 3, after ");
    assert!(!ran.stderr.contains("quarantine"), "{ran}");
    let ran = finish(Sandbox::new().redlock("wait", &["--timeout", "99999999999"])).exits(0);
    assert_eq!(ran.stderr, "");
}

#[test]
fn starts_and_ends_a_quarantine_without_clients() {
    let fleet = quick_fleet(3);
    fleet.server(1).restart().unwrap();
    assert_eq!(states(&fleet.urls()), ["admitted", "new", "admitted"]);
    // The other nodes supply maxExpiration.
    let ran = finish(listed(&fleet, &["wait", "--json"])).exits(0);
    assert!(ran.json()["waited_ms"].as_u64().unwrap() >= 4_000 && !ran.stderr.contains('\u{1b}'), "{ran}");
    assert_eq!(states(&fleet.urls()), ["admitted"; 3]);
}

/// Checks that `wait` takes new nodes through their quarantine.
pub(crate) fn assert_wait_admits(urls: &[String]) {
    let ran = finish(quick(urls, &["wait", "--json"])).exits(0).reports("in quarantine");

    assert!(ran.json()["waited_ms"].as_u64().unwrap() >= 4_000, "{ran}");
    assert_eq!(states(urls), vec!["admitted"; urls.len()]);
    finish(quick(urls, &["run", "-n", "job", "true"])).exits(0);
}

#[test]
fn new_nodes_are_admitted_after_a_quarantine() {
    let redis = RedisFleet::start(3).unwrap();
    let memcached = MemcachedServer::start().unwrap();

    side_by_side([redis.urls(), vec![memcached.url()]], |urls| assert_wait_admits(&urls));
}

#[test]
fn guessed_max_expiration_is_reported() {
    let fleet = RedisFleet::start(1).unwrap();
    finish(listed(&fleet, &["wait", "--timeout", "0"])).exits(69).reports("they get the default of 30s");
}

#[test]
fn timeout_names_the_reason_of_each_node() {
    let fleet = fleet(5);
    fleet.server(0).kill();
    fleet.server(1).restart().unwrap();
    let _running = client(&fleet.urls()).build_blocking().unwrap();
    eventually("the quarantine has begun", || has_marker(fleet.server(1)));
    fleet.server(2).command(&["ACL", "SETUSER", "locker", "resetpass", ">another"]).unwrap();
    let ran = finish(on(&fleet, &["wait", "--timeout", "4", "--json"])).exits(69);
    let result = ran.json();
    let states: Vec<_> = result["nodes"].as_array().unwrap().iter().map(|node| &node["state"]).collect();
    assert_eq!(states, ["unreached", "quarantined", "unusable", "ready", "ready"], "{ran}");
    let ran = ran.reports("2 of 5 nodes can grant after 4.0 s: ").reports("WRONGPASS");
    let ran = ran.reports(&format!("{} refuses connections", fleet.server(0).address()));
    assert!(ran.stderr.lines().count() < 10, "a countdown is no news: {ran}");
}

#[test]
#[ignore = "second tier: needs much CPU time"]
fn second_restart_begins_the_wait_again() {
    let fleet = quick_fleet(3);
    // The node that is down keeps the command waiting.
    fleet.server(0).kill();
    fleet.server(1).restart().unwrap();
    let waiting = Process::start(quick(&fleet.urls(), &["wait"]));
    eventually("the restarted node is admitted", || states(&fleet.urls())[1] == "admitted");
    fleet.server(1).restart().unwrap();
    fleet.server(0).restart().unwrap();
    waiting.finish().exits(0);
    assert_eq!(states(&fleet.urls()), ["admitted"; 3]);
}

#[test]
#[ignore = "second tier: needs much CPU time"]
fn max_expiration_is_read_from_nodes_that_come_later() {
    let fleet = RedisFleet::start_with(3, &RedisServer::options().persistent()).unwrap();
    finish(quick(&fleet.urls(), &["init", "--yes"])).exits(0);
    fleet.iter().for_each(RedisServer::kill);
    let mut terminal = Terminal::new(80);
    let mut waiting = Process::spawn(
        listed(&fleet, &["wait"]).stdout(terminal.stdio()).stderr(terminal.stdio()).env("TERM", "xterm"),
    );
    terminal.shows("0 of 3 nodes can grant; waited ");
    terminal.shows("refuses connections");
    fleet.iter().for_each(|server| server.restart().unwrap());
    assert_eq!(waiting.wait().code(), Some(0), "{}", terminal.output());
    assert_eq!(states(&fleet.urls()), ["admitted"; 3]);
    let lines = terminal.finish().lines();
    assert!(
        lines.len() == 2 && lines[0].starts_with("Every node can grant: 3 of 3"),
        "the progress is erased: {lines:?}"
    );
}

#[test]
fn wrong_settings_end_the_wait_at_once() {
    let fleet = fleet(3);
    let ran = finish(quick(&fleet.urls(), &["wait", "--timeout", "1h", "--json"]))
        .exits(78)
        .reports("maxExpiration = 30s");
    assert!(ran.json()["ok"] == false && ran.json()["nodes"][0]["state"] == "unusable", "{ran}");
    for server in &fleet {
        server.command(&["ACL", "SETUSER", "locker", "resetpass", ">another"]).unwrap();
    }
    finish(on(&fleet, &["wait", "--timeout", "1h"])).exits(78).reports("WRONGPASS");
}

#[test]
fn missing_permission_or_wrong_kind_of_server_ends_the_wait() {
    let fleet = fleet(3);
    fleet.server(2).command(&["ACL", "SETUSER", "locker", "-pexpire"]).unwrap();
    finish(on(&fleet, &["wait", "--timeout", "20"])).exits(78).reports("ACL SETUSER locker +pexpire");

    let memcached = MemcachedServer::start().unwrap();
    let mut nodes = fleet.urls();
    nodes[2] = format!("redis://127.0.0.1:{}", memcached.port());
    finish(at(&nodes, &["wait", "--timeout", "20"])).exits(78).reports("does not speak Redis's protocol");
}

#[test]
fn eviction_on_a_returning_node_ends_the_wait() {
    let sandbox = Sandbox::new();
    let settings = sandbox.write("redis.conf", "");
    let fleet =
        RedisFleet::start_with(3, &RedisServer::options().args(["--include", settings.to_str().unwrap()]))
            .unwrap();
    finish(on(&fleet, &["init", "--yes"])).exits(0);
    fleet.server(0).kill();
    fleet.server(1).restart().unwrap();
    let waiting = Process::start(on(&fleet, &["wait", "--timeout", "2m"]));
    eventually("the command runs", || has_marker(fleet.server(1)));
    std::fs::write(settings, "maxmemory 100mb\nmaxmemory-policy allkeys-lru").unwrap();
    fleet.server(0).restart().unwrap();
    waiting.finish().exits(78).reports("maxmemory-policy allkeys-lru");
}

#[test]
#[ignore = "second tier: needs much CPU time"]
fn edited_address_never_becomes_ready() {
    let (fleet, stranger) = (quick_fleet(3), RedisServer::start().unwrap());
    let nodes = [fleet.server(0).url(), fleet.server(1).url(), stranger.url()];
    finish(quick(&nodes, &["wait", "--timeout", "5"])).exits(69).reports("not a member");
    assert!(!has_marker(&stranger));
}

#[test]
fn wrong_node_list_ends_the_wait() {
    let (ours, theirs) = (fleet(3), fleet(3));
    let (stranger, duplicate) = (theirs.server(0), ours.server(0));
    for (late, reason) in [(stranger, "a different set of nodes"), (duplicate, "same server")] {
        let mut nodes = ours.admin_urls();
        nodes[2] = format!("redis://late:pw@localhost:{}", late.port());
        let waiting = Process::start(at(&nodes, &["wait", "--timeout", "1h"]));
        waiting.wait_for_stderr("WRONGPASS");
        late.command(&["ACL", "SETUSER", "late", "on", ">pw", "~*", "&*", "+@all"]).unwrap();
        waiting.finish().exits(78).reports(reason);
    }
}

#[test]
#[ignore = "second tier: needs much CPU time"]
fn restart_during_a_change_of_nodes_ends() {
    let (fleet, new) = (quick_fleet(3), RedisServer::start().unwrap());
    let admins = fleet.admin_urls();
    finish(quick(&admins, &["nodes", "replace", &admins[2], &new.admin_url(), "--yes"])).exits(75);
    fleet.server(1).restart().unwrap();
    let nodes = &fleet.urls()[..2];
    let ran = finish(quick(nodes, &["wait", "--node-set", "1"])).exits(0);
    ran.reports("a node set change is in progress");
    finish(quick(nodes, &["run", "-w", "20", "--node-set", "1", "job", "true"])).exits(0);
}

#[test]
fn signal_ends_the_wait_and_leaves_the_quarantine() {
    let fleet = fleet(3);
    fleet.server(0).restart().unwrap();

    let waiting = Process::start(on(&fleet, &["wait"]));
    eventually("the quarantine has begun", || has_marker(fleet.server(0)));
    waiting.signal(Signal::TERM);
    assert_eq!(waiting.finish().code, None);
    finish(on(&fleet, &["status"])).prints("2 of 3 nodes can grant").prints("quarantined for");
}

#[test]
fn missing_guard_is_reported() {
    let fleet = RedisFleet::start(1).unwrap();
    let wait = |options: &[&str]| finish(unguarded(&fleet, &["wait"]).args(options));
    wait(&[]).exits(0).reports("without a restart guard");
    wait(&["--trust-aof"]).exits(78).reports("--trust-aof: it needs restartGuard = true");
    fleet.server(0).kill();
    wait(&["--timeout", "0"]).exits(69);
}

#[cfg(any(feature = "etcd", feature = "zookeeper"))]
pub(crate) fn assert_waits_for_member(url: &str, address: &str) {
    eventually("the other members serve", || {
        let ran = finish(at(&[url.to_owned()], &["wait", "--json", "--timeout", "0"])).exits(69);
        ran.json()["nodes"][0]["state"] == "degraded"
            && ran.stderr.contains(&format!("its member {address} "))
    });
}

#[test]
#[cfg(feature = "etcd")]
fn waits_for_every_etcd_member() {
    let ensemble = redlock::testing::servers::EtcdEnsemble::start(3).unwrap();
    let member = ensemble.member((ensemble.leader().unwrap() + 1) % 3);
    member.kill();
    assert_waits_for_member(&ensemble.url(), &member.address());
    member.restart().unwrap();
    finish(at(&[ensemble.url()], &["wait"])).exits(0);
}
