//! A `/proc` that does not show which signals a process handles.

use std::process::Command;

use redlock::testing::servers::RedisFleet;
use rustix::process::Signal;

use crate::support::{Finished, Process, Sandbox, finish, fleet, on};

/// gVisor shows the masks of no process.
const GVISOR: &str = "/proc/*/stat";
/// qemu-user omits only those of the process that asks.
const QEMU: &str = "/proc/self/stat";

const SERVICE: &str =
    "trap 'echo reloaded' HUP; trap 'exit 0' TERM; echo ready; while :; do sleep 0.05; done";
const ADVICE: &str = "start the service with `exec`";

/// A leader on a system that hides some masks.
struct Leader {
    process: Process,
    sandbox: Sandbox,
    _fleet: RedisFleet,
}

impl Leader {
    /// Starts a script, in which `$0` is the text of a service. Waits for the line `ready`.
    fn start(hidden_paths: &str, script: &str) -> Self {
        let sandbox = Sandbox::new();
        sandbox.write("masks.c", include_str!("masks.c"));
        let compile = ["-shared", "-fPIC", "-o", "masks.so", "masks.c"];
        finish(Command::new("cc").args(compile).current_dir(sandbox.path(""))).exits(0);

        let fleet = fleet(1);
        let mut command = on(&fleet, &["elect", "--stop-timeout", "6", "a", "sh", "-c", script, SERVICE]);
        // The path is relative, because this variable cannot hold one with a space.
        command.current_dir(sandbox.path("")).env("LD_PRELOAD", "./masks.so");
        let mut process = Process::start(command.env("HIDDEN_MASKS", hidden_paths));
        assert_eq!(process.line(), "ready");

        Self { process, sandbox, _fleet: fleet }
    }

    /// Waits for the exit, and checks that redlock has met the fault.
    fn finish(self) -> Finished {
        let ran = self.process.finish();
        assert!(self.sandbox.path("masked").exists(), "no mask was hidden");
        ran
    }
}

#[test]
fn step_is_interrupted_in_time_for_the_trap() {
    let script = "trap 'echo clean; exit 0' TERM; sh -c 'echo ready; exec sleep 1000'";
    let leader = Leader::start(GVISOR, script);

    leader.process.signal(Signal::TERM);

    let ran = leader.finish().exits(0).prints("clean");
    assert!(!ran.stderr.contains("has used most of"), "{ran}");
}

#[test]
fn reload_that_ends_a_wrapper_is_explained() {
    let leader = Leader::start(GVISOR, "sh -c \"$0\"; exit");

    leader.process.signal(Signal::HUP);

    leader.process.wait_for_stderr(ADVICE);
    leader.process.signal(Signal::TERM);
    leader.finish().reports("the command died of SIGHUP");
}

#[test]
fn reload_that_ends_the_service_itself_blames_no_wrapper() {
    let leader = Leader::start(GVISOR, "echo ready; exec sleep 1000");

    leader.process.signal(Signal::HUP);

    let ran = leader.finish().exits(129);
    assert!(!ran.stderr.contains(ADVICE), "{ran}");
}

#[test]
fn reload_reaches_a_service_that_was_started_with_exec() {
    let mut leader = Leader::start(GVISOR, "exec sh -c \"$0\"");

    leader.process.signal(Signal::HUP);

    assert_eq!(leader.process.line(), "reloaded");
    leader.process.signal(Signal::TERM);
    assert_eq!(leader.finish().exits(0).stderr, "");
}

#[test]
fn reload_passes_a_wrapper_if_only_our_own_masks_are_hidden() {
    let mut leader = Leader::start(QEMU, "sh -c \"$0\"; exit");

    leader.process.signal(Signal::HUP);
    assert_eq!(leader.process.line(), "reloaded");
    leader.process.signal(Signal::TERM);

    assert_eq!(leader.finish().stderr, "");
}
