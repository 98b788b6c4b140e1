//! Workers that `/proc` hides, or shows as zombies.

use std::process::Command;

use rustix::process::Signal;

use crate::processes::{children, keeper, send};
use crate::support::{Process, Sandbox, finish, wrapped};

/// A worker that survives SIGTERM, and holds a lock on the file `alive` until it dies. Its
/// arguments select its habits.
const WORKER: &str = "import ctypes, fcntl, os, signal, sys, threading, time
libc, alive = ctypes.CDLL(None), open('alive', 'w')
fcntl.flock(alive, fcntl.LOCK_EX)
signal.signal(signal.SIGTERM, lambda *_: os.write(1, b'told\\n'))
if 'hidden' in sys.argv:
    libc.prctl(4, 0, 0, 0, 0)
    assert os.system('test -e /proc/' + os.readlink('/proc/self')) != 0
for _ in range(sys.argv.count('session')):
    if os.fork(): time.sleep(100); sys.exit()
    os.setsid()
print('ready', flush=True)
if 'thread' in sys.argv:
    threading.Thread(target=time.sleep, args=[100]).start()
    libc.pthread_exit(0)
time.sleep(100)";

/// A second PID namespace, in which the ids of hidden processes cannot be translated.
const NESTED: &[&str] = &["unshare", "--pid", "--fork"];

fn job(sandbox: &Sandbox, subcommand: &str, habits: &str) -> Command {
    let script = format!("python3 -c \"$0\" {habits}; exit");
    sandbox.redlock(subcommand, &["--ttl", "6", "--grace", "2", "a", "sh", "-c", &script, WORKER])
}

/// Runs a command without privileges under `hidepid`. The namespace lasts until stdin is closed.
fn with_hidepid(inner: &[&str], command: &Command) -> Command {
    let namespace = ["unshare", "--user", "--map-root-user", "--pid", "--fork", "--kill-child", "--mount"];
    let mount = ["sh", "-c", "mount -t proc -o hidepid=ptraceable proc /proc && exec \"$@\"", "sh"];
    let init =
        ["sh", "-c", "setpriv --bounding-set=-all --inh-caps=-all \"$@\"; echo code $?; read end", "sh"];
    wrapped(&[&namespace[..], &mount, inner, &init].concat(), command)
}

/// Revokes the lock of a job. Returns the job, and whether its worker runs beside the next holder.
fn replace(sandbox: &Sandbox, job: Command) -> (Process, bool) {
    let mut job = Process::start(job);
    assert_eq!(job.line(), "ready");
    finish(sandbox.redlock("revoke", &["a"])).exits(0);
    let next = finish(sandbox.run(&["a", "-c", "flock -n alive true || echo overlap"])).exits(0);
    (job, !next.stdout.is_empty())
}

#[test]
fn worker_without_main_thread_dies_with_the_lock() {
    let sandbox = Sandbox::new();
    let (job, overlaps) = replace(&sandbox, job(&sandbox, "run", "session thread"));
    assert!(!overlaps);
    job.finish().exits(75);
}

#[test]
fn hidden_workers_die_with_the_lock_in_pid_namespace() {
    let sandbox = Sandbox::new();
    let (job, overlaps) =
        replace(&sandbox, with_hidepid(&[], &job(&sandbox, "run", "hidden session session")));
    assert!(!overlaps);
    job.wait_for_stdout("told\ncode 75");
}

#[test]
fn unknown_worker_dies_with_its_group_in_pid_namespace() {
    let sandbox = Sandbox::new();
    let (job, overlaps) = replace(&sandbox, with_hidepid(NESTED, &job(&sandbox, "run", "hidden")));
    assert!(!overlaps);
    job.wait_for_stdout("code 75");
}

#[test]
fn unknown_worker_dies_with_the_keeper_in_pid_namespace() {
    let sandbox = Sandbox::new();
    let mut job = Process::start(with_hidepid(NESTED, &job(&sandbox, "run", "hidden")));
    assert_eq!(job.line(), "ready");
    let front = (0..3).fold(job.pid(), |pid, _| children(pid)[0]);
    send(keeper(front), Signal::KILL);
    job.wait_for_stdout("code 75");
    finish(Command::new("flock").arg("-n").arg(sandbox.path("alive")).arg("true")).exits(0);
}

#[test]
fn unreachable_worker_fails_the_leader_in_pid_namespace() {
    let sandbox = Sandbox::new();
    let (job, overlaps) = replace(&sandbox, with_hidepid(NESTED, &job(&sandbox, "elect", "hidden session")));
    assert!(overlaps);
    job.wait_for_stderr("cannot kill a process that /proc hides");
    job.wait_for_stdout("code 75");
}
