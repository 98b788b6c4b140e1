//! Faults and the end of a run reach every process of a program.

use std::fs;

use redlock_testkit::child::state;
use redlock_testkit::support::eventually;
use rustix::process::Signal;

use super::run::Run;

/// Starts an orphan in a session of its own, which ignores SIGTERM.
const DAEMON: &str = r#"
(setsid sh -c 'trap "" TERM; echo $$ >>daemons; exec sleep 600' &)
until [ -s daemons ]; do sleep 0.05; done
trap 'echo yes >terminated; exit' TERM
use_node
while report enter job; do sleep 0.1; report leave; done
"#;

fn start(faults: &str) -> (Run, String) {
    let run = Run::script(&format!("--clients 1 --ttl 500ms --faults {faults}"), DAEMON);
    eventually("the daemon has started", || run.read("daemons").contains('\n'));
    let pid = run.read("daemons").lines().next().unwrap().to_owned();
    (run, pid)
}

#[test]
#[ignore = "second tier: needs real time"]
fn a_killed_client_loses_all_its_processes_and_is_restarted() {
    let (run, daemon) = start("client-kill");
    eventually("a second daemon has started", || run.read("daemons").lines().count() > 1);
    assert_eq!(state(&daemon), None);
}

#[test]
#[ignore = "second tier: needs real time"]
fn ctrl_c_terminates_the_program_and_leaves_no_process() {
    let (mut run, daemon) = start("client-pause");
    eventually("the daemon is paused", || state(&daemon) == Some('T'));
    run.signal(Signal::INT);
    run.expect(2, "inconclusive");
    assert_eq!((state(&daemon), run.read("terminated").as_str()), (None, "yes\n"));
}

#[test]
#[ignore = "second tier: needs real time"]
fn a_killed_tool_leaves_no_paused_process() {
    let (run, daemon) = start("client-pause");
    eventually("the daemon is paused", || state(&daemon) == Some('T'));
    run.signal(Signal::KILL);
    eventually("the daemon is gone", || state(&daemon).is_none());
}

#[test]
#[ignore = "second tier: needs real time"]
fn a_second_signal_leaves_no_temporary_folder() {
    let temporary = tempfile::tempdir().unwrap();
    let options = "--nodes 1 --for 10m --faults reset --check 'sleep 600'";
    let program = ["redlock-chaos", "hold", "--shared", "job", "--", "sleep", "600"];
    let mut run = Run::start(options, &program, &[("TMPDIR", temporary.path().to_str().unwrap())]);
    eventually("the faults begin", || run.read("stderr").contains("injecting faults"));
    run.signal(Signal::INT);
    eventually("the run is finishing", || run.read("stderr").contains("Finishing the run"));
    run.signal(Signal::INT);
    eventually("the tool has exited", || !run.is_running());
    // All runs of a user share the folder in which test servers reserve their ports.
    let names = || fs::read_dir(&temporary).unwrap().map(|entry| entry.unwrap().file_name());
    eventually("no folder is left", || {
        names().all(|name| name.to_string_lossy().starts_with("redlock-test-ports"))
    });
}
