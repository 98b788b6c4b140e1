//! `--check` evaluates a service that reports nothing.

use std::process::Command;

use redlock::testing::servers::PostgresServer;
use redlock_testkit::child::finish;
use rustix::process::Signal;
use serde_json::Value;

use super::run::{Run, built, status};

/// Pauses clients until a former holder has tried to write, and then ends the run.
fn until_a_late_write(mode: &str, code: i32, outcome: &str) -> Value {
    let server = PostgresServer::start().unwrap();
    let url = server.connection_string();
    let deposits = |action| finish(Command::new(built("deposits")).arg(action).env("DATABASE_URL", &url));
    deposits("init").exits(0);
    let options = "--for 5m --ttl 1s --nodes 1 --clients 2 --faults client-pause --check 'deposits check'";
    let mut run = Run::start(options, &["deposits", mode], &[("DATABASE_URL", &url)]);
    let counts = || deposits("check").stdout;
    let accepted = || counts().split(' ').next().unwrap().parse::<usize>().unwrap();
    // A verdict needs three faults, and ten commands after the first. Each client may have a
    // deposit under way.
    run.wait_for_faults("client-pause", 1);
    let enough = accepted() + 12;
    for pauses in 3.. {
        run.wait_for_faults("client-pause", pauses);
        if accepted() >= enough && !counts().ends_with(" 0 refused, 0 lost\n") {
            break;
        }
    }
    run.signal(Signal::INT);
    run.expect(code, outcome)
}

#[test]
#[ignore = "second tier: depends on chance"]
fn the_postgresql_recipe_passes_its_check() {
    let result = until_a_late_write("fenced", 0, "passed");
    assert_eq!(status(&result, "data_check"), "passed");
    assert_eq!(status(&result, "mutual_exclusion"), "not_exercised");
}

#[test]
#[ignore = "second tier: depends on chance"]
fn the_same_service_fails_its_check_without_fencing() {
    let result = until_a_late_write("unfenced", 1, "failed");
    assert!(result["violations"][0]["detail"].as_str().unwrap().contains("deposits were lost"));
}
