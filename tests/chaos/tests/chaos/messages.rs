//! Refusals of options and fleets. Most are compared with the snapshots in `snapshots/`.
//!
//! After adding a line to a table, or rewording a message, run these tests with
//! `INSTA_UPDATE=always` and read the diff.

use std::process::Command;

use insta::assert_snapshot;
use redlock_chaos::fleet::open;
use redlock_testkit::child::finish;
use redlock_testkit::support::fake_server;

/// The error for a command line, which must exit with 2 and leave no file.
fn refusal(line: &str) -> String {
    let folder = tempfile::tempdir().unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_redlock-chaos"));
    let ran = finish(command.args(line.split(' ')).current_dir(&folder)).exits(2);

    assert_eq!(folder.path().read_dir().unwrap().count(), 0, "{line}");
    ran.stderr
}

/// The error for a fleet, which must not show the password `hunter2`.
fn fleet_error(fleet: &str, nodes: usize) -> String {
    let error = open(fleet, nodes).unwrap_err().to_string();
    assert!(!error.contains("hunter2"), "{error}");
    error
}

#[test]
fn invalid_options_are_explained() {
    let lines = [
        "--faults earthquake",
        "--faults ,",
        "--faults client-stop",
        "--faults stall",
        "--fleet elsewhere",
        "--fleet file --nodes 2",
        "--fleet file --faults kill",
        "--report missing/report.html",
        "--ttl 0s",
        "--check true",
        "--",
        "hold job -- true",
    ];
    assert_snapshot!(lines.map(|line| format!("$ {line}\n{}", refusal(line))).concat());
}

/// These messages are not in the snapshot, because they list names that each new safeguard adds to.
#[test]
fn unknown_names_are_refused() {
    for (line, expected) in [
        ("scenarios nowhere", "there is no scenario `nowhere`"),
        ("model boundless", "there is no bound `boundless`"),
        ("--without nothing", "validity_check"),
    ] {
        assert!(refusal(line).contains(expected), "{line}");
    }
}

#[test]
fn unusable_fleets_are_explained() {
    let fleets = [
        ("podman", 3),
        ("process", 0),
        ("sentinel", 3),
        ("user:hunter2@a.invalid:1,:hunter2@b.invalid:2", 3),
        ("rediss://user:hunter2@a.invalid:6379", 1),
        ("http://user:hunter2@a.invalid:6379", 1),
    ];
    let row = |(fleet, nodes)| format!("{fleet}, {nodes}: {}\n", fleet_error(fleet, nodes));
    assert_snapshot!(fleets.map(row).concat());
}

#[cfg(not(feature = "docker"))]
#[test]
fn docker_fleet_names_its_missing_feature() {
    assert!(fleet_error("docker", 3).contains("`--features docker`"));
}

#[test]
fn unreachable_server_is_named_without_its_password() {
    let address = fake_server(drop).to_string();
    let error = refusal(&format!("--for 1s --fleet redis://user:hunter2@{address}"));
    assert!(error.contains(&address) && !error.contains("hunter2"), "{error}");
}
