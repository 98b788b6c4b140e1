//! Signals to `redlock run`, and what becomes of the command when one of its processes is killed.

use std::os::unix::process::CommandExt as _;
use std::process::Command;
use std::thread;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process_group};

use crate::processes::{children, hold, is_alive, is_suspended, keeper, send, until_gone};
use crate::support::{Process, Sandbox, eventually, finish, fleet, on, wrapped};

/// A command that prints the process ids of itself, of a child, and of a process in another
/// session. All ignore what can be ignored.
const FAMILY: &str = r#"
    trap '' TERM HUP INT
    sh -c 'trap "" TERM HUP INT; echo $$; while :; do sleep 1000; done' &
    setsid sh -c 'trap "" TERM HUP INT; echo $$; while :; do sleep 1000; done' &
    echo $$
    while :; do sleep 1000; done
"#;

fn start_family(sandbox: &Sandbox, ttl: &str) -> (Process, [i32; 3]) {
    let mut command = Process::start(sandbox.run(&["--ttl", ttl, "a", "bash", "-c", FAMILY]));
    let pids = [command.number(), command.number(), command.number()];
    (command, pids)
}

/// Waits for the lock `a` with a `redlock run`, and fails if one of these processes still runs
/// then.
pub(super) fn assert_none_runs(pids: &[i32], mut run: Command) {
    let pids: Vec<String> = pids.iter().map(i32::to_string).collect();
    let state = if cfg!(linux_side) { "cut -d')' -f2 /proc/$pid/stat" } else { "ps -o stat= -p $pid" };
    let check = format!("for pid in {}; do", pids.join(" "))
        + &format!(" case $({state} 2>/dev/null) in ''|' Z'*|Z*) ;; *) echo $pid runs;; esac; done");
    assert_eq!(finish(run.args(["a", "bash", "-c", &check])).exits(0).stdout, "");
}

#[test]
fn signals_are_forwarded() {
    let sandbox = Sandbox::new();
    let signals = [
        ("HUP", Signal::HUP),
        ("INT", Signal::INT),
        ("QUIT", Signal::QUIT),
        ("TERM", Signal::TERM),
        ("USR1", Signal::USR1),
        ("USR2", Signal::USR2),
        ("ALRM", Signal::ALARM),
        ("WINCH", Signal::WINCH),
        ("CONT", Signal::CONT),
    ];

    let traps: String = signals.map(|(name, _)| format!("trap 'echo {name}' {name};")).concat();
    // The sleep is short: a signal just before it is handled only after it.
    let script = format!("{traps} trap 'exit 3' URG; echo ready; while :; do sleep 0.2; done");
    let mut command = Process::start(sandbox.run(&["a", "bash", "-c", &script]));
    assert_eq!(command.line(), "ready");

    for (name, signal) in signals {
        command.signal(signal);
        assert_eq!(command.line(), name);
    }

    command.signal(Signal::URG);
    command.finish().exits(3);
}

#[test]
fn signal_ends_all_children_and_sets_the_exit_code() {
    let sandbox = Sandbox::new();
    for (signal, code) in [(Signal::TERM, 143), (Signal::INT, 130), (Signal::HUP, 129), (Signal::USR1, 138)] {
        let script = "sh -c 'echo $$; exec sleep 1000' & wait";
        let mut command = Process::start(sandbox.run(&["a", "--", "sh", "-c", script]));
        let child = command.number();
        command.signal(signal);
        command.finish().exits(code);
        assert!(!is_alive(child));
    }
    assert!(sandbox.is_free("a"));
}

/// `redlock run` by a shell that ignores signals, as shells do for commands in the background.
fn run_ignoring(signals: &str, sandbox: &Sandbox, arguments: &[&str]) -> Command {
    wrapped(&["sh", "-c", &format!("trap '' {signals}; exec \"$@\""), "sh"], &sandbox.run(arguments))
}

#[test]
fn ignored_signals_are_forwarded_and_stay_ignored_by_the_command() {
    let sandbox = Sandbox::new();
    let program = "import signal, sys, time\n\
        signal.signal(signal.SIGQUIT, lambda *_: sys.exit(7))\n\
        print('ready', flush=True)\n\
        while True: time.sleep(0.05)";
    let mut command = Process::start(run_ignoring("INT QUIT", &sandbox, &["a", "python3", "-c", program]));
    assert_eq!(command.line(), "ready");
    command.signal(Signal::INT);
    command.signal(Signal::QUIT);
    command.finish().exits(7);
}

#[test]
fn an_ignored_signal_does_not_end_the_wait() {
    let sandbox = Sandbox::new();
    let mut holder = hold(&sandbox);
    let waiter = Process::start(run_ignoring("INT", &sandbox, &["a", "echo", "ran"]));
    eventually("the keeper has started", || !children(waiter.pid()).is_empty());
    waiter.signal(Signal::INT);
    holder.close_stdin();
    assert_eq!(waiter.finish().exits(0).stdout, "ran\n");
}

#[test]
#[ignore = "second tier: needs much CPU time"]
fn ctrl_c_ends_the_wait_at_every_moment_of_the_start() {
    let sandbox = Sandbox::new();
    let mut holder = hold(&sandbox);
    for moment in 0..200 {
        let waiter = Process::start(sandbox.run(&["a", "echo", "no"]).process_group(0));
        thread::sleep(Duration::from_micros(50 * moment));
        kill_process_group(Pid::from_raw(waiter.pid()).unwrap(), Signal::INT).unwrap();
        let ran = waiter.finish();
        // Before the signal is caught, it kills the process.
        assert!([None, Some(130)].contains(&ran.code) && ran.stderr.is_empty(), "{ran}");
    }
    holder.close_stdin();
    holder.finish();
    assert!(sandbox.is_free("a"));
}

#[test]
fn killed_front_stops_everything_and_releases_the_lock() {
    let sandbox = Sandbox::new();
    let (command, family) = start_family(&sandbox, "10");
    command.signal(Signal::KILL);
    assert_eq!(command.finish().code, None);
    until_gone(&family);
    assert_none_runs(&family, sandbox.run(&[]));
}

#[test]
fn killed_keeper_stops_everything_and_loses_the_lock() {
    let sandbox = Sandbox::new();
    let (command, family) = start_family(&sandbox, "30");
    send(keeper(command.pid()), Signal::KILL);
    let ran = command.finish().exits(75).reports("was killed");
    assert!(!cfg!(linux_side) || !ran.reports("and the command with it").stderr.contains("may still run"));
    assert!(!family.into_iter().any(is_alive));
    assert!(!sandbox.is_free("a"), "nobody has released it");
}

#[test]
fn when_both_are_killed_the_command_dies_too() {
    let sandbox = Sandbox::new();
    let mut command = Process::start(sandbox.run(&["a", "sh", "-c", "echo $$; exec sleep 1000"]));
    let pid = command.number();
    let keeper = keeper(command.pid());
    // A stopped process cannot react to the death of the other one.
    send(keeper, Signal::STOP);
    command.signal(Signal::STOP);
    send(keeper, Signal::KILL);
    command.signal(Signal::KILL);
    until_gone(&[pid]);
}

#[test]
fn stopped_keeper_is_killed_with_the_command() {
    let sandbox = Sandbox::new();
    let (command, family) = start_family(&sandbox, "6");
    send(keeper(command.pid()), Signal::STOP);
    command.finish().exits(75).reports("has stalled");
    assert!(!family.into_iter().any(is_alive));
}

#[test]
#[ignore = "second tier: needs real time"]
fn command_of_a_stopped_keeper_dies_before_a_takeover() {
    let sandbox = Sandbox::new();
    // The longer the TTL, the earlier everything is killed.
    let (command, family) = start_family(&sandbox, "10");
    send(keeper(command.pid()), Signal::STOP);
    assert_none_runs(&family, sandbox.run(&[]));
    command.finish().exits(75);
}

#[test]
fn while_the_front_is_stopped_the_lock_is_kept() {
    let sandbox = Sandbox::new();
    let script = "echo ready; read go; echo done";
    let mut command = Process::start(sandbox.run(&["--ttl", "6", "--grace", "0.1", "a", "sh", "-c", script]));
    assert_eq!(command.line(), "ready");
    command.signal(Signal::STOP);
    // Without renewal the lock would be free after 6 s.
    finish(sandbox.run(&["-w", "7", "a", "true"])).exits(1);
    command.signal(Signal::CONT);
    command.close_stdin();
    assert_eq!(command.finish().exits(0).stdout, "done\n");
}

#[test]
fn killed_keeper_of_a_waiter_is_75() {
    let sandbox = Sandbox::new();
    let _holder = hold(&sandbox);
    for subcommand in ["run", "elect"] {
        let waiter = Process::start(sandbox.redlock(subcommand, &["-v", "a", "true"]));
        waiter.wait_for_stderr("waits");
        send(keeper(waiter.pid()), Signal::KILL);
        waiter.finish().exits(75).reports("was killed");
    }
}

#[test]
fn paused_service_suspends_nothing_else() {
    // supervisord has no terminal, and gives each program a process group.
    let supervisor = ["setsid", "-w", "bash", "-c", "set -m; \"$@\" & set +m; wait $!", "bash"];
    for signal in [Signal::STOP, Signal::TSTP] {
        let sandbox = Sandbox::new();
        let elect = sandbox.redlock("elect", &["a", "sh", "-c", "echo $$; exec sleep 1000"]);
        let mut supervisor = Process::start(wrapped(&supervisor, &elect));
        let (service, front) = (supervisor.number(), children(supervisor.pid())[0]);
        send(service, signal);
        eventually("the service is paused", || is_suspended(service));
        assert!(!sandbox.is_free("a") && !is_suspended(front));
        send(front, Signal::TERM);
        supervisor.finish().exits(143);
    }
}

#[test]
#[cfg(target_os = "linux")] // The signal is that of systemd's watchdog.
fn abort_reaches_the_service_and_frees_the_lock() {
    let sandbox = Sandbox::new();
    // The service hangs behind a wrapper, and has no handler for the watchdog's signal.
    let script = "ulimit -c 0; ./service -c 'trap \"\" TERM; echo $$; kill -STOP $$; sleep 1000'; exit";
    finish(Command::new("sh").args(["-c", r#"cp "$(command -v dash)" "$0""#]).arg(sandbox.path("service")))
        .exits(0);
    for subcommand in ["run", "elect"] {
        let mut leader =
            Process::start(sandbox.redlock(subcommand, &["--ttl", "30", "a", "sh", "-c", script]));
        let service = leader.number();
        eventually("the service hangs", || is_suspended(service));
        leader.signal(Signal::ABORT);
        assert_eq!(leader.finish().exits(134).stderr, "", "nothing needs SIGKILL");
        assert!(!is_alive(service) && sandbox.is_free("a"));
    }
}

#[test]
fn suspension_uses_up_the_wait_but_leaves_one_attempt() {
    let fleet = fleet(1);
    let start = |name| {
        let mut holder = Process::start(on(&fleet, &["run", name, "-c", "echo held; cat"]));
        assert_eq!(holder.line(), "held");

        let waiter = Process::start(on(&fleet, &["run", "-v", "-w", "6", name, "true"]).process_group(0));
        waiter.wait_for_stderr("waits");
        waiter.signal(Signal::TSTP);
        eventually("the waiter is suspended", || is_suspended(waiter.pid()));
        (holder, waiter)
    };
    let (_holder, refused) = start("kept");
    let (mut holder, served) = start("released");

    // The first second of the limit has passed before the message.
    thread::sleep(Duration::from_secs(5));
    holder.close_stdin();
    holder.finish().exits(0);
    served.signal(Signal::CONT);
    served.finish().exits(0);

    // A new wait of 6 s would be explained twice.
    let before = refused.stderr().matches("waits:").count();
    refused.signal(Signal::CONT);
    assert!(refused.finish().exits(1).stderr.matches("waits:").count() < before + 2);
}
