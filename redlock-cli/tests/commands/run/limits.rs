//! An option replaces each key of a file that limits the same thing.

use crate::processes::hold;
use crate::support::{
    Process, Sandbox, at, configured, eventually, finish, fleet, holding, on, side_by_side,
};

const SHORT_WAITS: [&str; 2] = ["acquireMaxRetries = 1", "acquireTimeout = '50ms'"];

#[test]
fn wait_outlasts_the_limits_of_the_file() {
    let fleet = fleet(1);
    let urls = fleet.urls();
    let kinds = ["-x", "--slots=1", "--once-per=1h", "-s"];
    let cases = SHORT_WAITS.into_iter().flat_map(|settings| kinds.map(|kind| (settings, kind)));

    side_by_side(cases.enumerate(), |(number, (settings, kind))| {
        let name = number.to_string();
        let of_holder = if kind == "--slots=1" { kind } else { "-x" };
        let mut holder = Process::start(at(&urls, &["run", of_holder, &name, "-c", "echo held; cat"]));
        assert_eq!(holder.line(), "held");

        // The first report comes after a second, long after the file's limit.
        let waiter = Process::start(configured(
            &urls,
            settings,
            &["run", "-v", "-w", "1h", kind, &name, "echo", "ran"],
        ));
        waiter.wait_for_stderr("waits: ");

        holder.close_stdin();
        waiter.finish().exits(0).prints("ran");
    });
}

#[test]
fn limits_of_the_file_apply_without_wait() {
    let sandbox = Sandbox::new();
    let _holder = hold(&sandbox);

    finish(configured(&[sandbox.nodes()], "acquireMaxRetries = 1", &["run", "-E", "9", "a", "true"]))
        .exits(9);
}

#[test]
fn reset_outlasts_the_limits_of_the_file() {
    for settings in SHORT_WAITS {
        let fleet = fleet(1);
        let mut holder = holding(on(&fleet, &["run"]));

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
        Process::start(
            configured(&[sandbox.nodes()], settings, &["run"]).args(limit).args([name, "sleep", "5"]),
        )
    };

    let limited = job(&["--max-time", "1h"], "a");
    let unlimited = job(&["--max-time", "0"], "b");

    job(&[], "c").finish().exits(75).reports("renewLimit");
    limited.finish().exits(0);
    unlimited.finish().exits(0);
}
