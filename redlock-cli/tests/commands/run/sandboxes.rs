//! Systems that refuse a call, or show less in `/proc`. Each fault has a harmless counterpart.

mod filter;
mod masks;

use std::os::unix::process::CommandExt as _;
use std::process::Command;

use nix::libc::{PR_GET_CHILD_SUBREAPER, PR_SET_CHILD_SUBREAPER, PR_SET_DUMPABLE, PR_SET_NAME};
use nix::libc::{SYS_pidfd_open, SYS_pidfd_send_signal, SYS_prctl, SYS_timerfd_create};
use rustix::io::Errno;
use rustix::process::{Pid, Signal, kill_process_group};

use super::signals::assert_none_runs;
use crate::processes::{is_alive, keeper, send, until_gone};
use crate::support::{Process, Sandbox, finish, fleet, on, wrapped};
use filter::{refusing, refusing_prctl};

const MAY_STILL_RUN: &str = "processes that it has started may still run";

/// A script whose step prints its id, and runs in another process group.
const SCRIPT_WITH_STEP: &str = "setsid -w sh -c 'echo $$; exec sleep 1000 >/dev/null 2>&1'; exit";

/// Runs a command as under qemu-user 7.2.
fn without_subreaper(command: Command) -> Command {
    refusing_prctl(PR_SET_CHILD_SUBREAPER, command)
}

#[test]
fn refused_subreaper_causes_one_warning() {
    let fleet = fleet(1);

    for subcommand in ["run", "elect"] {
        let ran = finish(without_subreaper(on(&fleet, &[subcommand, "a", "echo", "ran"])));

        let ran = ran.exits(0).prints("ran").reports("PR_SET_CHILD_SUBREAPER").reports("`exec`");
        assert_eq!(ran.stderr.matches("can outlive the lock").count(), 1, "{ran}");
    }
}

#[test]
fn other_refused_prctl_options_cause_no_warning() {
    let fleet = fleet(1);
    let mut command = on(&fleet, &["run", "a", "echo", "ran"]);
    for option in [PR_GET_CHILD_SUBREAPER, PR_SET_DUMPABLE, PR_SET_NAME] {
        command = refusing_prctl(option, command);
    }

    let ran = finish(command);

    assert_eq!(ran.exits(0).prints("ran").stderr, "");
}

#[test]
fn service_started_with_exec_keeps_the_lock_without_a_subreaper() {
    let fleet = fleet(1);
    let service = "trap 'sleep 0.5; exit 0' TERM; echo $$; while :; do sleep 0.05; done";
    let command = on(&fleet, &["elect", "a", "sh", "-c", "exec sh -c \"$0\"", service]);
    let mut leader = Process::start(without_subreaper(command));
    let service = leader.number();

    leader.signal(Signal::TERM);

    assert_none_runs(&[service], on(&fleet, &["run"]));
    leader.finish().exits(0).reports("can outlive the lock");
}

#[test]
fn dead_keeper_without_a_subreaper_admits_survivors() {
    let fleet = fleet(1);
    let mut job = Process::start(without_subreaper(on(&fleet, &["run", "a", "sh", "-c", SCRIPT_WITH_STEP])));
    let step = job.number();

    send(keeper(job.pid()), Signal::KILL);
    let ran = job.finish();

    // The front finds the step only if it searches before the kernel has killed the script.
    if is_alive(step) {
        send(step, Signal::KILL);
    }
    ran.exits(75).reports(MAY_STILL_RUN);
}

#[test]
fn loss_without_a_subreaper_kills_the_steps_that_can_be_found() {
    let fleet = fleet(1);
    let mut job = Process::start(without_subreaper(on(&fleet, &["run", "a", "sh", "-c", SCRIPT_WITH_STEP])));
    let step = job.number();

    fleet.server(0).command(&["SET", "redlock:a", "somebody else", "PX", "60000"]).unwrap();

    job.finish().exits(75).reports("the lock was lost").reports(MAY_STILL_RUN);
    until_gone(&[step]);
}

#[test]
fn refused_prctl_exits_78_and_leaves_the_period_unused() {
    let fleet = fleet(1);
    let job = || on(&fleet, &["run", "--once-per", "1h", "a", "echo", "ran"]);

    for command in [job(), on(&fleet, &["elect", "a", "echo", "ran"])] {
        let refused = finish(refusing(SYS_prctl, Errno::PERM, command));

        let refused = refused.exits(78).reports("refuses prctl PR_SET_PDEATHSIG");
        assert_eq!(refused.stderr.lines().count(), 1, "{refused}");
        assert_eq!(refused.stdout, "");
    }

    finish(job()).exits(0).prints("ran");
}

#[test]
fn steps_are_stopped_if_process_descriptors_are_refused() {
    for (call, error) in [(SYS_pidfd_open, Errno::ACCESS), (SYS_pidfd_send_signal, Errno::NOSYS)] {
        let sandbox = Sandbox::new();
        let command = sandbox.run(&["a", "sh", "-c", SCRIPT_WITH_STEP]);
        let mut job = Process::start(refusing(call, error, command));
        let step = job.number();

        job.signal(Signal::TERM);

        assert_eq!(job.finish().exits(143).stderr, "");
        assert!(!is_alive(step));
    }
}

/// Sends SIGQUIT to a whole job, as Ctrl-\ does. Returns redlock's exit code, if it has one.
fn quit_job(prepare: fn(Command) -> Command) -> Option<i32> {
    let sandbox = Sandbox::new();
    // `sh` may be bash, which ignores SIGQUIT until it has started `sleep`.
    let script = "ulimit -c 0; echo ready; exec sleep 1000";
    let mut command = prepare(sandbox.run(&["--foreground", "a", "dash", "-c", script]));
    let mut job = Process::start(command.process_group(0));
    assert_eq!(job.line(), "ready");

    kill_process_group(Pid::from_raw(job.pid()).unwrap(), Signal::QUIT).unwrap();
    job.finish().code
}

#[test]
fn front_dies_of_sigquit_only_if_it_cannot_dump_core() {
    assert_eq!(quit_job(|command| command), None);
    assert_eq!(quit_job(|command| refusing_prctl(PR_SET_DUMPABLE, command)), Some(131));
}

#[test]
fn refused_timer_is_not_reported_as_a_shortage() {
    let fleet = fleet(1);
    let run = |error| finish(refusing(SYS_timerfd_create, error, on(&fleet, &["run", "a", "true"])));

    for error in [Errno::PERM, Errno::NOSYS, Errno::INVAL] {
        let ran = run(error).exits(75).reports("the system refuses a call").reports("timerfd_create");
        assert!(!ran.stderr.contains("descriptors"), "{ran}");
    }

    run(Errno::MFILE).exits(75).reports("lacks threads or file descriptors");
}

/// Runs a command after this one has changed the mounts.
fn after_mount(mount: &str, command: &Command) -> Command {
    let namespace = ["unshare", "--user", "--map-root-user", "--pid", "--fork", "--mount"];
    let script = format!("{mount} && exec \"$@\"");
    wrapped(&[&namespace[..], &["sh", "-c", &script, "sh"]].concat(), command)
}

#[test]
fn hidden_boot_id_is_told_from_a_missing_proc_in_pid_namespace() {
    let sandbox = Sandbox::new();
    let job = sandbox.run(&["a", "true"]);
    let subset = "mount -t proc -o subset=pid proc /proc";

    let hidden = finish(after_mount(subset, &job)).exits(78).reports("ProcSubset=all");
    assert!(!hidden.stderr.contains("mount /proc"), "{hidden}");

    // The advice works, and other stores do not need it.
    finish(after_mount("mount -t proc proc /proc", &job)).exits(0);
    finish(after_mount(subset, &on(&fleet(1), &["run", "a", "true"]))).exits(0);

    let missing = finish(after_mount("mount -t tmpfs none /proc", &sandbox.redlock("status", &[])));
    assert!(missing.to_string().contains("mount /proc"), "{missing}");
}
