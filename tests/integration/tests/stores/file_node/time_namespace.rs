//! A process in another time namespace: its CLOCK_BOOTTIME is not ours.

use std::process::{Command, Stdio};

use redlock_testkit::child::finish;
use redlock_testkit::support::in_time_namespace;

use super::*;

/// A day, in seconds.
const DAY: i64 = 86_400;

#[test]
fn other_time_namespace_cannot_share_the_directory() {
    let directory = Directory::new();
    let program = env!("CARGO_BIN_EXE_holder");
    let elsewhere = || in_time_namespace(DAY, 0, program);
    let node = directory.node();
    token(&node, "redlock:a", 1, 60_000);
    let mut command: Command = elsewhere();
    let refused = finish(command.args(["hold", "a", "10000", &directory.url()]).stdin(Stdio::null()));
    assert_ne!(refused.reports("another clock").code, Some(0));
    // The other namespace can use the directory after our last node is gone. It then excludes us.
    drop(node);
    directory.wait_until_unused();
    let mut holder = Process::start(elsewhere().args(["hold", "a", "10000"]).arg(directory.url()));
    assert_eq!(holder.line(), "held");
    let ours = begin(directory.config(), real_env().unwrap());
    let refused = block_on(ours.probe()).unwrap_err();
    assert!(refused.detail.contains("another clock"), "{refused}");
}
