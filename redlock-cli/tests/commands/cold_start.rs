//! The round trips, commands and bytes of the first lock and its release. Unless a test says
//! otherwise, clients have a password, the documented permissions and `trustAof`. The counts leave
//! out the `PING` that precedes a password without TLS, just as they would a TLS handshake.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use redlock::LocksBuilder;
use redlock::blocking::Locks;
use redlock::testing::servers::RedisServer;
use redlock_testkit::network::{Network, Stage};
use redlock_testkit::on_every_redis;
use redlock_testkit::redis_kind::RedisKind;
use redlock_testkit::support::{LIMIT, poll};

use crate::support::{client, configured, finish, info_number};

on_every_redis!(
    lock_and_release_take_three_round_trips,
    only_the_first_client_pays_for_missing_scripts,
    restarted_node_counts_in_seven_round_trips,
    settings_are_read_between_two_process_ids,
);

/// Lets a client send a whole pipeline before its first reply.
const DELAY: Duration = Duration::from_millis(50);
const MAX_BYTES: u64 = 10_000;
/// This includes the login, the echoes, the acquire, the release, and a ping during the delay.
const MAX_COMMANDS: usize = 67;

/// Counts without a clock: a request belongs to the round trip after that of the latest reply.
#[derive(Default)]
struct Counter {
    /// For each connection, the round trip of each request, and the number of replies.
    connections: HashMap<u64, (Vec<u32>, usize)>,
    /// The round trip of each request for the lock.
    of_lock: Vec<u32>,
    /// The commands INFO and CONFIG, in order.
    reads: Vec<String>,
}

struct Fixture {
    server: RedisServer,
    urls: [String; 1],
    trusts_aof: bool,
    counter: Arc<Mutex<Counter>>,
    _network: Network,
}

impl Fixture {
    fn start(redis: RedisKind) -> Self {
        Self::start_as(redis.options().persistent().start().unwrap(), RedisServer::url, true)
    }

    fn start_as(server: RedisServer, url: fn(&RedisServer) -> String, trusts_aof: bool) -> Self {
        let network = Network::start(&[server.address()], 1).unwrap();
        let urls = [url(&server).replace(&server.address(), &network.proxy(0, 0).reached_at())];
        let counter = Arc::<Mutex<Counter>>::default();
        let shared = Arc::clone(&counter);
        network.observe(move |message| {
            let Counter { connections, of_lock, reads } = &mut *shared.lock().unwrap();
            if message.command.name == "PING" {
                return None;
            }

            let (requests, replies) = connections.entry(message.connection).or_default();
            match (&message.reply, message.stage) {
                (None, Stage::Received) => {
                    let round_trip = requests[..*replies].last().unwrap_or(&0) + 1;
                    requests.push(round_trip);
                    if let name @ ("INFO" | "CONFIG") = &*message.command.name {
                        reads.push(format!("{name} {}", message.command.arguments.join(" ")));
                    }
                    if message.command.arguments.get(2).is_some_and(|key| key == "redlock:job") {
                        of_lock.push(round_trip);
                    }
                }
                (Some(_), Stage::Forwarded) => *replies += 1,
                _ => {}
            }
            None
        });
        network.proxy(0, 0).delay(Some(DELAY..DELAY), 0);
        let fixture = Self { server, urls, trusts_aof, counter, _network: network };
        fixture.builder().init_blocking().unwrap();
        fixture
    }

    fn builder(&self) -> LocksBuilder {
        client(&self.urls).trust_aof(self.trusts_aof)
    }

    /// The round trips of the last acquire and of its release.
    fn round_trips(&self) -> [u32; 2] {
        *std::mem::take(&mut self.counter.lock().unwrap().of_lock).last_chunk().unwrap()
    }

    fn received_commands(&self) -> usize {
        self.counter.lock().unwrap().connections.values().map(|(requests, _)| requests.len()).sum()
    }

    fn received_bytes(&self) -> u64 {
        info_number(&self.server, "total_net_input_bytes")
    }

    /// A stall can split a pipeline, which only raises the count. So the best attempt counts.
    fn assert_cheap(&self, start: impl Fn()) {
        let attempt = || {
            let (commands, bytes) = (self.received_commands(), self.received_bytes());
            start();
            (self.round_trips(), self.received_commands() - commands, self.received_bytes() - bytes)
        };
        let (round_trips, commands, bytes) = poll(LIMIT, attempt, |&(round_trips, commands, bytes)| {
            round_trips == [2, 3] && commands <= MAX_COMMANDS && bytes <= MAX_BYTES
        });
        assert_eq!(round_trips, [2, 3]);
        assert!(commands <= MAX_COMMANDS, "{commands} commands");
        assert!(bytes <= MAX_BYTES, "{bytes} bytes");
    }
}

fn cycle(locks: &Locks) {
    let guard = locks.lock("job").wait_at_most(LIMIT).acquire().unwrap();
    guard.release().unwrap();
}

fn lock_and_release_take_three_round_trips(redis: RedisKind) {
    let fixture = Fixture::start(redis);
    fixture.assert_cheap(|| cycle(&fixture.builder().build_blocking().unwrap()));
    fixture.assert_cheap(|| {
        finish(configured(&fixture.urls, "trustAof = true", &["run", "job", "true"])).exits(0);
    });

    // The documented user of a server that does not sync may not read its settings.
    for url in [RedisServer::url, RedisServer::admin_url] {
        let fixture = Fixture::start_as(redis.options().start().unwrap(), url, false);
        fixture.assert_cheap(|| cycle(&fixture.builder().build_blocking().unwrap()));
    }
}

fn only_the_first_client_pays_for_missing_scripts(redis: RedisKind) {
    let fixture = Fixture::start(redis);
    let start = || {
        cycle(&fixture.builder().build_blocking().unwrap());
        fixture.round_trips()
    };
    let attempt = || {
        fixture.server.command(&["SCRIPT", "FLUSH"]).unwrap();
        [start(), start()]
    };

    // The first client also loads the scripts, and then takes the readings for preflight.
    let expected = [[4, 5], [2, 3]];
    assert_eq!(poll(LIMIT, attempt, |round_trips| *round_trips == expected), expected);
}

fn restarted_node_counts_in_seven_round_trips(redis: RedisKind) {
    let fixture = Fixture::start(redis);
    let locks = fixture.builder().build_blocking().unwrap();
    let attempt = || {
        fixture.server.kill();
        fixture.server.restart().unwrap();
        cycle(&locks);
        fixture.round_trips()[0]
    };
    let round_trips = poll(LIMIT, attempt, |&trips| trips <= 7);
    assert!(round_trips <= 7, "{round_trips} round trips");
}

/// A proxy may lead the connection to another process between any two commands.
fn settings_are_read_between_two_process_ids(redis: RedisKind) {
    let fixture = Fixture::start(redis);
    fixture.counter.lock().unwrap().reads.clear();
    let _locks = fixture.builder().build_blocking().unwrap();
    let reads = fixture.counter.lock().unwrap().reads.join(", ");
    assert!(reads.starts_with("INFO server") && reads.ends_with("INFO server"), "{reads}");
    assert!(reads.contains("CONFIG GET"), "{reads}");
}
