//! Starts real servers on free ports of this machine, for demos, tests and benchmarks.
//!
//! A server lives as long as its value. Dropping the value kills the process, even a paused one,
//! and removes its directory. A server also ends with the program that started it, however that
//! program ends. All calls block for a moment, and none of them needs an async runtime. Servers
//! listen on loopback only.
//!
//! A server inherits this program's environment, except for the locale and for variables that
//! configure your own servers: `ETCD_NAME`, `PGPORT`, or Java options that choose a collector or a
//! heap size.
//!
//! [`RedisServer::url`] logs in as an ACL user with exactly the permissions that the library
//! documents, including the `+scan` that lists and periodic jobs need.
//! [`RedisServer::admin_url`] is the default user, who may do everything.
//!
//! ```no_run
//! # mod redlock { pub mod testing { pub use redlock_test_servers as servers; } }
//! use redlock::testing::servers::{RedisFleet, ServerError};
//!
//! # fn main() -> Result<(), ServerError> {
//! let fleet = RedisFleet::start(5)?;
//! fleet.server(0).kill();
//! fleet.server(1).pause()?;
//! println!("{:?}", fleet.urls());
//! # Ok(())
//! # }
//! ```

mod clock;
mod cluster;
mod error;
mod etcd;
mod fleet;
mod home;
mod lock_user;
mod memcached;
mod mutex;
mod options;
mod port;
mod postgres;
mod process;
mod program;
mod redis;
mod replica;
mod resp;
mod sentinel;
mod variables;
mod zookeeper;

pub use clock::ClockStep;
pub use cluster::RedisCluster;
pub use error::ServerError;
pub use etcd::{EtcdEnsemble, EtcdMember, EtcdOptions};
pub use fleet::RedisFleet;
pub use memcached::{MemcachedOptions, MemcachedServer};
pub use options::{RedisOptions, TlsFiles};
pub use port::free as free_port;
pub use postgres::PostgresServer;
pub use program::{memcached as memcached_program, redis as redis_program, redis_is_installed};
pub use redis::RedisServer;
pub use resp::Reply;
pub use sentinel::RedisSentinels;
pub use zookeeper::{ZooKeeperEnsemble, ZooKeeperMember, ZooKeeperOptions, zookeeper_is_installed};
