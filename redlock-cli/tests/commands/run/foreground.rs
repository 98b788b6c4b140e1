//! `--foreground` without a terminal: where it is accepted, and where it is refused.

#[cfg(linux_side)] // The portable side refuses the option.
mod safety;

use std::os::unix::process::CommandExt as _;

use crate::support::{Sandbox, finish, wrapped};

#[test]
fn option_and_variable_select_the_group_or_are_refused() {
    let sandbox = Sandbox::new();
    for subcommand in ["run", "elect"] {
        let run = |options: &[&str], value: &str| {
            let mut command = sandbox.redlock(subcommand, options);
            command.args(["a", "bash", "-c", "kill -0 -- -$$ && echo own || echo shared"]);

            // The test runner's group may lie outside of this PID namespace.
            finish(command.env("REDLOCK_FOREGROUND", value).process_group(0))
        };

        run(&[], "false").exits(0).prints("own");
        run(&[], "maybe").exits(78).reports("REDLOCK_FOREGROUND: expected true, false");
        for ran in [run(&[], " True\r"), run(&["--foreground"], "0")] {
            if cfg!(linux_side) {
                ran.exits(0).prints("shared");
            } else {
                ran.exits(78).reports("cannot use --foreground: only Linux");
            }
        }
    }
}

#[test]
#[cfg(linux_side)] // Only that side reads `/proc`.
fn hidden_processes_and_outer_group_are_refused_in_pid_namespace() {
    let namespace = ["unshare", "--user", "--map-root-user", "--pid", "--fork", "--mount-proc", "sh", "-c"];
    let sandbox = Sandbox::new();
    for (script, why) in [
        ("mount -t proc -o hidepid=ptraceable proc /proc && setsid -w \"$@\"", "/proc hides processes"),
        ("\"$@\"", "outside of this PID namespace"),
    ] {
        let wrapper = [&namespace[..], &[script, "sh"]].concat();
        finish(wrapped(&wrapper, &sandbox.redlock("elect", &["--foreground", "a", "true"])))
            .exits(78)
            .reports(why);
        finish(wrapped(&wrapper, &sandbox.redlock("elect", &["a", "true"]))).exits(0);
    }
}

#[test]
#[cfg(linux_side)] // Only that side reads `/proc`.
fn job_inherits_an_outer_group_without_its_keeper_in_pid_namespace() {
    let namespace = ["unshare", "--user", "--map-root-user", "--pid", "--fork", "--mount-proc"];
    // The fifth field is the process group, and 0 if that lies outside.
    let script =
        "group() { cut -d' ' -f5 /proc/$1/stat; }; test $(group $$) = 0 && test $(group $PPID) = $PPID";

    let sandbox = Sandbox::new();
    finish(wrapped(&namespace, &sandbox.run(&["--foreground", "a", "sh", "-c", script]))).exits(0);
}
