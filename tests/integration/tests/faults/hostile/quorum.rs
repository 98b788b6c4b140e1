//! A fleet some of whose servers are hostile.

use std::thread::{self, JoinHandle};
use std::time::Duration;

use futures::executor::block_on;
use redlock::testing::servers::RedisFleet;
use redlock::{Lock, Locks};
use redlock_testkit::armed::ArmedFault;
use redlock_testkit::hostile::{HostileServer, Treatment};
use redlock_testkit::support::{NODE_TIMEOUT, assert_no_key_is_left, eventually, patient, redis_config};

use crate::hostile::catalogue::{LATE, lies, silences};
use crate::hostile::{assert_no_panic, count_panics, ends, environment};

const NODES: usize = 5;
/// Short, because a server that runs a request but denies it leaves a key until the expiry.
const TTL: Duration = Duration::from_secs(10);

/// A client of five real servers, the first of which falsify each reply about one lock.
///
/// Each fault needs a new client, because the previous one has made it disconnect from those
/// servers.
struct Besieged {
    hostile: Vec<HostileServer>,
    faults: Vec<ArmedFault>,
    locks: Locks,
}

impl Besieged {
    /// `patience` is the timeout for honest servers, and so also the wait for a hostile majority.
    fn connect(fleet: &RedisFleet, hostile: usize, patience: Duration) -> Self {
        count_panics();
        let hostile: Vec<_> = fleet.iter().take(hostile).map(HostileServer::before).collect();
        let urls = hostile.iter().map(HostileServer::url).chain(fleet.urls().into_iter().skip(hostile.len()));
        let builder = patient().restart_guard(false).ttl(TTL).node_timeout(patience);
        let builder = urls.fold(builder, |builder, url| builder.redis(redis_config(&url)));

        // `build` would wait only for a quorum.
        let locks = block_on(builder.init()).unwrap();
        Self { hostile, faults: Vec::new(), locks }
    }

    fn falsified_lock(&mut self, case: usize, treatment: &Treatment) -> Lock {
        for server in &self.hostile {
            let key = format!("redlock:{case}");
            let treatment = treatment.clone();
            self.faults.push(server.behave(move |request| {
                if request.contains(&key) { treatment.clone() } else { Treatment::Pass }
            }));
        }
        self.locks.lock(case.to_string())
    }

    fn await_faults(&self) {
        self.faults.iter().for_each(ArmedFault::wait);
    }

    /// Checks that no connection is left. This runs in the background, because some clients wait
    /// for a timeout.
    fn shut_down(self) -> JoinHandle<()> {
        let Self { hostile, locks, .. } = self;
        hostile.iter().for_each(HostileServer::be_honest);

        thread::spawn(move || {
            block_on(locks.shutdown(Duration::from_secs(20)));
            drop(locks);
            eventually("no connection is left", || hostile.iter().all(|server| server.connections() == 0));
        })
    }
}

fn assert_nothing_is_left(fleet: &RedisFleet, shutdowns: Vec<JoinHandle<()>>) {
    for shutdown in shutdowns {
        shutdown.join().unwrap();
    }
    assert_no_key_is_left(fleet);
    assert_no_panic();
}

fn treatments() -> Vec<Treatment> {
    let cuts = [0, 3, 10, 18].map(Treatment::CutAfter);
    silences().into_iter().chain(lies().into_iter().map(Treatment::Replace)).chain(cuts).collect()
}

#[test]
fn hostile_minority_blocks_no_lock() {
    let fleet = RedisFleet::start(NODES).unwrap();
    let env = environment();
    let mut shutdowns = Vec::new();

    for (case, treatment) in [LATE].into_iter().chain(treatments()).enumerate() {
        println!("{treatment}");
        let mut client = Besieged::connect(&fleet, 2, NODE_TIMEOUT);
        let lock = client.falsified_lock(case, &treatment).wait_at_most(Duration::from_secs(20));

        // The deciding vote comes after the false ones.
        let last_server = fleet.server(NODES - 1);
        last_server.pause().unwrap();
        let acquiring = thread::spawn(move || block_on(lock.acquire()));
        client.await_faults();
        last_server.resume().unwrap();

        let guard = acquiring.join().unwrap().unwrap();
        assert!(guard.is_valid());
        ends(&env, "extending", guard.extend()).unwrap();
        ends(&env, "releasing", guard.release()).unwrap();

        shutdowns.push(client.shut_down());
    }
    assert_nothing_is_left(&fleet, shutdowns);
}

#[test]
#[ignore = "second tier: needs real time"]
fn malformed_replies_of_a_majority_grant_nothing() {
    let fleet = RedisFleet::start(NODES).unwrap();
    let env = environment();
    let mut shutdowns = Vec::new();

    for (case, treatment) in treatments().into_iter().enumerate() {
        println!("{treatment}");
        let mut client = Besieged::connect(&fleet, 3, Duration::from_secs(1));

        // A false reply means neither "granted" nor "held".
        ends(&env, "acquiring", client.falsified_lock(case, &treatment).try_acquire()).unwrap_err();
        client.await_faults();

        shutdowns.push(client.shut_down());
    }
    assert_nothing_is_left(&fleet, shutdowns);
}
