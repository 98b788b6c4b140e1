//! Results for callers when some of five real servers are killed or hang, or when the caller's
//! runtime is blocked.

mod replies;
mod starved;

use redlock::testing::servers::{RedisFleet, RedisServer};
use redlock_testkit::support::is_paused;

/// A server failure: the process is killed, or it hangs.
#[derive(Debug, Clone, Copy)]
enum Failure {
    Killed,
    Hung,
}

impl Failure {
    const ALL: [Self; 2] = [Self::Killed, Self::Hung];

    fn strike(self, servers: &[&RedisServer]) {
        for server in servers {
            match self {
                Self::Killed => server.kill(),
                Self::Hung => server.pause().unwrap(),
            }
        }
        self.assert_lasts(servers);
    }

    /// The servers have not come back meanwhile.
    fn assert_lasts(self, servers: &[&RedisServer]) {
        for server in servers {
            match self {
                Self::Killed => assert!(!server.is_running()),
                Self::Hung => assert!(is_paused(server)),
            }
        }
    }

    fn heal(self, servers: &[&RedisServer]) {
        for server in servers {
            match self {
                Self::Killed => server.restart().unwrap(),
                Self::Hung => server.resume().unwrap(),
            }
        }
    }
}

fn first(fleet: &RedisFleet, count: usize) -> Vec<&RedisServer> {
    fleet.iter().take(count).collect()
}
