//! The lock stores that can serve as nodes. Each is behind a cargo feature, and none depends on
//! another.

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

pub(crate) mod common;
