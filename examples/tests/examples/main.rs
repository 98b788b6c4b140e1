//! Runs the examples and the recipes of the manual on real servers.

#![allow(clippy::unwrap_used, clippy::panic)] // Clippy's allowance for tests does not reach their helpers.

mod fencing;
mod guide;
mod nodes;
mod run_all;
mod service;

use redlock::{Locks, LocksBuilder};
use redlock_testkit::support::{CONNECT_TIMEOUT, NODE_TIMEOUT};

redlock_testkit::prepare_environment!();

/// A client with generous timeouts.
fn client(urls: &[String]) -> LocksBuilder {
    Locks::builder().nodes(urls).node_timeout(NODE_TIMEOUT).connect_timeout(CONNECT_TIMEOUT)
}
