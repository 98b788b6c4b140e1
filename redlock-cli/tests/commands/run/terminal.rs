//! On a terminal: who is in the foreground, Ctrl-C and Ctrl-Z.

use std::process::Command;

use rustix::process::{Pid, Signal, kill_process_group};

use crate::processes::{children, hold, is_suspended, send, until_gone};
use crate::support::{Process, Sandbox, config, eventually, finish, path};
use crate::terminal::Terminal;

const CTRL_C: &str = "\u{3}";
const CTRL_Z: &str = "\u{1a}";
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

    /// Waits for each text and types what follows it.
    #[track_caller]
    fn converse(&mut self, steps: &[(&str, &str)]) {
        for (shown, typed) in steps {
            self.terminal.shows(shown);
            self.terminal.type_in(typed);
        }
    }
}

#[test]
fn terminal_passes_to_the_command_and_back() {
    let sandbox = Sandbox::new();
    // Fields 5 and 8 are the process group and the terminal's foreground group.
    let script = "$RUN a sh -c 'set -- $(cat /proc/$$/stat); echo foreground-$(($5 == $8)); read x; echo got-$x'; \
                  echo code-$?; read y; echo then-$y";
    Session::start(&sandbox, NO_JOB_CONTROL, script).converse(&[
        ("foreground-1", "one\n"),
        ("got-one", ""),
        ("code-0", "two\n"),
        ("then-two", ""),
    ]);
}

#[test]
fn ctrl_c_ends_command_or_wait_and_frees_the_lock() {
    let sandbox = Sandbox::new();
    for (options, script) in [
        (NO_JOB_CONTROL, "$RUN a sh -c 'echo ready; exec sleep 1000'; echo code-$?"),
        (NO_JOB_CONTROL, "$RUN a sh -c 'echo ready; exec $RUN a echo never'; echo code-$?"),
        (
            JOB_CONTROL,
            "echo data | $RUN a bash -c 'sh -c \"echo ready; exec sleep 1000\"; echo never'; echo code-$?",
        ),
    ] {
        // The shell gets Ctrl-C too.
        let script = &format!("trap : INT; {script}");
        Session::start(&sandbox, options, script).converse(&[("ready", CTRL_C), ("code-130", "")]);
        assert!(sandbox.is_free("a"), "{script}");
    }
}

#[test]
fn a_command_may_handle_ctrl_c() {
    let sandbox = Sandbox::new();
    // The sleep is short: a signal just before it is handled only after it.
    let script = "trap : INT; $RUN a bash -c 'trap \"echo caught; exit 5\" INT; echo ready; while :; do sleep 0.2; done'; echo code-$?";
    Session::start(&sandbox, NO_JOB_CONTROL, script).converse(&[
        ("ready", CTRL_C),
        ("caught", ""),
        ("code-5", ""),
    ]);
}

#[test]
fn ctrl_z_suspends_the_command_and_keeps_the_lock() {
    let sandbox = Sandbox::new();
    let script = "$RUN a sh -c 'echo ready; read x; echo got-$x'; echo stopped-$?; read y; echo typed-$y; fg; echo code-$?";
    let mut session = Session::start(&sandbox, JOB_CONTROL, script);
    session.converse(&[("ready", CTRL_Z), ("stopped-1", "mine\n")]);
    assert!(!sandbox.is_free("a"));
    session.converse(&[("typed-mine", "yours\n"), ("got-yours", ""), ("code-0", "")]);
    assert!(sandbox.is_free("a"));
}

#[test]
fn ctrl_z_is_ignored_if_no_shell_could_continue_the_command() {
    let sandbox = Sandbox::new();
    let script = "exec $RUN a sh -c 'echo ready; read x; echo got-$x'";
    Session::start(&sandbox, NO_JOB_CONTROL, script)
        .converse(&[("ready", &format!("{CTRL_Z}on\n")), ("got-on", "")]);
}

#[test]
fn in_the_background_the_command_leaves_the_terminal_alone() {
    let sandbox = Sandbox::new();
    let script = "$RUN a sh -c 'sleep 0.1; echo done' & read x; echo got-$x; wait $!; echo code-$?";
    Session::start(&sandbox, JOB_CONTROL, script).converse(&[
        ("done", "mine\n"),
        ("got-mine", ""),
        ("code-0", ""),
    ]);
}

#[test]
fn piped_command_can_prompt_on_the_terminal() {
    for options in [NO_JOB_CONTROL, JOB_CONTROL] {
        let sandbox = Sandbox::new();
        let script = "echo data | $RUN a sh -c 'echo ready; read x </dev/tty; read y; echo got-$x-$y'; read z; echo then-$z";
        Session::start(&sandbox, options, script).converse(&[
            ("ready", "word\n"),
            ("got-word-data", "mine\n"),
            ("then-mine", ""),
        ]);
    }
}

#[test]
fn on_a_terminal_a_long_wait_is_explained() {
    let sandbox = Sandbox::new();
    let _holder = hold(&sandbox);
    Session::start(&sandbox, NO_JOB_CONTROL, "$RUN a true")
        .converse(&[("redlock: waits: a is held by ", "")]);
}

#[test]
fn command_that_suspends_itself_returns_the_terminal() {
    let sandbox = Sandbox::new();
    let script = "$RUN a sh -c 'kill -STOP $$; exit 3'; echo stopped-$?; fg; echo code-$?";
    Session::start(&sandbox, JOB_CONTROL, script).converse(&[("stopped-1", ""), ("code-3", "")]);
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
fn ctrl_c_reaches_a_command_that_has_left_the_group() {
    let sandbox = Sandbox::new();
    let script = "trap : INT; $RUN a timeout 1000 sh -c 'echo ready; exec sleep 1000'; echo code-$?";
    Session::start(&sandbox, NO_JOB_CONTROL, script).converse(&[("ready", CTRL_C), ("code-130", "")]);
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
    Session::start(&sandbox, NO_JOB_CONTROL, script).converse(&[
        ("ready", CTRL_C),
        ("cleaned", ""),
        ("code-130", ""),
    ]);
}

#[test]
fn suspended_job_ends_with_its_shell() {
    let sandbox = Sandbox::new();
    let script = "$RUN --ttl 30 a sh -c 'echo ready; exec sleep 1000'; echo stopped; read x";
    let mut session = Session::start(&sandbox, JOB_CONTROL, script);
    session.converse(&[("ready", CTRL_Z), ("stopped", "")]);
    let front = children(session.shell.pid())[0];
    eventually("the job is suspended", || is_suspended(front));
    session.shell.kill();
    until_gone(&[front]);
    assert!(sandbox.is_free("a"));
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
