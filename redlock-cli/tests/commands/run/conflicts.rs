//! Durations that defeat each other are named once, and the advice works.

use std::process::Command;

use redlock::testing::servers::RedisFleet;

use crate::support::{Sandbox, configured, finish, fleet, listed, on, redlock};

#[track_caller]
fn assert_silent(command: Command) {
    assert_eq!(finish(command).exits(0).stderr, "");
}

#[track_caller]
fn assert_warns_once(command: Command, advice: &str) {
    let ran = finish(command).exits(0);
    assert_eq!(ran.stderr.matches(advice).count(), 1, "{ran}");
}

#[test]
fn long_ttl_needs_a_stated_max_ttl() {
    let fleet = RedisFleet::start(1).unwrap();
    finish(on(&fleet, &["init", "--yes", "--max-ttl", "10m"])).exits(0);
    let advice = "give every client --max-ttl 600s, or use --ttl 30s";

    assert_warns_once(listed(&fleet, &["run", "-w", "20", "--ttl", "5m", "a", "true"]), advice);
    assert_warns_once(listed(&fleet, &["elect", "--log", "json", "--ttl", "5m", "b", "true"]), advice);

    for options in [&["--ttl", "5m", "--max-ttl", "600s", "c"][..], &["--ttl", "30s", "d"]] {
        let ran = finish(listed(&fleet, &["run", "-w", "20"]).args(options).arg("true")).exits(0);
        assert!(!ran.stderr.contains("--max-ttl"), "{ran}");
    }
}

#[test]
fn renew_limit_of_the_file_conflicts_with_elect() {
    let sandbox = Sandbox::new();
    let nodes = [sandbox.nodes()];
    let limit = "renewLimit = '1h'";

    assert_warns_once(configured(&nodes, limit, &["elect", "a", "true"]), "(--max-time)");
    assert_silent(configured(&nodes, limit, &["run", "a", "true"]));

    assert_silent(sandbox.redlock("elect", &["a", "true"]));
    assert_silent(sandbox.run(&["--max-time", "1h", "a", "true"]));
}

#[test]
fn minimum_hold_above_the_period_is_named() {
    let sandbox = Sandbox::new();
    let both = sandbox.run(&["--once-per", "5s", "--at-least", "20s", "a", "true"]);

    assert_warns_once(both, "remove hold_at_least (--at-least)");
    assert_silent(sandbox.run(&["--once-per", "5s", "b", "true"]));
}

#[test]
fn takeover_delay_needs_no_max_ttl() {
    let fleet = fleet(1);
    for subcommand in ["elect", "run"] {
        assert_silent(on(&fleet, &[subcommand, "--takeover-delay", "10m", "a", "true"]));
    }
}

#[test]
fn local_locks_need_no_max_ttl() {
    let name = format!("test-conflicts-{}", std::process::id());

    finish(redlock(["elect", "--local", "--ttl", "10", "--takeover-delay", "60", &name, "true"])).exits(0);
    finish(redlock(["run", "--local", "--ttl", "10", "--takeover-delay", "60", &name, "true"])).exits(0);
    finish(redlock(["run", "--local", "--ttl", "10", "--at-least", "20", "-w", "20", &name, "true"]))
        .exits(0);
}
