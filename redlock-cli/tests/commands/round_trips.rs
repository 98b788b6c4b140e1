//! The round trips that the subcommands need on Redis.

use std::time::Duration;

use futures::executor::block_on;
use redlock::testing::servers::{RedisFleet, RedisServer};
use redlock_testkit::network::{Network, RoundTrips};
use redlock_testkit::support::{LIMIT, poll, servers_with};

use crate::support::{at, client, eventually, finish, fleet};

/// Lets a client send a whole pipeline before its first reply.
const DELAY: Duration = Duration::from_millis(50);
const HOUR: Duration = Duration::from_secs(3_600);
/// The number of keys that take one step of a scan.
const KEYS_PER_PAGE: u32 = 1_000;
const PAGES: u32 = 20;

const DOCTOR: &[&str] = &["doctor", "--fail-on", "error"];
const INIT: &[&str] = &["init", "--yes"];

/// Three admitted servers behind proxies.
struct Distant {
    fleet: RedisFleet,
    urls: Vec<String>,
    round_trips: RoundTrips,
    network: Network,
}

impl Distant {
    fn start() -> Self {
        let fleet = RedisFleet::start(3).unwrap();
        let network = Network::start(&Vec::from_iter(fleet.iter().map(RedisServer::address)), 1).unwrap();
        let proxies = fleet.iter().zip(network.reached_at(0));
        let urls: Vec<_> =
            proxies.map(|(server, proxy)| server.url().replace(&server.address(), &proxy)).collect();

        drop(client(&urls).init_blocking().unwrap());
        Self { fleet, urls, round_trips: RoundTrips::of(&network), network }
    }

    /// Leaves the record of a period, and these long locks on all nodes.
    fn leave_period_and_locks(&self, count: usize) {
        let locks = client(&self.urls).build_blocking().unwrap();
        locks.lock("nightly").once_per(HOUR).acquire().unwrap().finish();
        for number in 1..=count {
            let guard = locks.lock(format!("job-{number}")).takeover_delay(HOUR).acquire().unwrap();
            let key = format!("redlock:job-{number}");
            eventually("all nodes have the lock", || servers_with(&self.fleet, &key) == 3);
            guard.let_expire();
        }
        eventually("the job has ended", || servers_with(&self.fleet, "redlock:nightly") == 0);
    }

    fn add_pages_of_other_keys(&self) {
        let script =
            format!("for n = 1, {} do redis.call('SET', 'other:' .. n, '') end", PAGES * KEYS_PER_PAGE);
        self.fleet.iter().for_each(|server| drop(server.command(&["EVAL", &script, "0"]).unwrap()));
    }

    /// Checks the round trips of a subcommand that succeeds, each time after `prepare`.
    #[track_caller]
    fn assert_at_most(&self, limit: u32, arguments: &[&str], prepare: impl Fn()) {
        self.network.proxies().for_each(|proxy| proxy.delay(Some(DELAY..DELAY), 0));
        let count = || {
            prepare();
            self.round_trips.reset();
            finish(at(&self.urls, arguments)).exits(0);
            self.round_trips.count()
        };

        // A stall can split a pipeline, which only raises a count.
        let counted = poll(LIMIT, count, |&counted| counted <= limit);
        assert!(counted <= limit, "{arguments:?}: {counted} round trips instead of {limit}");
    }
}

#[test]
fn queries_send_independent_requests_together() {
    let server = RedisServer::start().unwrap();
    let network = Network::start(&[server.address()], 1).unwrap();
    let round_trips = RoundTrips::of(&network);
    let urls = [server.url().replace(&server.address(), &network.proxy(0, 0).reached_at())];
    client(&urls).init_blocking().unwrap().lock("job").acquire().unwrap().let_expire();
    network.proxy(0, 0).delay(Some(DELAY..DELAY), 0);

    let count = |arguments: &[&str]| {
        round_trips.reset();
        let ran = finish(at(&urls, arguments));
        assert!(matches!(ran.code, Some(0 | 1)), "{ran}");
        round_trips.count()
    };

    // A stall can split a pipeline, which only raises a count. `run` acquires and releases.
    let start = (0..3).map(|_| count(&["run", "other", "true"])).min().unwrap() - 2;
    for (arguments, after_start) in [
        (&["status"][..], 0),
        (&["status", "job"], 2),
        (&["observe", "--once", "other"], 1),
        (&["list"], 3),
        (&["doctor"], 4),
    ] {
        let limit = start + after_start;
        let counted = poll(LIMIT, || count(arguments), |&counted| counted <= limit);
        assert!(counted <= limit, "{arguments:?}: {counted} round trips, of which {start} for the start");
    }
}

#[test]
fn wait_checks_and_scans_side_by_side() {
    let nodes = Distant::start();
    nodes.leave_period_and_locks(3);
    nodes.assert_at_most(10, &["wait"], || ());

    nodes.add_pages_of_other_keys();
    nodes.assert_at_most(10 + PAGES + 2, &["wait"], || ());
}

#[test]
fn doctor_searches_for_strays_during_its_checks() {
    let nodes = Distant::start();
    nodes.leave_period_and_locks(3);
    nodes.assert_at_most(7, DOCTOR, || ());
}

#[test]
fn init_without_periods_waits_for_one_scan() {
    let nodes = Distant::start();
    nodes.assert_at_most(7, INIT, || ());

    nodes.add_pages_of_other_keys();
    nodes.assert_at_most(7 + PAGES + 2, INIT, || ());
}

#[test]
fn copy_of_periods_scans_once() {
    let fleet = fleet(3);
    let locks = client(&fleet.urls()).build_blocking().unwrap();
    locks.lock("nightly").once_per(HOUR).acquire().unwrap().finish();

    fleet.server(0).command(&["CONFIG", "RESETSTAT"]).unwrap();
    block_on(locks.as_async().copy_periods()).unwrap();
    let stats = fleet.server(0).command(&["INFO", "commandstats"]).unwrap();
    assert!(stats.text().unwrap().contains("cmdstat_scan:calls=1,"), "{stats:?}");
}

#[test]
fn stray_keys_are_found_and_removed_together() {
    const STRAYS: usize = 60;
    let nodes = Distant::start();
    nodes.leave_period_and_locks(STRAYS);
    let on_each_lock = |node: usize, statement: &str| {
        let script = format!("for n = 1, {STRAYS} do local key = 'redlock:job-' .. n {statement} end");
        nodes.fleet.server(node).command(&["EVAL", &script, "0"]).unwrap();
    };

    // The first node has missed the releases, long ago. It keeps a copy of each key for the retries.
    on_each_lock(1, "redis.call('DEL', key)");
    on_each_lock(2, "redis.call('DEL', key)");
    on_each_lock(0, "redis.call('SET', 'copy:' .. key, redis.call('GET', key))");
    let restore = "local counter = '#redlock:aux:{' .. key .. '}' \
                   redis.call('SET', counter, (redis.call('GET', counter):gsub(':%d+ ', ':0 ', 1)), 'KEEPTTL') \
                   redis.call('SET', key, redis.call('GET', 'copy:' .. key), 'EX', 1800)";

    for arguments in [DOCTOR, &["wait"]] {
        nodes.assert_at_most(40, arguments, || on_each_lock(0, restore));
    }
    assert!(!nodes.fleet.server(0).keys().unwrap().iter().any(|key| key.starts_with("redlock:job-")));
}
