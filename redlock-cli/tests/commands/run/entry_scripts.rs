//! In each common form of entry script, the service gets one SIGTERM and finishes its drain.

use std::fs::File;
use std::process::Command;

use rustix::process::Signal;

use crate::support::{Process, Sandbox, eventually, side_by_side, wrapped};

/// The limit in seconds. Steps get their signal after half of it, and all others after nine tenths.
const LIMIT: &str = "12";

/// A service that drains for some seconds, and gives up at a second signal. Like a Go program, it
/// handles SIGINT and SIGQUIT even in the background.
const SERVICE: &str = "
import os, signal, sys, time
signals = []
for number in signal.SIGTERM, signal.SIGINT, signal.SIGQUIT:
    signal.signal(number, lambda *_: signals.append(time.monotonic()))
open('ready', 'w').close()
while not signals or (len(signals) == 1 and time.monotonic() < signals[0] + float(sys.argv[1])):
    time.sleep(0.05)
open('result', 'w').write('drained' if len(signals) == 1 else 'aborted')";

/// Each script, and the drain that it allows. A drain of 7 s outlasts the signal to the steps.
const SCRIPTS: [(&str, &str); 8] = [
    ("exec SERVICE", "7"),
    ("SERVICE; echo next", "7"),
    ("SERVICE & wait", "7"),
    ("trap exit TERM; SERVICE & wait", "7"),
    ("trap 'kill $pid' TERM; SERVICE & pid=$!; wait $pid; wait $pid", "7"),
    ("trap 'kill $pid; wait $pid' TERM; SERVICE & pid=$!; wait", "7"),
    ("trap 'kill $pid' TERM; SERVICE </dev/null & pid=$!; wait; wait", "7"),
    // The trap is delayed, so the service must get its signal as a step.
    ("trap : TERM; SERVICE", "2"),
];

/// Runs a command on a new terminal, and passes SIGTERM on to it.
const TERMINAL: &str = "
import os, pty, signal, sys
pid, terminal = pty.fork()
if pid == 0: os.execv(sys.argv[1], sys.argv[1:])
signal.signal(signal.SIGTERM, lambda *_: os.kill(pid, signal.SIGTERM))
os.waitpid(pid, 0)";

fn assert_all_drain(shell: &str, start: fn(Command) -> Process) {
    side_by_side(SCRIPTS, |(script, drain)| {
        let sandbox = Sandbox::new();
        let script = script.replace("SERVICE", &format!("python3 -SIc \"$0\" {drain}"));
        let leader =
            start(sandbox.redlock("elect", &["--stop-timeout", LIMIT, "a", shell, "-c", &script, SERVICE]));
        eventually("the service runs", || sandbox.path("ready").exists());

        leader.signal(Signal::TERM);

        let ended = leader.finish();
        let result = std::fs::read_to_string(sandbox.path("result")).unwrap_or_default();
        assert_eq!(result, "drained", "{shell}: {script}: {ended}");
    });
}

#[test]
fn service_drains_without_a_terminal() {
    assert_all_drain("bash", Process::start);
}

#[test]
#[ignore = "second tier: waits for a drain"]
fn service_drains_behind_dash() {
    assert_all_drain("dash", Process::start);
}

#[test]
#[ignore = "second tier: waits for a drain"]
fn service_drains_on_a_terminal() {
    assert_all_drain("bash", |command| Process::start(wrapped(&["python3", "-c", TERMINAL], &command)));
}

#[test]
#[ignore = "second tier: waits for a drain"]
fn service_drains_with_the_stdin_of_systemd() {
    assert_all_drain("bash", |mut command| Process::spawn(command.stdin(File::open("/dev/null").unwrap())));
}

#[test]
#[ignore = "second tier: waits for a drain"]
fn service_drains_if_redlock_is_a_background_job() {
    const STARTER: &str = r#"trap 'kill $pid' TERM; "$@" & pid=$!; wait; wait"#;
    assert_all_drain("bash", |command| Process::start(wrapped(&["sh", "-c", STARTER, "sh"], &command)));
}
