//! Tests that need a process of their own.

use std::process::Command;
use std::{env, thread};

use crate::child::finish;

/// Set in the child process that runs one test.
pub(crate) const ISOLATED: &str = "REDLOCK_TEST_ISOLATED";

/// A command that runs the calling test again, alone. Call it on the test's own thread.
pub fn this_test() -> Command {
    let thread = thread::current();
    let name = thread.name().expect("the harness names each thread after its test");
    let mut command = Command::new(env::current_exe().unwrap());
    command.args(["--exact", name, "--include-ignored", "--nocapture"]).env(ISOLATED, "1");
    command
}

/// Runs the body of a test in a process that runs no other test. `cargo test` shares one among all
/// tests.
pub fn isolated(body: impl FnOnce()) {
    let under_nextest = env::var("NEXTEST_EXECUTION_MODE").is_ok_and(|mode| mode == "process-per-test");
    if under_nextest || env::var_os(ISOLATED).is_some() {
        return body();
    }
    finish(this_test()).exits(0).prints(" 1 passed;");
}
