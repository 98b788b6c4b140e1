//! `redlock nodes` on real servers.

mod mistakes;
mod periods;
mod plans;
mod steps;

use std::process::Command;
use std::time::Duration;

use redlock::testing::servers::{RedisFleet, RedisServer};
use redlock::{AcquireError, BuildError, LocksBuilder};
use redlock_testkit::support::LIMIT;

use crate::support::{
    Finished, Process, SHORT_TTL, Sandbox, eventually, finish, hidden, markers, quick, set_scan,
};

/// Servers of which the first `nodes` are a fleet, and the others are spare.
fn start(nodes: usize, spare: usize) -> RedisFleet {
    let fleet = RedisFleet::start(nodes + spare).unwrap();
    drop(client(&fleet, 0..nodes, 0).init_blocking().unwrap());
    fleet
}

/// A client whose configuration has these servers as the node set with this number.
fn client(fleet: &RedisFleet, nodes: impl IntoIterator<Item = usize>, number: u64) -> LocksBuilder {
    let urls: Vec<String> = nodes.into_iter().map(|node| fleet.server(node).url()).collect();
    crate::support::client(&urls).ttl(SHORT_TTL).max_ttl(SHORT_TTL).node_set(number)
}

/// `redlock nodes` with the same configuration as such a client.
fn command(fleet: &RedisFleet, nodes: &[usize], number: u64, words: &[&str]) -> Command {
    let urls: Vec<String> = nodes.iter().map(|&node| fleet.server(node).url()).collect();
    let mut command = quick(&urls, &["nodes"]);
    command.args(words.iter().map(|word| hidden(word))).args(["--node-set", &number.to_string()]);
    command
}

fn run(fleet: &RedisFleet, nodes: &[usize], number: u64, words: &[&str]) -> Finished {
    finish(command(fleet, nodes, number, words))
}

#[test]
fn dead_node_is_replaced_under_a_held_lock() {
    let fleet = start(3, 1);
    let replace = ["replace", &fleet.server(0).address(), &fleet.server(3).url(), "--yes"];
    let replace = || run(&fleet, &[0, 1, 2], 0, &replace);
    let old = client(&fleet, 0..3, 0).build_blocking().unwrap();
    let held = old.lock("a").acquire().unwrap();
    fleet.server(0).kill();
    let list = format!("  {}\n  {}\n", fleet.server(1).address(), fleet.server(2).address());
    replace().exits(75).prints("nodeSet = 1").prints("Keep the scheme").prints(&list);
    // A holder with the old list goes on, and a client with the new list waits for it.
    let valid_until = held.valid_until();
    eventually("the lock is renewed", || held.valid_until() > valid_until);
    let next = client(&fleet, [1, 2], 1).build_blocking().unwrap();
    assert!(next.lock("a").try_acquire().is_ok_and(|guard| guard.is_none()));
    held.release().unwrap();
    let held = next.lock("a").wait_at_most(LIMIT).acquire().unwrap();

    replace().exits(75).prints("nodeSet = 2");
    assert!(held.is_valid(), "a holder with the new list keeps its lock");
    eventually("clients with the old list are told", || {
        matches!(old.lock("a").try_acquire(), Err(AcquireError::NodeSetChanged { ours: 0, theirs: 1.., .. }))
    });
    let refused = client(&fleet, [0, 1, 2], 0).build_blocking();
    assert!(matches!(refused, Err(BuildError::NodeSetChanged { ours: 0, .. })), "{refused:?}");
    let last = client(&fleet, [1, 2, 3], 2).build_blocking().unwrap();
    assert!(last.lock("a").try_acquire().is_ok_and(|guard| guard.is_none()));
    drop(held);

    for _ in 0..2 {
        replace().exits(0).prints("Node set 2 is in force");
    }
    run(&fleet, &[1, 2, 3], 2, &["status"]).exits(0).prints("Node set 2 (3 nodes) is in force");
    run(&fleet, &[0, 1, 2], 0, &["status"]).exits(0).prints(&fleet.server(3).address());
    let mistyped = fleet.server(0).url().replace("127.0.0.1", "127.0.0.2");
    run(&fleet, &[1, 2, 3], 2, &["replace", &mistyped, &fleet.server(3).url(), "--yes"]).exits(78);
    drop(last.lock("a").wait_at_most(LIMIT).acquire().unwrap());
}

#[test]
#[ignore = "second tier: needs much CPU time"]
fn interrupted_add_resumes_and_a_remove_follows() {
    let fleet = start(2, 1);
    let add = ["add", &fleet.server(2).url(), "--yes"];
    let status = || run(&fleet, &[0, 1], 0, &["status"]).exits(0);
    run(&fleet, &[0, 1], 0, &add).exits(75).prints("127.0.0.1");
    status().prints("clients of node sets 0 and 1 work");
    // This run is killed while it waits.
    let mut child = Process::start(command(&fleet, &[0, 1], 0, &add));
    eventually("the old clients are shut out", || status().stdout.contains("are being shut out"));
    child.kill();
    // The command also accepts the new list.
    run(&fleet, &[0, 1, 2], 1, &add).exits(0).prints("Node set 1 is in force");
    let three = client(&fleet, 0..3, 1).build_blocking().unwrap();
    drop(three.lock("a").wait_at_most(LIMIT).acquire().unwrap());
    let remove = ["remove", &fleet.server(0).address(), "--yes"];
    run(&fleet, &[0, 1, 2], 1, &remove).exits(75).prints("nodeSet = 2");
    run(&fleet, &[0, 1, 2], 1, &remove).exits(0).prints("Node set 2 is in force");
}

#[test]
fn one_node_grows_to_two_without_a_wait() {
    let fleet = start(1, 1);
    let add = ["add", &fleet.server(1).url(), "--yes"];
    run(&fleet, &[0], 0, &add).exits(75).prints("nodeSet = 1").prints("Waiting for ");
    let next = client(&fleet, 0..2, 1).build_blocking().unwrap();
    drop(next.lock("a").try_acquire().unwrap().unwrap());
    drop(next);
    run(&fleet, &[0], 0, &add).exits(0).prints("Node set 1 is in force");
}

#[test]
fn a_dead_node_of_two_is_replaced() {
    let fleet = start(2, 1);
    let locks = client(&fleet, 0..2, 0).build_blocking().unwrap();
    locks.lock("job").once_per(Duration::from_secs(3_600)).acquire().unwrap().finish();
    drop(locks);
    fleet.server(0).kill();
    let replace = ["replace", &fleet.server(0).address(), &fleet.server(2).url(), "--yes"];
    for (code, message, nodes, number) in [
        (75, "nodeSet = 1", &[1][..], 1),
        (75, "nodeSet = 2", &[1, 2], 2),
        (0, "Node set 2 is in force", &[1, 2], 2),
    ] {
        let ran = run(&fleet, &[0, 1], 0, &replace).exits(code).prints(message).prints("the record of 1 ");
        assert_eq!(
            ran.stdout.matches("nodeSet = ").count(),
            usize::from(code == 75),
            "only the next list: {ran}"
        );
        let client = client(&fleet, nodes.iter().copied(), number).build_blocking().unwrap();
        drop(client.lock("a").wait_at_most(LIMIT).acquire().unwrap());
    }
}

#[test]
fn unreachable_node_blocks_a_change_until_declared_gone() {
    let fleet = start(3, 1);
    let (away, new) = (fleet.server(0).address(), fleet.server(3).url());
    fleet.server(0).kill();
    let add = |words: &[&str]| run(&fleet, &[0, 1, 2], 0, &[&["add", &new, "--yes"], words].concat());
    add(&[]).exits(75).prints("nodeSet = 1");
    add(&[]).exits(69).reports(&away).reports("--gone");
    run(&fleet, &[0, 1, 2], 0, &["status"]).exits(0).prints("clients of node sets 0 and 1 work");
    add(&["--gone", "127.0.0.1:1"])
        .exits(78)
        .reports("is not one of the nodes; `redlock nodes status` lists them");
    add(&["--gone", &away]).exits(0).prints("Node set 1 is in force");
}

#[test]
fn invalid_change_is_refused_without_effect() {
    let fleet = start(3, 2);
    let [first, spare] = [fleet.server(0).address(), fleet.server(3).url()];
    let before = fleet.all_keys().unwrap();
    let change =
        |nodes: &[usize], number, words: &[&str]| run(&fleet, nodes, number, &[words, &["--yes"]].concat());
    let all = &[0, 1, 2];

    run(&fleet, all, 0, &["remove", &first]).exits(64).reports("--yes");
    change(all, 0, &["add", &first]).exits(78).reports("is already one of the nodes");
    change(all, 0, &["remove", &spare]).exits(78).reports("`redlock nodes status` lists them");
    change(all, 3, &["remove", &first]).exits(78).reports("the nodes have node set 0");
    change(&[3, 4], 0, &["remove", &spare]).exits(78).reports("restarted empty; stop all clients first");
    change(all, 0, &["add", &Sandbox::new().nodes()]).exits(78).reports("has no restart guard");
    change(&[0], 0, &["replace", &first, &spare]).exits(78).reports("is the only node");
    assert_eq!(fleet.all_keys().unwrap(), before);

    drop(client(&fleet, [3, 4], 0).init_blocking().unwrap());
    change(all, 0, &["add", &spare]).exits(78).reports("is in use as a node of another set");

    fleet.iter().skip(1).take(2).for_each(|server| server.kill());
    change(all, 0, &["remove", &first]).exits(69).reports("too few nodes are ready");
}
