//! In the caller's process group, no work outlives the lock, and no stranger is signalled.

use std::os::unix::process::CommandExt as _;
use std::process::Command;

use rustix::process::{Pid, Signal, kill_process_group};

use crate::processes::{children, is_alive, is_suspended, keeper, send, until_gone};
use crate::run::signals::assert_none_runs;
use crate::support::{Process, Sandbox, eventually};

/// Prints the ids of a child, of an orphan, of a daemon and of itself. All ignore requests to stop.
const FAMILY: &str = "trap '' TERM HUP INT
    sleep 1000 & echo $!
    (sleep 1000 & echo $!)
    (setsid sh -c 'echo $$; exec sleep 1000' &)
    echo $$; read go";

const SHORT_LIMITS: [&str; 6] = ["--ttl", "6", "--grace", "0.2", "--stop-timeout", "0.2"];

/// A run in the process group of a stranger, which prints each signal that it gets.
struct SharedJob {
    sandbox: Sandbox,
    stranger: Process,
    front: Process,
}

impl SharedJob {
    fn start(subcommand: &str, arguments: &[&str]) -> Self {
        let script = "for name in HUP INT TERM TSTP CONT URG; do trap \"echo $name\" $name; done; echo ready; read go; :";
        let mut stranger = Process::start(Command::new("bash").args(["-c", script]).process_group(0));
        assert_eq!(stranger.line(), "ready");

        let sandbox = Sandbox::new();
        let mut command = sandbox.redlock(subcommand, arguments);
        let front = Process::start(command.env("REDLOCK_FOREGROUND", "true").process_group(stranger.pid()));
        Self { sandbox, stranger, front }
    }

    /// Starts [`FAMILY`] behind these words, and returns its ids too.
    fn family(subcommand: &str, wrapper: &[&str]) -> (Self, [i32; 4]) {
        let mut job =
            Self::start(subcommand, &[&SHORT_LIMITS[..], &["a"], wrapper, &["sh", "-c", FAMILY]].concat());
        let family = [(); 4].map(|()| job.front.number());
        (job, family)
    }

    fn signal_group(&self, signal: Signal) {
        kill_process_group(Pid::from_raw(self.stranger.pid()).unwrap(), signal).unwrap();
    }

    /// Waits for the front, checks that the stranger has got no signal, and returns the exit code.
    fn finish(mut self) -> Option<i32> {
        let code = self.front.finish().code;
        self.stranger.close_stdin();
        assert_eq!(self.stranger.finish().exits(0).stdout, "");
        code
    }
}

/// A run of another lock, which inherits the variable.
const NESTED: &[&str] = &[env!("CARGO_BIN_EXE_redlock"), "run", "b"];

#[test]
fn stop_and_death_of_the_front_end_all_before_the_release() {
    for (subcommand, wrapper) in [("run", &[][..]), ("elect", &[]), ("run", NESTED)] {
        for (signal, code) in [(Signal::TERM, Some(137)), (Signal::KILL, None)] {
            let (job, family) = SharedJob::family(subcommand, wrapper);
            job.front.signal(Signal::URG);
            job.front.signal(signal);

            assert_none_runs(&family, job.sandbox.run(&[]));
            assert_eq!(job.finish(), code);
        }
    }
}

#[test]
fn orphans_end_before_the_release_without_the_witness() {
    let (mut job, family) = SharedJob::family("run", &[]);
    send(children(job.front.pid())[0], Signal::KILL);
    job.front.say("go");

    assert_none_runs(&family, job.sandbox.run(&[]));
    assert_eq!(job.finish(), Some(137));
}

#[test]
fn killed_or_stopped_keeper_ends_all() {
    for (signal, wrapper) in [(Signal::KILL, &[][..]), (Signal::KILL, NESTED), (Signal::STOP, NESTED)] {
        let (mut job, family) = SharedJob::family("run", wrapper);
        send(keeper(job.front.pid()), signal);

        job.front.wait();
        assert!(!family.into_iter().any(is_alive));
        assert_eq!(job.finish(), Some(75));
    }
}

#[test]
fn daemon_dies_with_the_killed_group() {
    for subcommand in ["run", "elect"] {
        let (job, family) = SharedJob::family(subcommand, &[]);
        job.signal_group(Signal::KILL);
        assert_none_runs(&family, job.sandbox.run(&[]));
    }
}

#[test]
fn revocation_ends_all_of_a_stopped_group() {
    let (job, family) = SharedJob::family("run", NESTED);
    job.signal_group(Signal::STOP);

    let _revoke = Process::start(job.sandbox.redlock("revoke", &["a"]));
    assert_none_runs(&family, job.sandbox.run(&[]));
    assert!(is_suspended(job.stranger.pid()));

    job.signal_group(Signal::CONT);
    job.front.finish().exits(75);
}

#[test]
fn suspension_of_the_front_spares_the_caller() {
    let mut job = SharedJob::start("run", &["a", "sh", "-c", "echo $$; read go"]);
    let command = job.front.number();

    job.front.signal(Signal::TSTP);
    eventually("both are suspended", || is_suspended(command) && is_suspended(job.front.pid()));
    assert!(!job.sandbox.is_free("a"));

    job.front.signal(Signal::CONT);
    job.front.say("go");
    assert_eq!(job.finish(), Some(0));
}

#[test]
fn each_term_runs_in_the_group_of_the_caller() {
    let mut job = SharedJob::start("elect", &["--restart", "a", "cut", "-d ", "-f5", "/proc/self/stat"]);
    assert_eq!([job.front.number(), job.front.number()], [job.stranger.pid(); 2]);
}

#[test]
fn close_leaves_a_service() {
    let mut job = SharedJob::start("run", &["-o", "a", "-c", "sleep 1000 >/dev/null 2>&1 & echo $!"]);
    let service = job.front.number();
    assert_eq!(job.finish(), Some(0));

    assert!(is_alive(service));
    send(service, Signal::KILL);
    until_gone(&[service]);
}

#[test]
fn command_gets_each_signal_once() {
    let counter = "import signal
signals = {signal.SIGTERM, signal.SIGURG}
for number in signals: signal.signal(number, print)
signal.pthread_sigmask(signal.SIG_BLOCK, signals)
print('ready')
while True: print(signal.Signals(signal.sigwait(signals)).name)";
    let mut job = SharedJob::start("run", &["a", "python3", "-uSc", counter]);
    assert_eq!(job.front.line(), "ready");

    // The front alone, all processes of redlock in two orders, and the whole group.
    let front = job.front.pid();
    let witness = children(front)[0];
    for targets in [&[front][..], &[keeper(front), witness, front], &[witness, front, keeper(front)], &[]] {
        if targets.is_empty() {
            job.signal_group(Signal::TERM);
        }
        for &pid in targets {
            send(pid, Signal::TERM);
        }
        assert_eq!(job.front.line(), "SIGTERM");

        // A copy would be forwarded before this one.
        send(front, Signal::URG);
        assert_eq!(job.front.line(), "SIGURG");
    }
}

#[test]
fn signal_by_name_ends_a_worker_that_the_command_leaves() {
    let service = "import os, signal, subprocess
signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
signal.signal(signal.SIGURG, lambda *_: os.write(1, b'SIGURG\\n'))
worker = subprocess.Popen(['sleep', '1000'])
print(worker.pid)
worker.wait()";
    let mut job = SharedJob::start("run", &["--grace", "0.2", "a", "python3", "-uSc", service]);
    let worker = job.front.number();
    let front = job.front.pid();
    let keeper = keeper(front);

    // The second signal shows that the front's report has come before the keeper's copy.
    send(children(front)[0], Signal::TERM);
    send(front, Signal::TERM);
    send(front, Signal::URG);
    assert_eq!(job.front.line(), "SIGURG");
    send(keeper, Signal::TERM);

    assert_none_runs(&[worker], job.sandbox.run(&[]));
}

#[test]
#[ignore = "second tier: needs real time"]
fn timely_exit_beside_a_suspended_front_is_no_kill() {
    let limits = ["--max-time", "1", "--grace", "0.75"];
    let mut job = SharedJob::start("run", &[&limits[..], &["a", "sh", "-c", "echo $$; read go"]].concat());
    let command = job.front.number();
    job.front.signal(Signal::STOP);

    assert_none_runs(&[command], job.sandbox.run(&[]));
    job.front.signal(Signal::CONT);

    let ran = job.front.finish().exits(124);
    assert!(!ran.stderr.contains("killing it"), "{}", ran.stderr);
}
