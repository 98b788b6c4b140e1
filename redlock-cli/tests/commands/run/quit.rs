//! SIGQUIT and shells that ignore it.

use rustix::process::Signal;

use crate::support::{Process, Sandbox};

const SCRIPT: &str = "ulimit -c 0; sh -c 'echo ready; exec sleep 1000'; echo next step";

/// The man page states this limit, and advises SIGTERM.
#[test]
fn sigquit_ends_one_step_of_bash_and_sigterm_the_script() {
    for (signal, output) in [(Signal::QUIT, "next step\n"), (Signal::TERM, "")] {
        let sandbox = Sandbox::new();
        let mut job = Process::start(sandbox.run(&["a", "bash", "-c", SCRIPT]));
        assert_eq!(job.line(), "ready");

        job.signal(signal);

        assert_eq!(job.finish().stdout, output);
    }
}
