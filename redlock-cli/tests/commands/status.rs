//! `redlock status` on real servers.

use std::time::Duration;

use redlock::testing::servers::RedisFleet;
use serde_json::Value;

use crate::support::{Finished, SHORT_TTL, client, eventually, evict, finish, fleet, on, quick};

fn status(fleet: &RedisFleet, arguments: &[&str]) -> Finished {
    finish(on(fleet, &[&["status"], arguments].concat()))
}

#[test]
fn holder_is_shown_with_one_server_down() {
    let fleet = fleet(5);
    let locks = client(&fleet.urls()).build_blocking().unwrap();
    let guard = locks.lock("invoice:42").description("nightly\nrun").acquire().unwrap();
    // Only a majority has the lock for certain.
    eventually("all nodes have it", || fleet.lock_keys().unwrap().iter().all(|keys| !keys.is_empty()));
    fleet.server(4).kill();

    let (pid, dead) = (std::process::id(), fleet.server(4).address());
    let ran = status(&fleet, &["invoice:42", "nobody's"])
        .exits(0)
        .prints("Nodes: 4 of 5 reached, 3 needed\nLocks can be acquired: 4 of 5 nodes can grant, and 3 are needed.\n")
        .prints("invoice:42: held by ")
        .prints(&format!(" pid {pid} (nightly\\nrun)\n  for "))
        .prints(" s left, on 4 of 5 nodes, next fencing token above ")
        .prints("nobody's: free\n");
    let of_dead: Vec<&str> = ran.stdout.lines().filter(|line| line.contains(&dead)).collect();
    assert!(of_dead[0].ends_with("not reached") && of_dead[1].contains("connection refused"), "{of_dead:?}");
    assert!(of_dead.len() == 4 && of_dead[2..].iter().all(|line| line.ends_with("no reply")), "{of_dead:?}");
    assert_eq!(ran.stdout.matches("  ready  ").count(), 4, "{ran}");

    let view = status(&fleet, &["--json", "invoice:42", "nobody's"]).exits(0).json();
    assert_eq!((&view["reached"], &view["quorum"]["needed"]), (&4.into(), &3.into()));
    let [node, dead] = [&view["nodes"][0], &view["nodes"][4]];
    assert_eq!((&node["state"], &dead["state"]), (&"admitted".into(), &"unreached".into()));
    assert!(dead["error"].is_string() && node["version"].is_string() && node["clock_ahead_us"].is_i64());
    let lock = &view["locks"][0];
    assert_eq!((&lock["state"], &lock["votes"]), (&"held".into(), &4.into()));
    assert_eq!((&lock["holder"]["pid"], &lock["holder"]["text"]), (&pid.into(), &"nightly\nrun".into()));
    assert!(lock["remaining_ms"].as_u64().unwrap() <= 30_000 && lock["held_for_ms"].is_u64(), "{lock:#}");
    assert!(lock["token"].as_u64().unwrap() >= guard.fencing_token().unwrap().get(), "{lock:#}");
    assert_eq!((&lock["nodes"][0]["vote"], &lock["nodes"][4]["vote"]), (&"held".into(), &"none".into()));
    assert_eq!(lock["nodes"][0]["is_holders"], true);
    assert_eq!(view["locks"][1]["state"], "free");
}

#[test]
fn missing_lock_is_unknown_on_servers_that_evict() {
    let fleet = fleet(3);
    let locks = client(&fleet.urls()).build_blocking().unwrap();
    let _guard = locks.lock("held").ttl(Duration::from_secs(30)).acquire().unwrap();

    evict(fleet.server(0));
    status(&fleet, &[]).exits(0).prints("Locks can be acquired: 2 of 3").prints("allkeys-lru");

    // The queries agree with `run`.
    fleet.iter().for_each(evict);
    finish(on(&fleet, &["run", "a", "true"])).exits(78);
    status(&fleet, &[]).prints("No lock can be acquired now: clients refuse to start: ");
    assert_eq!(finish(on(&fleet, &["doctor", "--json"])).json()["readiness"]["ready"], false);

    status(&fleet, &["a"]).exits(69).prints("a: unknown").prints("allkeys-lru");
    status(&fleet, &["held"]).exits(0).prints("held: held by");
    status(&fleet, &["--allow-eviction", "a"]).exits(0).prints("a: free\n");
}

#[test]
fn a_node_that_hangs_is_shown_as_not_reached() {
    let fleet = fleet(3);
    fleet.server(1).pause().unwrap();
    let ran = status(&fleet, &["a"]);
    fleet.server(1).resume().unwrap();
    ran.exits(0).prints("Nodes: 2 of 3 reached, 2 needed\n").prints("a: free\n");
}

#[test]
fn missing_quorum_shows_partial_status_and_exits_69() {
    let fleet = fleet(3);
    fleet.iter().take(2).for_each(|server| server.kill());
    let ran = status(&fleet, &["a"]).exits(69).reports("no quorum: 1 of 3 nodes reached, 2 needed");
    ran.prints("a: unknown, somebody may hold it");
    assert_eq!(status(&fleet, &["--json", "a"]).exits(69).json()["locks"][0]["state"], "unknown");
    status(&fleet, &[]).exits(69);
}

#[test]
fn quarantine_is_shown_without_writes() {
    let fleet = RedisFleet::start(3).unwrap();
    status(&fleet, &[]).exits(0).prints("  new");
    assert!(fleet.all_keys().unwrap().iter().all(Vec::is_empty));
    drop(client(&fleet.urls()).build_blocking().unwrap());
    let ran = status(&fleet, &["a"]).exits(69).prints("a: unknown, somebody may hold it");
    let ran = ran.prints("No lock can be acquired now: 2 of 3 nodes are needed, 0 can grant: ");
    ran.prints(" in quarantine for another ").prints("  quarantined for ");
    let view = status(&fleet, &["--json"]).json();
    for left in [&view["nodes"][0]["quarantined_for_ms"], &view["readiness"]["ready_in_ms"]] {
        assert!((1..=31_000).contains(&left.as_u64().unwrap()), "{view:#}");
    }
}

#[test]
fn foreign_holders_and_split_locks_are_shown() {
    let fleet = fleet(3);
    for (server, owner) in fleet.iter().zip(["one\u{1b}[2J", "two"]) {
        server.command(&["SET", "redlock:split", owner, "PX", "600000"]).unwrap();
    }
    for server in &fleet {
        server.command(&["SET", "redlock:theirs", "x", "PX", "600000"]).unwrap();
    }
    let ran = status(&fleet, &["split", "theirs"])
        .exits(0)
        .prints("split: not held: 2 of 3 nodes have an owner, but no owner has a quorum of 2\n")
        .prints("theirs: held by an unidentified client\n  ");
    assert!(!ran.stdout.contains('\u{1b}'), "{ran}");
    assert_eq!(status(&fleet, &["--json", "split"]).json()["locks"][0]["state"], "undecided");
}

#[test]
fn nodes_of_another_set_than_the_configured_one_are_named() {
    let fleet = RedisFleet::start(3).unwrap();
    drop(client(&fleet.urls()).ttl(SHORT_TTL).max_ttl(SHORT_TTL).init_blocking().unwrap());
    let status = |options: &[&str]| finish(quick(&fleet.urls(), &["status"]).args(options));
    assert!(!status(&[]).stdout.contains("SET"), "there is only one set");
    // Each run takes the change one step further.
    let remove = ["nodes", "remove", &fleet.server(0).address(), "--yes"];
    let remove_a_node = |code| finish(quick(&fleet.urls(), &remove)).exits(code);
    let belong_elsewhere = |view: &Value| {
        let nodes = view["nodes"].as_array().unwrap().iter();
        nodes.map(|node| node["is_of_another_set"].as_bool().unwrap()).collect::<Vec<_>>()
    };
    let view_of_new_client =
        |urls: &[String]| finish(quick(urls, &["status", "--json", "--node-set", "1"])).json();

    remove_a_node(75);
    // The nodes are open to both sets, but the removed node is not in the new one.
    let view = status(&["--json"]).json();
    assert_eq!((&view["node_set"], &view["nodes"][1]["node_set"]), (&0.into(), &1.into()), "{view:#}");
    assert_eq!(belong_elsewhere(&view), [false; 3], "{view:#}");
    status(&[]).prints("  SET  ");
    assert_eq!(belong_elsewhere(&view_of_new_client(&fleet.urls())), [true, false, false]);

    remove_a_node(0);
    let ran = status(&[]).exits(0).prints("restart it with the list of nodes of set 1 and nodeSet = 1");
    assert_eq!(ran.stdout.matches("  cannot grant  ").count(), 3, "{ran}");
    assert_eq!(belong_elsewhere(&status(&["--json"]).json()), [true; 3]);
    assert_eq!(belong_elsewhere(&view_of_new_client(&fleet.urls()[1..])), [false; 2]);
}
