//! The table of signals in the manual page of `run`, cell by cell.

use std::os::unix::process::CommandExt as _;
use std::process::Command;
use std::sync::LazyLock;

use redlock_testkit::markdown::code;
use rustix::process::Signal;

use crate::processes::{children, hold, is_suspended, keeper, send};
use crate::support::{Process, Sandbox, eventually, finish, redlock, wrapped};

/// A service that prints each signal, and exits with 7 when its stdin is closed.
const SERVICE: &str = "
import os, select, signal
for name in 'HUP INT QUIT TERM USR1 USR2 ALRM WINCH URG IO TTIN TTOU CONT'.split():
    signal.signal(getattr(signal, 'SIG' + name), lambda *_, name=name: os.write(1, name.encode() + b'\\n'))
os.write(1, b'ready\\n')
while not select.select([0], [], [], 0.02)[0]: pass
os._exit(7)";

/// The interpreter itself. `python3` may be a version manager's script, which starts slowly.
static PYTHON: LazyLock<String> = LazyLock::new(|| {
    finish(Command::new("python3").args(["-c", "import sys; print(end=sys.executable)"])).exits(0).stdout
});

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Setting {
    Direct,
    BehindShell,
    Pid1,
}

/// One signal of a row, for one subcommand.
#[derive(Debug)]
struct Case<'a> {
    setting: Setting,
    subcommand: &'a str,
    options: Vec<&'a str>,
    name: &'a str,
}

/// A running redlock, with the id of the process that gets the signals.
struct Started {
    running: Process,
    front: i32,
}

fn signal(name: &str) -> Signal {
    let named: nix::sys::signal::Signal = format!("SIG{name}").parse().unwrap();
    Signal::from_named_raw(named as i32).unwrap()
}

/// Starts a command that has no terminal, even if the tests have one. As under supervisord, it
/// leads a process group in its parent's session, so the kernel lets signals suspend it.
fn without_terminal(command: &Command) -> Process {
    const DETACH: &str = "
import fcntl, os, signal, sys, termios
try: fcntl.ioctl(os.open('/dev/tty', os.O_RDWR), termios.TIOCNOTTY)
except OSError: pass
for name in signal.SIGTTIN, signal.SIGTTOU, signal.SIGPIPE: signal.signal(name, signal.SIG_DFL)
os.execvp(sys.argv[1], sys.argv[1:])";
    Process::start(wrapped(&[PYTHON.as_str(), "-SIc", DETACH], command).process_group(0))
}

impl Case<'_> {
    fn start(&self, sandbox: &Sandbox, options: &[&str]) -> Started {
        let mut command = sandbox.redlock(self.subcommand, &[&self.options[..], options, &["a"]].concat());
        if self.setting == Setting::BehindShell {
            // The last step keeps the shell from replacing itself with the service.
            command.args(["sh", "-c", "\"$@\"; exit", "sh"]);
        }
        command.args([PYTHON.as_str(), "-SIc", SERVICE]);
        if self.setting == Setting::Pid1 {
            command = wrapped(&[PID_NAMESPACE, &["--mount-proc"]].concat(), &command);
        }
        let is_for_terminals = ["TTIN", "TTOU"].contains(&self.name);
        let running = if is_for_terminals {
            without_terminal(&command)
        } else {
            Process::start(command.process_group(0))
        };
        let child = |pid| {
            eventually("a child has started", || !children(pid).is_empty());
            children(pid)[0]
        };
        let front = if self.setting == Setting::Pid1 { child(running.pid()) } else { running.pid() };
        // Signals are caught before the keeper is started.
        child(front);
        Started { running, front }
    }

    fn lead(&self, sandbox: &Sandbox, options: &[&str]) -> Started {
        let mut leader = self.start(sandbox, options);
        assert_eq!(leader.running.line(), "ready");
        leader
    }

    fn standby(&self, held: &Sandbox, cell: &str) {
        let Started { running, front } = self.start(held, &[]);
        match cell {
            "exits" => {
                send(front, signal(self.name));
                running.finish().exits(128 + signal(self.name).as_raw());
                return;
            }
            "dies" => {
                send(front, signal(self.name));
                return assert_eq!(running.finish().stdout, "");
            }
            "ignores it" => send(front, signal(self.name)),
            "is suspended" | "resumes" => self.suspend_and_resume(front),
            _ => panic!("unknown cell: {cell}"),
        }
        // The exit code tells which of the two signals has ended it.
        send(front, Signal::ALARM);
        running.finish().exits(142);
    }

    fn suspend_and_resume(&self, front: i32) {
        send(front, Signal::TSTP);
        if self.setting != Setting::Pid1 {
            eventually("it is suspended", || is_suspended(front));
            send(front, Signal::CONT);
        }
    }

    fn leader(&self, cell: &str) {
        // This limit makes every request to stop visible at once.
        const NO_TIME: &[&str] = &["--stop-timeout", "0"];
        let sandbox = Sandbox::new();
        let Started { running, front } = self.lead(&sandbox, NO_TIME);
        match cell {
            "passes it on, and stops" => {
                send(front, signal(self.name));
                running.finish().reports("(--stop-timeout); killing it");
                self.check(&sandbox, self.lead(&sandbox, &[]), "passes it on");
            }
            "passes it on, and stops if the command dies of it" if self.setting == Setting::BehindShell => {
                send(front, signal(self.name));
                running.finish().exits(128 + signal(self.name).as_raw()).reports("(--stop-timeout)");
            }
            "passes it on, and stops if the command dies of it" => {
                self.check(&sandbox, Started { running, front }, "passes it on");
            }
            _ => self.check(&sandbox, Started { running, front }, cell),
        }
    }

    fn stopping_leader(&self, cell: &str) {
        let sandbox = Sandbox::new();
        let mut leader = self.lead(&sandbox, &["--stop-timeout", "1h"]);
        send(leader.front, Signal::TERM);
        assert_eq!(leader.running.line(), "TERM");
        if self.setting == Setting::BehindShell {
            let keeper = keeper(leader.front);
            eventually("the shell has ended", || {
                children(keeper).into_iter().all(|pid| children(pid).is_empty())
            });
            eventually("the shell was waited for", || children(keeper).len() == 1);
        }
        self.check(&sandbox, leader, cell);
    }

    /// Checks a cell in which the service goes on, or is killed with redlock.
    fn check(&self, sandbox: &Sandbox, Started { mut running, front }: Started, cell: &str) {
        match cell {
            "passes it on" | "passes it to the process group" => {
                send(front, signal(self.name));
                assert_eq!(running.line(), self.name);
            }
            "is suspended with the command" | "resumes with the command" => {
                self.suspend_and_resume(front);
                assert_eq!(running.line(), "CONT");
            }
            "dies with the command" => {
                send(front, signal(self.name));
                // The output ends only when the service has ended.
                return assert_eq!(running.line(), "");
            }
            _ => panic!("unknown cell: {cell}"),
        }
        running.close_stdin();
        let ended = running.finish();
        assert_eq!((&*ended.stdout, &*ended.stderr), ("", ""), "the service gets each signal once");
        assert!(ended.code == Some(7) || self.setting == Setting::BehindShell, "{ended}");
        assert!(sandbox.is_free("a"));
    }
}

/// The table of signals, with one row in each line. Bold words are in backticks.
fn table_of_the_manual_page() -> String {
    let page = finish(redlock(["man", "run"])).exits(0).stdout;
    let page = page.replace("T{\n", "").replace("\nT}", "");
    let (_, rest) = page.split_once("signal|sent to|standby|leader|stopping leader\n").unwrap();
    let (table, _) = rest.split_once(".TE\n").unwrap();

    table.replace("\\fB", "`").replace("\\fR", "`").replace("\\-", "-")
}

/// Checks at most this many pairs of a signal and a subcommand in each row.
fn check_table(setting: Setting, per_row: usize) {
    let table = table_of_the_manual_page();
    let rows: Vec<Vec<&str>> = table.lines().map(|row| row.split('|').collect()).collect();
    assert!(rows.len() >= 7, "{rows:?}");
    let held = Sandbox::new();
    let _holder = hold(&held);
    for row in rows {
        let [signals, subcommands, standby, leader, stopping] = row[..] else { panic!("{row:?}") };
        let pairs = code(signals).flat_map(|word| code(subcommands).map(move |sub| (word, sub)));
        for (word, subcommand) in pairs.take(per_row) {
            // The named signals have another meaning by default.
            let (name, options) = match word {
                "--stop-signal" => ("WINCH", vec![word, "sigwinch"]),
                "--reload-signal" => ("QUIT", vec![word, "3"]),
                name => (name, Vec::new()),
            };
            let case = Case { setting, subcommand, options, name };
            println!("{case:?}");
            if setting != Setting::BehindShell {
                case.standby(&held, standby);
            }
            case.leader(leader);
            case.stopping_leader(stopping);
        }
    }
}

/// Makes a program the first process of a PID namespace.
const PID_NAMESPACE: &[&str] = &["unshare", "--user", "--map-root-user", "--pid", "--fork", "--kill-child"];

#[test]
fn holds_for_a_plain_command() {
    check_table(Setting::Direct, 1);
}

#[test]
#[ignore = "second tier: needs much CPU time"]
fn holds_for_every_signal_of_a_row() {
    check_table(Setting::Direct, usize::MAX);
}

#[test]
#[ignore = "second tier: needs much CPU time"]
#[cfg(linux_side)] // Only `/proc` shows which process handles a signal.
fn holds_behind_a_shell() {
    check_table(Setting::BehindShell, 1);
}

#[test]
#[ignore = "second tier: needs much CPU time"]
#[cfg(linux_side)] // Only Linux has PID namespaces.
fn holds_as_pid_1_in_pid_namespace() {
    check_table(Setting::Pid1, 1);
}

#[test]
#[ignore = "second tier: starts hundreds of processes"]
#[cfg(linux_side)] // Only `/proc` shows which process handles a signal.
fn holds_for_every_signal_behind_a_shell() {
    check_table(Setting::BehindShell, usize::MAX);
}

#[test]
#[ignore = "second tier: starts hundreds of processes"]
#[cfg(linux_side)] // Only Linux has PID namespaces.
fn holds_for_every_signal_as_pid_1_in_pid_namespace() {
    check_table(Setting::Pid1, usize::MAX);
}

#[test]
#[cfg(linux_side)] // Only Linux has PID namespaces.
fn outer_proc_works_in_pid_namespace() {
    let sandbox = Sandbox::new();
    let script =
        "setsid sh -c 'trap \"echo told; exit\" TERM; echo ready; while :; do sleep 0.05; done'; exit";
    let mut command = Process::start(wrapped(PID_NAMESPACE, &sandbox.run(&["a", "sh", "-c", script])));
    assert_eq!(command.line(), "ready");
    send(children(command.pid())[0], Signal::TERM);
    command.finish().exits(143).prints("told");
    assert!(sandbox.is_free("a"));
}

#[test]
#[cfg(linux_side)] // Only Linux has PID namespaces.
fn missing_proc_is_78_in_pid_namespace() {
    let hide = ["--mount", "sh", "-c", "mount -t tmpfs none /proc && exec \"$@\"", "sh"];
    let sandbox = Sandbox::new();
    for subcommand in ["run", "elect"] {
        let redlock = sandbox.redlock(subcommand, &["a", "true"]);
        let command = wrapped(&[PID_NAMESPACE, &hide].concat(), &redlock);
        finish(command).exits(78).reports("mount -t proc proc /proc");
    }
}

#[test]
fn terminal_signals_do_not_freeze_a_command_without_a_handler() {
    let script = "trap 'echo resumed' CONT; echo ready; while :; do sleep 0.05; done";
    for options in [
        &[][..],
        #[cfg(linux_side)] // Only that side has the option.
        &["--foreground"],
    ] {
        let sandbox = Sandbox::new();
        let mut leader =
            without_terminal(&sandbox.redlock("elect", &[options, &["a", "sh", "-c", script]].concat()));
        assert_eq!(leader.line(), "ready");

        // `killall` signals the keeper too.
        for signal in [Signal::TTIN, Signal::TTOU] {
            send(keeper(leader.pid()), signal);
            leader.signal(signal);
            assert_eq!(leader.line(), "resumed", "{options:?}");
        }

        leader.signal(Signal::TERM);
        leader.finish().exits(143);
    }
}
