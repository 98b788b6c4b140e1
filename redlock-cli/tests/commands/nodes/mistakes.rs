//! Mistakes that no client can prevent: the commands report each, and their advice works.

use std::fs;
use std::path::Path;

use super::*;

/// Any subcommand, with the configuration of a client and a user who may list keys.
fn ask(fleet: &RedisFleet, nodes: &[usize], number: u64, words: &[&str]) -> Finished {
    let urls: Vec<String> = nodes.iter().map(|&node| fleet.server(node).admin_url()).collect();
    finish(quick(&urls, words).args(["--node-set", &number.to_string()]))
}

/// Refuses the logins of clients, or accepts them again. The server keeps its data.
fn set_reachable(server: &RedisServer, is_reachable: bool) {
    server.command(&["ACL", "SETUSER", "locker", if is_reachable { "on" } else { "off" }]).unwrap();
}

/// Runs a command. The other servers reply only after it has connected to the first one.
fn with_first_node_ahead(fleet: &RedisFleet, command: &mut Command) -> Finished {
    let stats = || fleet.server(0).command(&["INFO", "commandstats"]).unwrap();
    fleet.server(0).command(&["CONFIG", "RESETSTAT"]).unwrap();
    fleet.iter().skip(1).for_each(|server| server.pause().unwrap());
    let process = Process::start(command);
    eventually("the scripts are loaded", || stats().text().unwrap().contains("cmdstat_script"));
    // The command has sent its probe when it is idle, and the server replies to that before this
    // request.
    process.wait_until_idle();
    stats();
    fleet.iter().skip(1).for_each(|server| server.resume().unwrap());
    process.finish()
}

#[test]
#[ignore = "second tier: needs much CPU time"]
fn second_fleet_is_reported_and_flushed() {
    let fleet = start(1, 2);
    for (nodes, number) in [(&[0][..], 0), (&[0, 1], 1)] {
        let add = ["add", &fleet.server(nodes.len()).url(), "--yes"];
        run(&fleet, nodes, number, &add).exits(75);
        run(&fleet, nodes, number, &add).exits(0).prints("stop every client that still has an old node list");
    }
    let current = client(&fleet, 0..3, 2).build_blocking().unwrap();
    let ask = |words: &[&str]| ask(&fleet, &[0, 1, 2], 2, words);
    let is_healthy = || ask(&["status"]).stdout.contains("3 of 3 nodes can grant");
    eventually("every node is admitted", is_healthy);
    drop(current);
    fleet.server(0).restart().unwrap();
    let forgotten = client(&fleet, [0], 0).build_blocking().unwrap();
    let held = forgotten.lock("a").wait_at_most(LIMIT).acquire().unwrap();

    let advice = "stop that client, and then flush this server";
    ask(&["doctor", "--fail-on", "error"]).exits(1).prints("a second fleet").prints(advice);
    ask(&["nodes", "status"]).exits(0).prints(advice);
    ask(&["status"]).exits(0).prints("cannot grant").prints(advice);
    ask(&["status", "a"]).exits(69).prints("a: unknown, somebody may hold it");
    ask(&["status", "b"]).exits(0).prints("b: free");
    // These commands start with a quorum, so they miss a node that connects late.
    for query in [&["list"][..], &["observe", "--once", "a"], &["revoke", "a"]] {
        let ran = with_first_node_ahead(&fleet, quick(&fleet.admin_urls(), query).args(["--node-set", "2"]));
        assert!(matches!(ran.code, Some(69 | 78)) && ran.to_string().contains(advice), "{ran}");
    }
    assert!(held.is_valid());

    let current = client(&fleet, 0..3, 2).build_blocking().unwrap();
    drop((held, forgotten));
    fleet.server(0).command(&["FLUSHALL"]).unwrap();
    eventually("the node is back in its fleet", is_healthy);
    ask(&["doctor", "--fail-on", "error"]).exits(0);
    drop(current.lock("a").wait_at_most(LIMIT).acquire().unwrap());
}

#[test]
fn mixed_fleets_make_status_unknown() {
    let fleet = start(3, 3);
    drop(client(&fleet, 3..6, 0).init_blocking().unwrap());
    ask(&fleet, &[0, 3, 4], 0, &["status", "a"]).exits(69).prints("a: unknown, somebody may hold it");
    let view = ask(&fleet, &[0, 3, 4], 0, &["status", "--json", "a"]).exits(69).json();
    assert_eq!(view["locks"][0]["state"], "unknown");
}

#[test]
fn opposite_removals_are_reported() {
    let fleet = start(2, 0);
    let remove = |node: usize, words: &[&str]| {
        run(&fleet, &[0, 1], 0, &[&["remove", &fleet.server(node).address()], words].concat())
    };
    for node in [1, 0] {
        set_reachable(fleet.server(node), false);
        remove(node, &[]).exits(64).prints("Shut it down permanently now").reports("nothing was changed");
        remove(node, &["--yes", "--step", "1"]).exits(75);
        set_reachable(fleet.server(node), true);
    }
    let conflict = "node set 1 has more servers than it has nodes";
    ask(&fleet, &[0, 1], 0, &["nodes", "status"]).exits(0).prints(conflict);
    ask(&fleet, &[0, 1], 0, &["doctor", "--fail-on", "error"]).exits(1).prints(conflict);

    remove(1, &["--yes", "--step", "2"]).exits(0);
    assert!(client(&fleet, [1], 1).build_blocking().is_err());
    assert!(!ask(&fleet, &[0, 1], 0, &["nodes", "status"]).stdout.contains(conflict));
}

/// Copies a file, or a directory of files.
fn copy(from: &Path, to: &Path) {
    if from.is_file() {
        fs::copy(from, to).unwrap();
        return;
    }
    for entry in fs::read_dir(from).unwrap().map(Result::unwrap) {
        fs::copy(entry.path(), to.join(entry.file_name())).unwrap();
    }
}

#[test]
#[ignore = "second tier: needs much CPU time"]
fn copied_marker_is_reported_and_deleted() {
    let fleet = RedisFleet::start_with(3, &RedisServer::options().persistent()).unwrap();
    // `trust_aof` reads the settings of the servers.
    let builder = crate::support::client(&fleet.admin_urls()).trust_aof(true);
    let _running = builder.init_blocking().unwrap();
    let ask = |words: &[&str]| finish(crate::support::on(&fleet, words));
    let (original, clone) = (fleet.server(0), fleet.server(2));
    // A client signs the AOF of each server when it connects.
    finish(crate::support::at(&fleet.admin_urls(), &["wait", "--trust-aof"])).exits(0);
    clone.kill();
    // Redis 6.2 has one file, and later versions have a directory.
    let logs = ["appendonly.aof", "appendonlydir"].map(|name| (original.directory().join(name), name));
    for (log, name) in logs.into_iter().filter(|(log, _)| log.exists()) {
        copy(&log, &clone.directory().join(name));
    }
    clone.restart().unwrap();
    eventually("the copy passes for the original", || ask(&["status"]).stdout.contains("cannot grant"));
    let advice = "run FLUSHALL on the copy";
    ask(&["doctor"]).exits(1).prints(advice);
    ask(&["status"]).exits(0).prints(advice);
    let why = ask(&["status", "--json"]).json()["readiness"]["why"].to_string();
    assert!(why.contains(advice), "{why}");

    clone.command(&["FLUSHALL"]).unwrap();
    eventually("the copy is in quarantine", || ask(&["status"]).stdout.contains("quarantined for"));
    assert!(!ask(&["doctor"]).stdout.contains(advice));
}
