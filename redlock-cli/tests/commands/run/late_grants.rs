//! A grant arrives with too little validity to stop a command in time, and cannot be renewed.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use redlock_testkit::network::{Network, Treatment};

use crate::support::{Process, Sandbox, fleet, with_file};

/// With a TTL of 10 s and a grace of 4 s, a command needs more than 6 s of validity.
const DELAY: Duration = Duration::from_millis(4_100);

/// `await_refusal` returns once the subcommand has given up its grant.
fn assert_starts_no_command(subcommand: &str, await_refusal: impl FnOnce(Process)) {
    let fleet = fleet(1);
    let server = fleet.server(0);
    let network = Network::start(&[server.address()], 1).unwrap();
    let is_granted = AtomicBool::new(false);
    network.proxy(0, 0).falsify(move |request| {
        if !request.iter().any(|word| word == "redlock:job") {
            return Treatment::Pass;
        }
        if is_granted.swap(true, Ordering::SeqCst) { Treatment::CutAfter(0) } else { Treatment::Late(DELAY) }
    });

    let sandbox = Sandbox::new();
    let url = server.url().replace(&server.address(), &network.proxy(0, 0).reached_at());
    let config = format!("[lock.redlock]\nnodes = [{url:?}]\nnodeTimeout = '10s'\nconnectTimeout = '10s'");
    let mut command = with_file(&config, &[subcommand, "--ttl", "10", "--grace", "4", "job", "touch"]);

    await_refusal(Process::start(command.arg(sandbox.path("started"))));

    assert!(!sandbox.path("started").exists());
}

#[test]
fn run_starts_no_command() {
    assert_starts_no_command("run", |run| drop(run.finish().exits(69)));
}

#[test]
fn elect_starts_no_command() {
    assert_starts_no_command("elect", |elect| elect.wait_for_stderr("the command was not started"));
}
