//! `Election::abort_on_overrun`.

use std::io::{self, Write as _};
use std::net::Shutdown;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::ExitStatusExt as _;
use std::process::{Command, Stdio};
use std::time::Duration;
use std::{env, thread};

use futures::executor::block_on;
use redlock::backend::memory::MemoryNode;
use redlock::testing::real_env;
use redlock::testing::servers::RedisServer;
use redlock_testkit::child::{Process, finish};
use redlock_testkit::support::{LIMIT, patient};
use redlock_testkit::this_test;
use rustix::process::{Resource, Rlimit, setrlimit};

const NODE: &str = "OVERRUN_NODE";

#[test]
fn overrun_aborts_the_process() {
    if let Ok(url) = env::var(NODE) {
        setrlimit(Resource::Core, Rlimit { current: Some(0), maximum: Some(0) }).unwrap();
        let locks = block_on(patient().nodes([url]).ttl(Duration::from_secs(1)).init()).unwrap();
        let election = locks.election("leader").abort_on_overrun();
        let _leadership = block_on(election.campaign()).unwrap();
        println!("leading");
        // Stands for work that blocks its thread.
        return thread::sleep(LIMIT);
    }
    let server = RedisServer::start().unwrap();
    let mut leader = Process::start(this_test().env(NODE, server.url()));
    leader.wait_for_stdout("leading");
    server.kill();
    assert_eq!(leader.wait().signal(), Some(libc::SIGABRT));
}

/// Set in the process that overruns.
const CHILD: &str = "OVERRUN_CHILD";

/// Loses a leadership, and keeps working. The large drift allowance gives the abort its longest
/// deadline.
fn overrun_without_a_log() {
    setrlimit(Resource::Core, Rlimit { current: Some(0), maximum: Some(0) }).unwrap();
    let env = real_env().unwrap();
    let store = MemoryNode::new("memory", env.clone());
    let builder = patient().node(store.clone()).env(env).ttl(Duration::from_secs(2)).drift_factor(0.1);
    let locks = block_on(builder.build()).unwrap();

    let leadership = block_on(locks.election("chief").abort_on_overrun().campaign()).unwrap();
    store.evict(leadership.name());
    thread::sleep(LIMIT);
}

#[test]
fn abort_says_why_even_if_a_thread_has_locked_stderr() {
    if env::var_os(CHILD).is_some() {
        let _locked = io::stderr().lock();
        return overrun_without_a_log();
    }

    let stderr = finish(this_test().env(CHILD, "1")).stderr;
    assert!(stderr.contains("\"chief\"") && stderr.contains("has not ended with its leadership"), "{stderr}");
}

#[test]
fn blocked_stderr_does_not_prevent_the_abort() {
    if env::var_os(CHILD).is_some() {
        return overrun_without_a_log();
    }

    let (mut full, _unread) = UnixStream::pair().unwrap();
    full.set_nonblocking(true).unwrap();
    while full.write(b".").is_ok() {}
    full.set_nonblocking(false).unwrap();

    let mut leader = Process::spawn(this_test().env(CHILD, "1").stderr(OwnedFd::from(full)));
    assert_eq!(leader.wait().signal(), Some(libc::SIGABRT));
}

#[test]
#[allow(unsafe_code, reason = "the default action of a signal has no safe wrapper")]
fn closed_stderr_does_not_turn_the_abort_into_sigpipe() {
    if env::var_os(CHILD).is_some() {
        // SAFETY: the default action runs no code in this process.
        unsafe { libc::signal(libc::SIGPIPE, libc::SIG_DFL) };
        return overrun_without_a_log();
    }

    let (_, pipe) = io::pipe().unwrap();
    let (_, socket) = UnixStream::pair().unwrap();
    let (peer, half_closed) = UnixStream::pair().unwrap();
    peer.shutdown(Shutdown::Read).unwrap();

    let closed = [OwnedFd::from(pipe), OwnedFd::from(socket), OwnedFd::from(half_closed)];
    for mut leader in closed.map(|stderr| Process::spawn(this_test().env(CHILD, "1").stderr(stderr))) {
        assert_eq!(leader.wait().signal(), Some(libc::SIGABRT));
    }
}

#[test]
fn stderr_at_its_size_limit_does_not_turn_the_abort_into_sigxfsz() {
    if env::var_os(CHILD).is_some() {
        setrlimit(Resource::Fsize, Rlimit { current: Some(0), maximum: Some(0) }).unwrap();
        return overrun_without_a_log();
    }

    let file = tempfile::tempfile().unwrap();
    let stderr = file.try_clone().unwrap();
    let mut leader = Process::spawn(this_test().env(CHILD, "1").stdout(Stdio::null()).stderr(stderr));

    assert_eq!(leader.wait().signal(), Some(libc::SIGABRT));
    assert_eq!(file.metadata().unwrap().len(), 0, "the limit did not stop the write");
}

/// Runs its arguments as a background job, on a terminal that stops such jobs when they write.
/// Prints the screen.
const BACKGROUND_JOB: &str = r#"
import pty, sys
script = 'set -m; stty tostop; "$@" >/dev/null & wait $!; echo "signal $(kill -l $?)"'
pty.spawn(["bash", "-c", script, "bash", *sys.argv[1:]])
"#;

#[test]
fn terminal_does_not_stop_a_background_job_before_its_abort() {
    if env::var_os(CHILD).is_some() {
        return overrun_without_a_log();
    }

    let in_background = || {
        let mut python = Command::new("python3");
        python.args(["-Sc", BACKGROUND_JOB]);
        python
    };
    finish(in_background().args(["sh", "-c", "echo >&2"])).prints("signal TTOU");

    let leader = this_test();
    let screen = finish(in_background().arg(leader.get_program()).args(leader.get_args()).env(CHILD, "1"));
    screen.prints("signal ABRT");
}
