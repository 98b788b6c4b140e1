//! The lock stores that can serve as nodes. Each is behind a cargo feature, and none depends on
//! another.
#![cfg_attr(
    not(all(
        unix,
        feature = "config",
        feature = "etcd",
        feature = "file",
        feature = "memcached",
        feature = "redis",
        feature = "testing",
        feature = "zookeeper",
        feature = "_tls"
    )),
    allow(
        dead_code,
        unused_imports,
        unused_macros,
        unreachable_pub,
        reason = "no store needs all of the shared modules"
    )
)]

#[cfg(feature = "etcd")]
pub mod etcd;
#[cfg(all(feature = "file", unix))]
pub mod file;
/// The settings of a directory of locks. The node itself needs Linux or macOS, so building
/// [`Locks`](crate::Locks) with these settings fails on Windows.
#[cfg(all(feature = "file", windows))]
#[allow(dead_code, reason = "only the node reads some settings")]
pub mod file {
    mod config;
    mod machine;

    pub use config::FileConfig;
}
#[cfg(fuzzing)]
pub mod fuzz;
#[cfg(feature = "memcached")]
pub mod memcached;
#[cfg(feature = "memory")]
pub mod memory;
#[cfg(feature = "redis")]
pub mod redis;
#[cfg(feature = "zookeeper")]
pub mod zookeeper;

// These modules are shared by the stores.
pub(crate) mod access;
pub(crate) mod connection;
pub(crate) mod examine;
pub(crate) mod fault;
pub(crate) mod marker;
pub(crate) mod record;
pub(crate) mod settings;
pub(crate) mod watchers;
