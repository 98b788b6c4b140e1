//! Builds clients whose timeouts outlast a stall of a busy machine.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::executor::block_on;
use redlock::backend::redis::RedisConfig;
use redlock::node::Node;
use redlock::testing::servers::RedisFleet;
use redlock::{Locks, LocksBuilder};

/// The node timeout of the tests. It outlasts a stall of a busy machine.
pub const NODE_TIMEOUT: Duration = Duration::from_secs(5);

/// The connect timeout of the tests. It outlasts a stall of a busy machine.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// The TTL of a lock whose renewal or expiry a test waits for. A stall of a busy machine does not
/// end it.
pub const SHORT_TTL: Duration = Duration::from_secs(6);

/// A TTL that no test outlives: a key that goes away was released, and did not expire.
pub const LONG: Duration = Duration::from_secs(300);

/// A builder without nodes that has the timeouts of the tests.
pub fn patient() -> LocksBuilder {
    with_timeouts(Locks::builder())
}

/// Sets the timeouts of the tests, for example on a builder from a configuration file.
pub fn with_timeouts(builder: LocksBuilder) -> LocksBuilder {
    builder.node_timeout(NODE_TIMEOUT).connect_timeout(CONNECT_TIMEOUT)
}

/// The settings of one Redis node, with the timeout of the tests.
pub fn redis_config(url: &str) -> RedisConfig {
    RedisConfig::from_url(url).unwrap().connect_timeout(CONNECT_TIMEOUT)
}

/// A builder for these servers, with generous timeouts and a TTL that no test outlives. The restart
/// guard is off, because a quarantine would last as long. Tests of the guard switch it on.
pub fn builder(fleet: &RedisFleet) -> LocksBuilder {
    builder_with_prefix(fleet, RedisConfig::DEFAULT_PREFIX)
}

/// As [`builder`], with keys that begin with this prefix, on servers of
/// [`start_for_prefix`](super::start_for_prefix).
pub fn builder_with_prefix(fleet: &RedisFleet, prefix: &str) -> LocksBuilder {
    let builder = patient().restart_guard(false).ttl(LONG);
    fleet.urls().iter().fold(builder, |builder, url| builder.redis(redis_config(url).prefix(prefix)))
}

/// As [`builder`], connected to every server that replies. `build` would wait only for a quorum.
#[track_caller]
pub fn connect(fleet: &RedisFleet) -> Locks {
    block_on(builder(fleet).init()).unwrap()
}

/// Whether the node says at once that it has no connection.
pub fn is_disconnected(node: &Arc<dyn Node>) -> bool {
    // An immediate error means that no request reached the server.
    matches!(Arc::clone(node).probe().now_or_never(), Some(Err(_)))
}
