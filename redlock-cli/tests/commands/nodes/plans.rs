//! Changes that differ from the one begun, wrong addresses, and `--abandon`.

use super::*;

/// Kills a run while it waits for the quarantine of an added node. Its plan is stored, and no old
/// node is open.
fn interrupt(command: Command, old: &RedisServer, number: u64) {
    let mut child = Process::start(command);
    eventually("the plan is stored", || {
        let roster = old.command(&["GET", "#redlock:aux:roster"]).unwrap();
        roster.text().is_some_and(|text| text.contains(&format!("plan {number} ")))
    });
    child.kill();
}

#[test]
fn other_change_is_refused_in_each_step() {
    let fleet = start(3, 2);
    let replace = |new| {
        run(&fleet, &[0, 1, 2], 0, &["replace", &fleet.server(2).url(), &fleet.server(new).url(), "--yes"])
    };
    let [member, spare] = [1, 4].map(|node| fleet.server(node).url());
    for open in ["node set 1", "node set 2"] {
        replace(3).exits(75);
        run(&fleet, &[0, 1, 2], 0, &["replace", &member, &spare, "--yes"]).exits(78).reports(open);
    }
    let before = markers(&fleet);
    run(&fleet, &[0, 1, 3], 2, &["add", &spare, "--yes"]).exits(78).reports("has not been finished");
    let refused = replace(4).exits(78).reports("has opened node set 2").reports(&fleet.server(3).address());
    assert_eq!((refused.stdout.as_str(), markers(&fleet)), ("", before));
    replace(3).exits(0);
    replace(4).exits(78).reports(&fleet.server(3).address());
}

/// After a change, a wrong address could pass for a repeat of that change.
#[test]
fn wrong_addresses_are_refused_after_a_change() {
    let fleet = start(4, 3);
    let [first, second, removed, spare, typo, taken] =
        [0, 1, 3, 4, 5, 6].map(|node| fleet.server(node).url());
    let alias = first.replace("127.0.0.1", "localhost");
    let same = &format!("is the same server as {}", fleet.server(0).address());
    for code in [75, 0] {
        run(&fleet, &[0, 1, 2, 3], 0, &["remove", &removed, "--yes"]).exits(code);
    }
    drop(client(&fleet, [6], 0).init_blocking().unwrap());
    let before = markers(&fleet);
    let change = |words: &[&str]| run(&fleet, &[0, 1, 2], 1, &[words, &["--yes"]].concat());

    change(&["add", &second]).exits(78).reports("is already one of the nodes");
    change(&["add", &alias]).exits(78).reports(same);
    change(&["remove", &alias]).exits(78).reports(same);
    change(&["replace", &second, &alias]).exits(78).reports(same);
    change(&["replace", &alias, &spare]).exits(78).reports(same);
    change(&["replace", &first, &second]).exits(64).reports("both in the node list");
    change(&["replace", &first, &taken]).exits(78).reports("is in use as a node of another set");
    change(&["replace", &first, &Sandbox::new().nodes()]).exits(78).reports("has no restart guard");

    // It makes no difference whether a server runs at the mistyped address.
    for _ in 0..2 {
        for words in [&["remove", &typo][..], &["replace", &typo, &spare], &["replace", &typo, &second]] {
            change(words).exits(78).reports("is not one of the nodes");
        }
        run(&fleet, &[0, 1, 5], 1, &["add", &spare, "--yes"]).exits(78).reports(&fleet.server(2).address());
        fleet.server(5).kill();
    }
    change(&["replace", &first, &typo]).exits(69).reports("the new node cannot be used");

    fleet.server(5).restart().unwrap();
    assert_eq!(markers(&fleet), before);
}

#[test]
fn abandoned_plan_admits_another_change() {
    let fleet = start(1, 2);
    let (first, second) = (fleet.server(1).url(), fleet.server(2).url());
    let add = |words: &[&str]| run(&fleet, &[0], 0, &[&["add", &second], words].concat());
    interrupt(command(&fleet, &[0], 0, &["add", &first, "--yes"]), fleet.server(0), 1);
    let status = || run(&fleet, &[0], 0, &["status"]).exits(0);
    status()
        .prints("a pending change, which would create node set 1")
        .prints(&fleet.server(1).address())
        .prints("--abandon");
    add(&["--abandon"]).exits(64).reports("no other `redlock nodes` command");
    add(&["--abandon", "--step", "1", "--yes"]).exits(64);
    add(&["--yes"]).exits(78).reports(&fleet.server(1).address()).reports("--abandon");
    add(&["--abandon", "--yes"]).exits(0).prints("The plan for node set 1 is deleted");
    assert!(!status().stdout.contains("a pending change"));
    add(&["--abandon", "--yes"]).exits(0).prints("No plan for node set 1");
    add(&["--yes"]).exits(75);
    add(&["--abandon", "--yes"]).exits(78).reports("node set 1 is open");
    add(&["--yes"]).exits(0);
}

#[test]
#[ignore = "second tier: needs much CPU time"]
fn replace_abandons_its_unfinished_half() {
    let fleet = start(2, 2);
    let (old, first, second) = (fleet.server(1).url(), fleet.server(2).url(), fleet.server(3).url());
    let replace =
        |words: &[&str]| run(&fleet, &[0, 1], 0, &[&["replace", &old, &second, "--yes"], words].concat());
    replace(&["--abandon"]).exits(0).prints("No plan for node set 1");
    replace(&[]).exits(75);
    replace(&["--abandon"]).exits(78).reports("node set 1 is open");
    interrupt(command(&fleet, &[0, 1], 0, &["replace", &old, &first, "--yes"]), fleet.server(0), 2);
    replace(&[]).exits(78).reports(&fleet.server(2).address()).reports("--abandon");
    replace(&["--abandon"]).exits(0).prints("The plan for node set 2 is deleted");
    replace(&["--step", "2"]).exits(75).prints(&fleet.server(3).address());
    replace(&["--abandon"]).exits(78).reports("node set 2 is open");
}

#[test]
fn abandon_needs_every_old_node() {
    let fleet = start(3, 0);
    let dead = fleet.server(2).address();
    fleet.server(2).kill();
    let abandon = |words: &[&str]| {
        run(&fleet, &[0, 1, 2], 0, &[&["remove", &dead, "--abandon", "--yes"], words].concat())
    };
    abandon(&[]).exits(69).reports(&dead).reports("--gone");
    abandon(&["--gone", &dead]).exits(0);
}
