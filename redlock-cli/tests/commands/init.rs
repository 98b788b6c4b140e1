//! `redlock init` on real servers.

use std::process::Command;

use redlock::testing::servers::RedisFleet;

use crate::support::{
    Finished, Process, Sandbox, at, client, config, eventually, finish, listed, markers, on, redlock,
    unguarded,
};
use crate::terminal::Terminal;

/// Whether a client gets a lock at once.
fn is_usable(fleet: &RedisFleet) -> bool {
    let locks = client(&fleet.urls()).build_blocking().unwrap();
    locks.lock("a").try_acquire().is_ok_and(|guard| guard.is_some())
}

fn is_untouched(fleet: &RedisFleet) -> bool {
    fleet.all_keys().unwrap().iter().all(Vec::is_empty)
}

fn init(fleet: &RedisFleet) -> Finished {
    finish(on(fleet, &["init", "--yes"]))
}

/// The printed state of each server before the change (0), or after it (1).
fn states(ran: &Finished, fleet: &RedisFleet, section: usize) -> Vec<String> {
    let state = |address: String| {
        let mut lines =
            ran.stdout.lines().filter_map(|line| line.trim_start().strip_prefix(&format!("{address} ")));
        lines.nth(section).unwrap_or_else(|| panic!("{address} is missing: {ran}")).trim().to_owned()
    };
    fleet.iter().map(|server| state(server.address())).collect()
}

#[test]
fn new_nodes_are_listed_and_admitted_at_once() {
    let fleet = RedisFleet::start(3).unwrap();
    let ran = init(&fleet).exits(0).prints("will be admitted immediately").prints("Admitted:");
    assert_eq!(states(&ran, &fleet, 0), ["new"; 3]);
    for state in states(&ran, &fleet, 1) {
        assert!(state.starts_with("admitted in fleet ") && state.ends_with("(3 nodes, maxExpiration 30s)"));
    }
    assert!(is_usable(&fleet));
    fleet.server(1).restart().unwrap();
    let before = states(&init(&fleet), &fleet, 0);
    assert!(before[0].starts_with("admitted in fleet ") && before[1] == "new", "{before:?}");
}

#[test]
fn terminal_prompt_accepts_only_yes() {
    let fleet = RedisFleet::start(3).unwrap();
    let answer = |typed: &str| {
        let mut terminal = Terminal::new(80);
        terminal.type_in(typed);
        finish(on(&fleet, &["init"]).stdin(terminal.stdio()))
    };
    for no in ["\n", "n\n", "no\n", "yellow\n", "\u{4}"] {
        let ran =
            answer(no).exits(1).reports("Are you sure that no client holds a lock on these nodes? [y/N]");
        ran.reports("nothing was changed");
        assert!(is_untouched(&fleet), "{no:?}");
    }
    answer("y\n").exits(0);
    assert!(is_usable(&fleet));
}

#[test]
fn yes_flag_is_required_without_a_terminal() {
    let fleet = RedisFleet::start(1).unwrap();
    let mut piped = Process::start(on(&fleet, &["init"]));
    // The command may end before it reads this.
    let _ = std::io::Write::write_all(piped.stdin(), b"y\n");
    piped.finish().exits(64).reports("--yes");
    assert!(is_untouched(&fleet));
}

#[test]
fn missing_node_prevents_all_changes() {
    let fleet = RedisFleet::start(3).unwrap();
    fleet.server(2).kill();
    let ran = init(&fleet).exits(69).reports(&fleet.server(2).address());
    assert_eq!(ran.stdout, "", "nothing is announced");
    assert!(fleet.iter().take(2).all(|server| server.keys().unwrap().is_empty()));
}

#[test]
fn the_longest_ttl_comes_from_the_file_or_an_option() {
    let fleet = RedisFleet::start(3).unwrap();
    let sandbox = Sandbox::new();
    let text = config(&fleet.urls(), "expiration = '4s'\nmaxExpiration = '5s'");
    let file = sandbox.write("etc.toml", &text);
    let config = ["--config", file.to_str().unwrap()];
    let nodes = fleet.admin_urls().join(",");
    for (options, expected) in [
        (&config[..], "maxExpiration 5s)"),
        (&[&config[..], &["--max-ttl", "1m30s"]].concat(), "maxExpiration 90s)"),
        // This is shorter than the default TTL.
        (&["--nodes", &nodes, "--max-ttl", "3"], "maxExpiration 3s)"),
    ] {
        finish(redlock(["init", "--yes"]).args(options)).exits(0).prints(expected);
    }
    finish(redlock(["init", "--yes"]).env("REDLOCK_CONFIG", file)).exits(0).prints("maxExpiration 5s)");
}

#[test]
fn missing_restart_guard_is_refused() {
    let fleet = RedisFleet::start(1).unwrap();
    finish(unguarded(&fleet, &["init", "--yes"])).exits(78).reports("restartGuard = false");
    assert!(is_untouched(&fleet));
}

#[test]
fn simultaneous_commands_agree_on_one_fleet() {
    let fleet = RedisFleet::start(3).unwrap();
    let begin = |turn: usize| {
        let mut urls = fleet.urls();
        urls.rotate_left(turn % 3);
        Process::start(at(&urls, &["init", "--yes"]))
    };
    let running: Vec<_> = (0..8).map(begin).collect();
    let mut admitted: Vec<_> =
        running.into_iter().flat_map(|one| states(&one.finish().exits(0), &fleet, 1)).collect();
    admitted.dedup();
    assert_eq!(admitted.len(), 1, "{admitted:?}");
    assert!(is_usable(&fleet));
}

#[test]
fn a_longer_max_ttl_is_kept_unless_another_is_given() {
    let fleet = RedisFleet::start(3).unwrap();
    let first = finish(on(&fleet, &["init", "--yes", "--max-ttl", "60"])).exits(0);
    let second = finish(listed(&fleet, &["init", "--yes"])).exits(0);
    assert_eq!(states(&second, &fleet, 1), states(&first, &fleet, 1));
}

#[test]
fn longer_node_list_is_refused_with_advice() {
    let fleet = RedisFleet::start(3).unwrap();
    finish(at(&fleet.urls()[..1], &["init", "--yes"])).exits(0);
    let ran = finish(on(&fleet, &["run", "-n", "a", "true"])).exits(78);
    ran.reports("a set of 1 node with").reports("`redlock init`").reports("`redlock nodes add`");
    assert!(fleet.all_keys().unwrap()[1..].iter().all(Vec::is_empty));
    init(&fleet).exits(0);
    assert!(is_usable(&fleet));
}

#[test]
fn quarantine_of_a_waiting_job_is_shown_and_skipped() {
    let fleet = RedisFleet::start(1).unwrap();
    let job = Process::start(on(&fleet, &["run", "a", "true"]));
    job.wait_for_stderr("is in quarantine");

    let state = states(&init(&fleet).exits(0), &fleet, 0).remove(0);
    let left = state.strip_prefix("quarantined for another ").unwrap().split(' ').next().unwrap();
    assert!((1..=31).contains(&left.parse::<u64>().unwrap()), "{state}");
    job.finish().exits(0);
}

/// A fleet with this `maxExpiration`, of which only the last node shows a lock.
fn fleet_with_lock(max_ttl: &str) -> RedisFleet {
    let fleet = RedisFleet::start(3).unwrap();
    finish(listing_init(&fleet, &["--max-ttl", max_ttl])).exits(0);
    fleet.server(2).command(&["SET", "redlock:nightly", "somebody", "PX", "600000"]).unwrap();
    fleet
}

/// `init --yes` as a user who may list keys.
fn listing_init(fleet: &RedisFleet, options: &[&str]) -> Command {
    at(&fleet.admin_urls(), &[&["init", "--yes"], options].concat())
}

#[test]
fn healthy_busy_fleet_is_a_success() {
    let fleet = fleet_with_lock("30");
    let ran = finish(listing_init(&fleet, &[])).exits(0);
    ran.reports("the lock nightly is held").prints("nothing was changed");
}

#[test]
fn restarted_nodes_stay_out_beside_a_lock_unless_forced() {
    let fleet = fleet_with_lock("4");
    fleet.iter().take(2).for_each(|server| server.restart().unwrap());
    let before = markers(&fleet);
    let ran = finish(listing_init(&fleet, &["--max-ttl", "4"]))
        .exits(1)
        .reports("nothing was changed: the lock nightly is held");
    ran.reports("`redlock wait`").reports("--force");
    assert_eq!(markers(&fleet), before);
    finish(listing_init(&fleet, &["--force"])).exits(0);
    assert!(is_usable(&fleet));
}

#[test]
fn settings_do_not_change_beside_a_lock() {
    let fleet = fleet_with_lock("4");
    let before = markers(&fleet);
    let changes =
        [["--max-ttl=60", "--node-set=0"], ["--max-ttl=4", "--node-set=1"], ["--max-ttl=4", "--node-set=7"]];
    for running in changes.map(|options| Process::start(listing_init(&fleet, &options))) {
        running.finish().exits(1).reports("the lock nightly is held");
    }
    assert_eq!(markers(&fleet), before);
}

#[test]
fn change_follows_the_end_of_the_last_lock() {
    // Without a marker, the holder may have the default, although the new value is shorter.
    let unmarked = RedisFleet::start(3).unwrap();
    unmarked.server(2).command(&["SET", "redlock:nightly", "somebody", "PX", "600000"]).unwrap();

    for (fleet, max_ttl, wait) in [(fleet_with_lock("300"), "30", 300), (unmarked, "5", 30)] {
        let running = Process::start(listing_init(&fleet, &["--max-ttl", max_ttl]));
        running.wait_for_stderr(&format!("waiting up to {wait} s"));
        fleet.server(2).command(&["DEL", "redlock:nightly"]).unwrap();
        running.finish().exits(0).prints(&format!("maxExpiration {max_ttl}s"));
    }
}

#[test]
fn leader_is_shown_in_words() {
    let fleet = RedisFleet::start(1).unwrap();
    init(&fleet).exits(0);
    let _leader = Process::start(on(&fleet, &["elect", "--value", "web", "chief", "sleep", "600"]));
    eventually("init names the leader", || {
        finish(listing_init(&fleet, &[])).stdout.contains("(sleep, leader with epoch ")
    });
}

#[test]
fn lock_taken_during_the_prompt_is_detected() {
    let (fleet, mut terminal) = (RedisFleet::start(1).unwrap(), Terminal::new(80));
    let mut command = at(&fleet.admin_urls(), &["init"]);
    let _asking =
        Process::spawn(command.stdin(terminal.stdio()).stdout(terminal.stdio()).stderr(terminal.stdio()));
    terminal.shows("[y/N]");
    // A client marks the empty node, which interrupts the next list.
    drop(client(&fleet.urls()).build_blocking().unwrap());
    fleet.server(0).command(&["SET", "redlock:nightly", "somebody", "PX", "600000"]).unwrap();
    terminal.type_in("y\n");
    terminal.shows("waiting up to 30 s: the lock nightly is held");
}
