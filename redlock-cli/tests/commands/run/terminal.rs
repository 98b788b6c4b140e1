//! Signals and lost locks on a terminal. `like_flock.rs` has the keys and prompts.

use std::process::Command;

use rustix::process::{Pid, Signal, kill_process_group};

use crate::processes::{children, send};
use crate::support::{Process, Sandbox, config, finish, path};
use crate::terminal::Terminal;

const CTRL_C: &str = "\u{3}";
/// A shell with job control puts each command into a process group of its own. People use one,
/// scripts do not.
const JOB_CONTROL: &str = "-mc";
const NO_JOB_CONTROL: &str = "-c";

/// A terminal with a shell in a session of its own.
struct Session {
    terminal: Terminal,
    shell: Process,
}

impl Session {
    /// Runs a script, in which `$RUN` is `redlock run` on the locks of this sandbox.
    fn start(sandbox: &Sandbox, options: &str, script: &str) -> Self {
        let terminal = Terminal::new(80);
        let mut shell = Command::new("setsid");
        shell.args(["--ctty", "dash", options, script]);
        sandbox.write("etc.toml", &config(&[sandbox.nodes()], ""));
        shell.env("PATH", path()).env("RUN", "redlock run --config etc.toml").current_dir(sandbox.path(""));
        shell.stdin(terminal.stdio()).stdout(terminal.stdio()).stderr(terminal.stdio());
        Self { terminal, shell: Process::spawn(shell) }
    }
}

/// A service that prints each signal.
const COUNTER: &str = "import signal
signals = {signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGURG}
for number in signals: signal.signal(number, print)
signal.pthread_sigmask(signal.SIG_BLOCK, signals)
print('ready', flush=True)
while True: print('got', signal.Signals(signal.sigwait(signals)).name, flush=True)";

#[test]
fn command_gets_each_signal_once() {
    let sandbox = Sandbox::new();
    sandbox.write("counter.py", COUNTER);
    let mut session = Session::start(&sandbox, JOB_CONTROL, "$RUN a python3 counter.py; exit");
    session.terminal.shows("ready");

    let front = children(session.shell.pid())[0];
    let to_group = |signal| kill_process_group(Pid::from_raw(front).unwrap(), signal).unwrap();
    let by_name = |signal| children(front).into_iter().chain([front]).for_each(|pid| send(pid, signal));
    let to_front = |signal| send(front, signal);
    let senders: [&dyn Fn(Signal); 4] = [&to_group, &to_front, &by_name, &to_front];
    let signals = [(Signal::INT, "SIGINT"), (Signal::TERM, "SIGTERM"), (Signal::HUP, "SIGHUP")];

    for (sender, (signal, name)) in senders.iter().flat_map(|sender| signals.map(|signal| (sender, signal))) {
        sender(signal);
        session.terminal.shows(name);
        // A copy would be forwarded before this one.
        send(front, Signal::URG);
        session.terminal.shows("SIGURG");
    }

    let output = session.terminal.output();
    assert_eq!(signals.map(|(_, name)| output.matches(name).count()), [senders.len(); 3], "{output}");
    send(front, Signal::KILL);
}

#[test]
#[cfg(linux_side)] // Only `/proc` shows which process handles a signal.
fn clean_up_outlasts_the_wrapper_after_ctrl_c() {
    let sandbox = Sandbox::new();
    // Without the signal, the service would be a left-over, and get SIGTERM after the grace.
    let service =
        "trap 'trap - INT; sleep 0.3; echo cleaned; exit' INT; echo ready; while :; do sleep 0.05; done";
    sandbox.write("service", service);
    let script = "trap : INT; $RUN --grace 0.01 a xargs -a /dev/null sh service; echo code-$?";
    let mut session = Session::start(&sandbox, NO_JOB_CONTROL, script);

    session.terminal.shows("ready");
    session.terminal.type_in(CTRL_C);
    session.terminal.shows("cleaned");
    session.terminal.shows("code-130");
}

#[test]
fn lost_lock_kills_the_workers_but_not_the_caller() {
    let sandbox = Sandbox::new();
    let worker = "trap \"\" TERM; (sleep 1000 &); setsid sleep 1000 & echo ready; wait";
    let script = format!("$RUN --ttl 4 --grace 0.1 a sh -c '{worker}' | cat; echo all-have-ended");
    let mut session = Session::start(&sandbox, NO_JOB_CONTROL, &script);
    session.terminal.shows("ready");
    finish(sandbox.redlock("revoke", &["a"])).exits(0);
    session.terminal.shows("all-have-ended");
}
