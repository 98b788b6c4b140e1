//! Shared fixtures of the tests on real servers.
//!
//! The fixtures panic instead of returning errors. Nothing needs a runtime.

mod certificates;
mod clients;
mod fleets;
mod lateness;
mod listeners;
mod memory;
mod namespaces;
mod polling;

pub use certificates::Certificates;
pub use clients::{
    CONNECT_TIMEOUT, LONG, NODE_TIMEOUT, SHORT_TTL, builder, builder_with_prefix, connect, is_disconnected,
    patient, redis_config, with_timeouts,
};
pub use fleets::{
    assert_no_key_is_left, is_paused, lock_keys, servers_with, start_for_prefix, start_with_slow_clocks,
    steady_cluster, steady_sentinels,
};
pub use lateness::Lateness;
pub use listeners::{balancer, fake_server, router};
pub use memory::resident;
pub use namespaces::in_time_namespace;
pub(crate) use polling::paced;
pub use polling::{LIMIT, eventually, poll, try_eventually};
