//! A fleet some of whose servers are hostile.

use std::time::Duration;

use futures::executor::block_on;
use redlock::backend::redis::RedisConfig;
use redlock::testing::servers::RedisFleet;
use redlock::{AcquireError, Locks};
use redlock_testkit::hostile::{HostileServer, Treatment};
use redlock_testkit::support::{NODE_TIMEOUT, assert_no_key_is_left, eventually, patient};

use crate::hostile::catalogue::{LATE, lies, silences};
use crate::hostile::{assert_no_panic, count_panics, ends, environment};

const NODES: usize = 5;
/// Short, because a server that runs a request but denies it leaves a key until the expiry.
const TTL: Duration = Duration::from_secs(10);

/// Five real servers, the first of them behind hostile ones.
struct Besieged {
    fleet: RedisFleet,
    hostile: Vec<HostileServer>,
    locks: Locks,
}

impl Besieged {
    /// `patience` is the timeout for honest servers, and so also the wait for a hostile majority.
    fn start(hostile: usize, patience: Duration) -> Self {
        count_panics();
        let fleet = RedisFleet::start(NODES).unwrap();
        let hostile: Vec<_> = fleet.iter().take(hostile).map(HostileServer::before).collect();
        let urls = hostile.iter().map(HostileServer::url).chain(fleet.urls().into_iter().skip(hostile.len()));
        let builder = patient().restart_guard(false).ttl(TTL).node_timeout(patience);
        let builder = urls.fold(builder, |builder, url| builder.redis(RedisConfig::from_url(&url).unwrap()));
        let locks = block_on(builder.build()).unwrap();
        Self { fleet, hostile, locks }
    }

    fn all(&self, treatment: &Treatment) {
        for server in &self.hostile {
            server.on("EVALSHA", treatment.clone());
        }
    }

    /// Shuts down, and checks that no key or connection is left.
    fn end(self) {
        let env = environment();
        for server in &self.hostile {
            server.be_honest();
        }
        ends(&env, "shutting down", self.locks.shutdown(Duration::from_secs(20)));
        assert_no_key_is_left(&self.fleet);
        drop(self.locks);
        eventually("no connection is left", || self.hostile.iter().all(|server| server.connections() == 0));
        assert_no_panic();
    }
}

fn treatments() -> Vec<Treatment> {
    let cuts = [0, 3, 10, 18].map(Treatment::CutAfter);
    lies().into_iter().map(Treatment::Replace).chain(silences()).chain(cuts).collect()
}

#[test]
fn hostile_minority_blocks_no_lock() {
    let besieged = Besieged::start(2, NODE_TIMEOUT);
    let env = environment();
    for treatment in treatments().into_iter().chain([LATE]) {
        besieged.all(&treatment);
        let lock = besieged.locks.lock("a").wait_at_most(Duration::from_secs(20));
        let guard = ends(&env, "acquiring", lock.acquire());
        let guard = guard.unwrap_or_else(|error| panic!("{}: {error}", brief(&treatment)));
        assert!(guard.is_valid());
        ends(&env, "extending", guard.extend())
            .unwrap_or_else(|error| panic!("{}: {error}", brief(&treatment)));
        ends(&env, "releasing", guard.release())
            .unwrap_or_else(|error| panic!("{}: {error}", brief(&treatment)));
    }
    besieged.end();
}

#[test]
#[ignore = "second tier: needs real time"]
fn malformed_replies_of_a_majority_grant_nothing() {
    let besieged = Besieged::start(3, Duration::from_millis(200));
    let env = environment();
    for treatment in treatments() {
        besieged.all(&treatment);
        let lock = besieged.locks.lock("a").wait_at_most(Duration::from_millis(60));
        let result = ends(&env, "acquiring", lock.acquire());
        let refused = matches!(&result, Err(AcquireError::Busy { .. } | AcquireError::Unavailable { .. }));
        assert!(refused, "{}: {result:?}", brief(&treatment));
    }
    besieged.end();
}

fn brief(treatment: &Treatment) -> String {
    format!("{treatment:?}").chars().take(200).collect()
}
