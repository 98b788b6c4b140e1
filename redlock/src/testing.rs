//! Tools for tests, never for production: real servers on this machine, a virtual environment, and
//! fault injection. The servers need Linux or macOS.
#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "tests run in real time")]

pub mod conformance;
pub mod deductions;
pub mod faulty;
pub mod lease;
mod real_env;
pub mod session;
mod tokio_env;
pub mod virtual_env;

pub use real_env::real_env;
#[cfg(unix)]
#[doc(inline)]
pub use redlock_test_servers as servers;
pub use tokio_env::tokio_env;

/// The owner token that the nodes store for this lock. If a lock is handed over within a process,
/// the next holder has the same token.
pub fn owner_of(held: &crate::Held) -> crate::OwnerToken {
    held.holds[0].lease.owner
}

/// As [`owner_of`], with one token for each group of nodes in which the lock is held.
pub fn owners_of(held: &crate::Held) -> Vec<crate::OwnerToken> {
    held.holds.iter().map(|hold| hold.lease.owner).collect()
}

/// The number of rounds and queries that had to wait because no quorum of nodes had room.
pub fn throttled_rounds(locks: &crate::Locks) -> u64 {
    locks.client.driver.dispatcher.arrivals()
}

/// Where the library locked a mutex under which it then called the user's code, if that has
/// happened on this thread since the previous call. That would be a bug in the library.
///
/// It covers subscribers, recorders, hooks, nodes and the wakers of the virtual environment. The
/// caller counts as the user's code too, so call it from a waker to check that waker. Without debug
/// assertions, it always returns `None`.
pub fn mutex_around_user_code() -> Option<&'static std::panic::Location<'static>> {
    crate::env::mutex_checks::note_user_code();
    crate::env::mutex_checks::take_finding()
}

/// Whether the log and the metrics report a hold that was released as a loss, because it could not
/// be renewed.
pub fn was_forced_to_end(held: &crate::Held) -> bool {
    use crate::protocol::work_record::Verdict;

    held.holds.iter().any(|hold| hold.work(|work, _| matches!(work.verdict(), Some(Verdict::Forced(_)))))
}

#[cfg(all(test, unix, feature = "redis"))]
mod tests {
    use super::servers::RedisServer;
    use crate::backend::redis::RedisConfig;

    #[test]
    fn test_servers_grant_exactly_the_documented_permissions() {
        let config = RedisConfig::new("localhost").restart_guard(true);
        let plain = RedisServer::options();
        let durable = RedisServer::options().persistent();

        for (options, config) in [(plain, config.clone()), (durable, config.trust_aof(true))] {
            let documented = options.clone().rights(config.acl_rule() + " +scan");
            assert_eq!(format!("{options:?}"), format!("{documented:?}"));
        }
    }
}
