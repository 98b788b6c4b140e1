//! Runs a recipe in child processes, which a test can kill. Each child runs the same test again.

use std::env;
use std::process::{self, Command};

use anyhow::Result;
use redlock::Locks;
use redlock::testing::servers::RedisFleet;
use redlock_testkit::support;

const NODES: &str = "REPLICA_NODES";
const GENEROUS_TIMEOUTS: &str = "REPLICA_GENEROUS_TIMEOUTS";

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Timeouts {
    /// The settings that users get.
    Default,
    /// Timeouts that outlast a stall of a busy machine.
    Generous,
}

/// The command for a child. Call it on the test's own thread.
pub(super) fn command(servers: &RedisFleet, timeouts: Timeouts) -> Command {
    let mut command = redlock_testkit::this_test();
    command.env(NODES, servers.urls().join(","));
    if timeouts == Timeouts::Generous {
        command.env(GENEROUS_TIMEOUTS, "1");
    }
    command
}

/// In a child, runs `program` and exits. Call it first in a test that uses [`command`].
pub(super) fn run_if_child(program: impl AsyncFnOnce(Locks) -> Result<()>) {
    let Ok(nodes) = env::var(NODES) else { return };
    let builder =
        if env::var_os(GENEROUS_TIMEOUTS).is_some() { support::patient() } else { Locks::builder() };

    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let locks = runtime.block_on(builder.nodes(nodes.split(',')).build()).unwrap();
    runtime.block_on(program(locks)).unwrap();
    process::exit(0);
}
