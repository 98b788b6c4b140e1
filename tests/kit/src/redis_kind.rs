//! The versions of Redis and Valkey that differ in what a lock depends on, each a server to start.
//!
//! ```
//! use redlock_testkit::on_every_redis;
//! use redlock_testkit::redis_kind::RedisKind;
//!
//! // Six tests: `it_answers::on_installed_redis`, `it_answers::on_redis_6_2`...
//! on_every_redis!(it_answers);
//!
//! fn it_answers(redis: RedisKind) {
//!     let server = redis.options().persistent().start().unwrap();
//!     server.command(&["PING"]).unwrap();
//! }
//! # fn main() {}
//! ```

use std::env;
use std::path::PathBuf;

use redlock::testing::servers::{RedisOptions, RedisServer};

/// A server to test on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RedisKind {
    /// Whatever `redis-server` or `valkey-server` this machine has.
    Installed,
    /// Has no functions, and writes SCRIPT LOAD to its AOF and its replicas.
    Redis6_2,
    Redis8_8,
    /// Protects the bus of a Cluster by default.
    Redis8_12,
    Valkey9_1,
    /// Refuses SCRIPT LOAD when its memory is full.
    Valkey9_2,
    /// Like the next two, this version is only used to measure I/O threads, which `trustAof`
    /// accepts on it.
    Redis7_2,
    Redis7_4,
    Valkey9_0,
}

impl RedisKind {
    /// How to start such a server.
    ///
    /// # Panics
    /// If it has not been installed.
    pub fn options(self) -> RedisOptions {
        let Some(program) = self.pinned_program() else { return RedisServer::options() };
        assert!(
            program.exists(),
            "{} is missing. Only the second tier has this server: mark the test with #[ignore], and use `./run-tests --all`",
            program.display()
        );
        RedisServer::options().program(program)
    }

    /// The path at which `.ci/redis-servers` installs this version. `None` for the machine's own
    /// server.
    pub fn pinned_program(self) -> Option<PathBuf> {
        Some(folder().join(match self {
            Self::Installed => return None,
            Self::Redis6_2 => "redis-6.2",
            Self::Redis7_2 => "redis-7.2",
            Self::Redis7_4 => "redis-7.4",
            Self::Redis8_8 => "redis-8.8",
            Self::Redis8_12 => "redis-8.12",
            Self::Valkey9_0 => "valkey-9.0",
            Self::Valkey9_1 => "valkey-9.1",
            Self::Valkey9_2 => "valkey-9.2",
        }))
    }
}

fn folder() -> PathBuf {
    let of_user = |name: &str| env::var_os(name).filter(|path| !path.is_empty()).map(PathBuf::from);
    let cache = of_user("XDG_CACHE_HOME").or_else(|| Some(of_user("HOME")?.join(".cache")));
    cache.unwrap_or_default().join("redlock-tests/redis-servers")
}

/// Makes a test on each of the first six [`RedisKind`]s of every function named, which takes the
/// kind. Only the installed server is in the first tier.
#[macro_export]
macro_rules! on_every_redis {
    ($($behaviour:ident),+ $(,)?) => {$(
        mod $behaviour {
            use $crate::redis_kind::RedisKind;

            #[test]
            fn on_installed_redis() {
                super::$behaviour(RedisKind::Installed);
            }

            #[test]
            #[ignore = "second tier: needs Redis 6.2"]
            fn on_redis_6_2() {
                super::$behaviour(RedisKind::Redis6_2);
            }

            #[test]
            #[ignore = "second tier: needs Redis 8.8"]
            fn on_redis_8_8() {
                super::$behaviour(RedisKind::Redis8_8);
            }

            #[test]
            #[ignore = "second tier: needs Redis 8.12"]
            fn on_redis_8_12() {
                super::$behaviour(RedisKind::Redis8_12);
            }

            #[test]
            #[ignore = "second tier: needs Valkey 9.1"]
            fn on_valkey_9_1() {
                super::$behaviour(RedisKind::Valkey9_1);
            }

            #[test]
            #[ignore = "second tier: needs Valkey 9.2"]
            fn on_valkey_9_2() {
                super::$behaviour(RedisKind::Valkey9_2);
            }
        }
    )+};
}
