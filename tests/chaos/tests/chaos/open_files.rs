//! A run with too few open files says what to do.

use std::process::Command;

use redlock_testkit::child::{Finished, finish};

/// Starts a run whose program does not exist, under this soft and hard limit.
fn run_with_limit(limit: u32) -> Finished {
    let folder = tempfile::tempdir().unwrap();
    let mut command = Command::new("sh");
    command.args(["-c", &format!("ulimit -n {limit} && exec \"$@\""), "sh"]);
    command.arg(env!("CARGO_BIN_EXE_redlock-chaos"));
    command.args(["--nodes", "1", "--clients", "1", "--", "./missing"]);

    finish(command.current_dir(&folder))
}

#[test]
fn lack_of_open_files_names_the_limit() {
    run_with_limit(14).exits(2).reports("the limit of 14 open files is too low").reports("ulimit -n");
}

#[test]
fn other_error_under_a_low_limit_does_not_blame_it() {
    let ran = run_with_limit(256).exits(2).reports("cannot start ./missing");

    assert!(!ran.stderr.contains("ulimit"), "{ran}");
}
