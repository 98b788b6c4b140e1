//! Semaphores and minimum hold times.

use std::collections::BTreeSet;

use crate::support::{Process, Sandbox, finish, fleet, on, redlock};

#[test]
fn each_concurrent_run_has_its_own_slot() {
    let sandbox = Sandbox::new();
    let script = "echo $REDLOCK_NAME $REDLOCK_SLOT; read go";
    let import = ["--slots", "3", "import", "sh", "-c", script];
    let mut running: Vec<_> = (0..3).map(|_| Process::start(sandbox.run(&import))).collect();
    let lines: BTreeSet<String> = running.iter_mut().map(|one| one.line()).collect();
    assert_eq!(lines, ["import 0", "import 1", "import 2"].map(str::to_owned).into());
    finish(sandbox.run(&["-n", "-v", "--slots", "3", "import", "true"]))
        .exits(1)
        .reports("all 3 slots of import are taken");
    let next = Process::start(sandbox.run(&["-w", "1000", "--slots", "3", "import", "echo", "next"]));
    running[0].close_stdin();
    next.finish().exits(0).prints("next\n");
    // The variable of an outer command does not reach one without slots.
    let inner = finish(sandbox.run(&["a", "-c", "echo ${REDLOCK_SLOT-none}"]).env("REDLOCK_SLOT", "2"));
    assert_eq!(inner.stdout, "none\n");
}

#[test]
fn job_started_on_three_hosts_runs_once() {
    let fleet = fleet(3);
    let job = ["run", "--at-least", "30", "nightly", "sh", "-c", "sleep 0.05; echo ran"];
    let hosts = [(); 3].map(|()| Process::start(on(&fleet, &job)));
    let ends = hosts.map(|host| host.finish());
    assert_eq!(ends.iter().filter(|end| end.stdout == "ran\n" && end.code == Some(0)).count(), 1, "{ends:?}");
    assert_eq!(ends.iter().filter(|end| end.stdout.is_empty() && end.code == Some(1)).count(), 2, "{ends:?}");
    finish(on(&fleet, &["run", "--at-least", "31", "a", "true"]))
        .exits(78)
        .reports("exceeds maxExpiration (30s)")
        .reports("redlock init --max-ttl")
        .reports("use --once-per");
}

#[test]
fn minimum_hold_works_locally() {
    let name = format!("test-{}", std::process::id());
    finish(redlock(["run", "--local", "--at-least", "2m", "-w", "60", &name, "true"])).exits(0);
    finish(redlock(["run", "--local", "--at-least", "2m", "-w", "1", &name, "true"])).exits(1);
}
