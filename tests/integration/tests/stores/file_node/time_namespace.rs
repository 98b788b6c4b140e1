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

/// Current versions of Docker give each container such a namespace.
#[test]
fn time_namespaces_without_an_offset_share_the_directory() {
    let directory = Directory::new();
    let hold = |lock: &str| {
        let mut container = in_time_namespace(0, 0, env!("CARGO_BIN_EXE_holder"));
        let mut holder = Process::start(container.args(["hold", lock, "30000"]).arg(directory.url()));
        assert_eq!(holder.line(), "held");
        holder
    };

    // This lock is left to expire, and must survive the arrival of the containers.
    token(&directory.node(), "redlock:a", 1, 600_000);
    directory.wait_until_unused();
    let _containers = [hold("b"), hold("c")];

    let node = directory.node();
    for lock in ["redlock:a", "redlock:b", "redlock:c"] {
        assert!(!is_granted(&acquire(&node, lock, 2, 1_000)), "{lock}");
    }
    token(&node, "redlock:d", 2, 1_000);
}
