//! No step of a script outlives the lock, on either side of `supervise/system`.

use std::process::Command;

use rustix::process::Signal;

use super::signals::assert_none_runs;
use crate::processes::{is_alive, keeper, send, until_gone};
use crate::support::{Process, Sandbox, wrapped};

/// A step that prints its id.
const STEP: &str = "sh -c 'echo $$; exec sleep 1000'";
/// The same, but it ignores SIGTERM.
const DEAF_STEP: &str = "sh -c 'trap \"\" TERM; echo $$; exec sleep 1000'";

/// A script whose shell dies of SIGTERM during this step.
fn script(sandbox: &Sandbox, options: &[&str], step: &str) -> Command {
    let mut command = sandbox.run(options);
    command.args(["a", "bash", "-c", &format!("{step}; echo next")]);
    command
}

#[test]
fn revocation_ends_the_steps_of_all_groups() {
    let sandbox = Sandbox::new();
    let steps = format!("set -m; {DEAF_STEP} & set +m; {DEAF_STEP}");
    let mut job = Process::start(script(&sandbox, &["--ttl", "6", "--grace", "0.2"], &steps));
    let steps = [job.number(), job.number()];

    let _revoke = Process::start(sandbox.redlock("revoke", &["a"]));
    assert_none_runs(&steps, sandbox.run(&[]));
    job.finish().exits(75);
}

#[test]
fn stop_does_not_wait_for_its_time_limit() {
    let sandbox = Sandbox::new();
    let mut job = Process::start(script(&sandbox, &["--stop-timeout", "1h"], STEP));
    let step = job.number();

    job.signal(Signal::TERM);
    assert_none_runs(&[step], sandbox.run(&[]));
    assert_eq!(job.finish().exits(143).stderr, "");
}

#[test]
fn orphan_is_named_and_ended_before_the_release() {
    let sandbox = Sandbox::new();
    let mut job = Process::start(script(&sandbox, &["--grace", "0.2"], &format!("{DEAF_STEP} & read go")));
    let orphan = job.number();

    job.say("go");
    assert_none_runs(&[orphan], sandbox.run(&[]));
    job.finish().exits(137).reports(&format!("(pid {orphan})"));
}

#[test]
fn step_without_its_shell_dies_with_front_or_keeper() {
    for victim in [keeper, std::convert::identity] {
        let sandbox = Sandbox::new();
        let mut job = Process::start(script(&sandbox, &[], &format!("echo $$; {DEAF_STEP}")));
        let shell = job.number();
        let step = job.number();

        job.signal(Signal::TERM);
        until_gone(&[shell]);
        assert!(is_alive(step) && !sandbox.is_free("a"));

        send(victim(job.pid()), Signal::KILL);
        until_gone(&[step]);
    }
}

#[test]
#[cfg(target_os = "linux")] // A private mount breaks ps.
fn step_is_stopped_without_ps_in_pid_namespace() {
    let namespace =
        ["unshare", "--user", "--map-root-user", "--pid", "--fork", "--kill-child", "--mount-proc"];
    let init = "[ ! -e /bin/ps ] || mount --bind /bin/false /bin/ps || exit
        \"$@\" & read go; kill $!; wait $!; flock -n alive echo ended";
    let sandbox = Sandbox::new();
    let run = script(&sandbox, &["--stop-timeout", "0.2"], &format!("flock alive {DEAF_STEP}"));
    let mut job = Process::start(wrapped(&[&namespace[..], &["sh", "-c", init, "sh"]].concat(), &run));
    job.number();

    job.say("go");
    job.finish().exits(0).prints("ended");
}
