//! The command reports a clean-up that it cuts off, and names the option that gives more time.

use rustix::process::Signal;

use crate::processes::{keeper, until_gone};
use crate::support::{Process, Sandbox, fleet, on};

#[test]
fn kill_in_an_outage_names_the_grace() {
    let fleet = fleet(1);
    let script = "trap '' TERM; echo $$; exec sleep 1000";
    let mut job = Process::start(on(&fleet, &["run", "--ttl", "6", "a", "sh", "-c", script]));
    let pids = [job.number(), keeper(job.pid())];

    // On a busy machine the front may kill first, with another message. It gives the keeper at most
    // 250 ms.
    job.signal(Signal::STOP);
    fleet.server(0).kill();
    until_gone(&pids);
    job.signal(Signal::CONT);

    let ran = job.finish().exits(75);
    assert_eq!(ran.stderr.matches("(--grace); killing it").count(), 1, "{ran}");
}

#[test]
fn interrupted_trap_names_the_limit() {
    let sandbox = Sandbox::new();
    let script = "trap 'sleep 1000; exit 0' TERM; echo ready; read go";
    let mut job = Process::start(sandbox.run(&["--stop-timeout", "4", "a", "sh", "-c", script]));
    assert_eq!(job.line(), "ready");

    job.signal(Signal::TERM);
    job.wait_for_stderr("(--stop-timeout)");
    job.finish().reports("sleep");
}
