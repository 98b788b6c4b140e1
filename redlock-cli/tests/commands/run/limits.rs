//! An option replaces each key of a file that limits the same thing.

use std::process::Command;

use crate::processes::hold;
use crate::support::{Process, Sandbox, configured, eventually, finish, fleet, on};

const SHORT_WAITS: [&str; 2] = ["acquireMaxRetries = 1", "acquireTimeout = '50ms'"];

fn with_file(sandbox: &Sandbox, settings: &str, arguments: &[&str]) -> Command {
    configured(&[sandbox.nodes()], settings, arguments)
}

#[test]
fn wait_outlasts_the_limits_of_the_file() {
    let fleet = fleet(1);
    for settings in SHORT_WAITS {
        for kind in [&["-x"][..], &["--slots", "1"], &["--once-per", "1h"], &["-s"]] {
            let slots = if kind[0] == "--slots" { kind } else { &[] };
            let name = format!("{}{}", settings.len(), kind[0]);
            let mut holder =
                Process::start(on(&fleet, &["run"]).args(slots).args([&name, "-c", "echo held; cat"]));
            assert_eq!(holder.line(), "held");

            // The first report comes after a second, long after the file's limit.
            let mut run = configured(&fleet.urls(), settings, &["run", "-v", "-w", "1h", "-E", "0"]);
            let waiter = Process::start(run.args(kind).args([&name, "echo", "ran"]));
            waiter.wait_for_stderr("waits: ");

            holder.close_stdin();
            waiter.finish().exits(0).prints("ran");
        }
    }
}

#[test]
fn limits_of_the_file_apply_without_wait() {
    let sandbox = Sandbox::new();
    let _holder = hold(&sandbox);

    finish(with_file(&sandbox, "acquireMaxRetries = 1", &["run", "-E", "9", "a", "true"])).exits(9);
}

#[test]
fn reset_outlasts_the_limits_of_the_file() {
    for settings in SHORT_WAITS {
        let fleet = fleet(1);
        let mut holder = Process::start(on(&fleet, &["run", "a", "-c", "echo held; cat"]));
        assert_eq!(holder.line(), "held");

        let reset = Process::start(configured(&fleet.urls(), settings, &["reset", "-w", "1h", "a"]));
        eventually("the reset waits", || {
            finish(on(&fleet, &["status", "--json", "a"])).json()["locks"][0]["waiters"] == 1
        });

        holder.close_stdin();
        reset.finish().exits(0);
    }
}

#[test]
fn max_time_outlasts_the_renew_limit_of_the_file() {
    let sandbox = Sandbox::new();
    let settings = "expiration = '4s'\nrenewLimit = '1ms'";
    let job = |limit: &[&str], name| {
        Process::start(with_file(&sandbox, settings, &["run"]).args(limit).args([name, "sleep", "5"]))
    };

    let limited = job(&["--max-time", "1h"], "a");
    let unlimited = job(&["--max-time", "0"], "b");

    job(&[], "c").finish().exits(75).reports("renewLimit");
    limited.finish().exits(0);
    unlimited.finish().exits(0);
}
