//! The keys of each format, on three new Redis servers.

use std::time::{SystemTime, UNIX_EPOCH};

use redlock::testing::servers::{ClockStep, RedisFleet, RedisServer};
use redlock_testkit::clock_shim;
use redlock_testkit::support::eventually;
use toml::Value;

use super::fixture::content;
use super::*;

const FILE: &str = "redis.toml";
const MARKER: &str = "#redlock:marker";
const ROSTER: &str = "#redlock:aux:roster";

/// Servers with the keys of a fixture. Their clocks continue from the moment when it was saved.
struct Servers<'a> {
    fleet: RedisFleet,
    fixture: &'a Fixture,
    /// All clocks take the same step, so that a stall cannot make them differ.
    step: ClockStep,
}

impl<'a> Servers<'a> {
    fn load(fixture: &'a Fixture) -> Self {
        let fleet = RedisFleet::start_with(3, &RedisServer::options().clock_shim(clock_shim())).unwrap();
        let servers = Self { fleet, fixture, step: step_to(UNIX_EPOCH + fixture.clocks().wall) };

        for (server, saved) in servers.fleet.iter().zip(servers.saved()) {
            server.step_clock(servers.step).unwrap();
            for (key, value) in saved["keys"].as_table().unwrap() {
                let value = servers.adapted(server, key, content(value));
                server.command(&["SET", key, &value]).unwrap();
            }
            for (key, ttl) in saved["ttl_millis"].as_table().unwrap() {
                server.command(&["PEXPIRE", key, &ttl.as_integer().unwrap().to_string()]).unwrap();
            }
        }
        servers
    }

    fn saved(&self) -> &[Value] {
        self.fixture.saved["servers"].as_array().unwrap()
    }

    /// Replaces the parts of a value that name the servers which wrote it.
    fn adapted(&self, server: &RedisServer, key: &str, value: String) -> String {
        match key {
            MARKER => with_process_of(server, &value),
            ROSTER => self.with_own_addresses(&value),
            _ => value,
        }
    }

    fn with_own_addresses(&self, roster: &str) -> String {
        let own_address = |word: &str| {
            let index = self.saved().iter().position(|saved| saved["address"].as_str() == Some(word));
            index.map_or_else(|| word.to_owned(), |index| self.fleet.server(index).address())
        };
        let lines = roster.lines().map(|line| line.split(' ').map(own_address).collect::<Vec<_>>().join(" "));
        lines.collect::<Vec<_>>().join("\n")
    }

    fn connect(&self) -> Locks {
        self.connect_to(self.fleet.urls())
    }

    fn connect_to(&self, urls: Vec<String>) -> Locks {
        block_on(self.fixture.clocks().client().nodes(urls).build()).unwrap()
    }

    /// The value of a key on each server.
    fn values(&self, key: &str) -> Vec<Option<String>> {
        let get = |server: &RedisServer| server.command(&["GET", key]).unwrap().text().map(str::to_owned);
        self.fleet.iter().map(get).collect()
    }
}

fn step_to(time: SystemTime) -> ClockStep {
    match time.elapsed() {
        Ok(age) => ClockStep::Back(age),
        Err(future) => ClockStep::Forward(future.duration()),
    }
}

/// A marker ends with the server's `run_id` and `master_replid`. Other ids would mean a restart.
fn with_process_of(server: &RedisServer, marker: &str) -> String {
    let info = server.command(&["INFO"]).unwrap();
    let field = |name: &str| info.text().unwrap().lines().find_map(|line| line.strip_prefix(name)).unwrap();
    let kept = marker.rsplitn(3, ' ').last().unwrap();
    format!("{kept} {} {}", field("run_id:"), field("master_replid:"))
}

#[test]
fn markers_admit_every_node_without_a_new_quarantine() {
    for fixture in Fixture::of_each_format(FILE) {
        let servers = Servers::load(&fixture);
        let markers = servers.values(MARKER);

        let locks = servers.connect();
        eventually(&format!("{fixture}: every node can grant"), || {
            let readiness = block_on(locks.readiness());
            readiness.obstacles.is_empty() && readiness.pending.is_empty()
        });
        next_token(locks.lock("new"));

        assert_eq!(servers.values(MARKER), markers, "{fixture}");
    }
}

#[test]
fn tokens_rise_even_above_a_counter_that_is_ahead_of_the_clock() {
    for fixture in Fixture::of_each_format(FILE) {
        let servers = Servers::load(&fixture);
        let locks = servers.connect();

        assert_token_rises(&locks, &fixture, "released");
        assert_token_rises(&locks, &fixture, "ahead");
    }
}

#[test]
fn tokens_rise_above_a_bare_counter() {
    for fixture in Fixture::with_lock(FILE, "bare") {
        let servers = Servers::load(&fixture);
        let bare = Some(fixture.token("bare").to_string());
        assert_eq!(servers.values("#redlock:aux:{redlock:bare}"), vec![bare; 3], "{fixture}");

        assert_token_rises(&servers.connect(), &fixture, "bare");
    }
}

#[test]
fn holders_keep_their_locks_and_descriptions() {
    for fixture in Fixture::of_each_format(FILE) {
        let servers = Servers::load(&fixture);
        assert_holders_remain(&servers.connect(), &fixture);
    }
}

#[test]
fn reader_excludes_a_writer_and_admits_a_reader() {
    for fixture in Fixture::with_lock(FILE, "catalog") {
        let servers = Servers::load(&fixture);
        let locks = servers.connect();

        assert!(next_token(locks.lock("catalog").shared()) > fixture.token("catalog"), "{fixture}");
        assert!(is_refused(locks.lock("catalog")), "{fixture}");
    }
}

#[test]
fn periods_continue() {
    for fixture in Fixture::with_lock(FILE, "nightly") {
        let servers = Servers::load(&fixture);
        assert_period_remains(&servers.connect(), &fixture);
    }
}

#[test]
fn fleet_without_a_roster_gets_one_with_its_own_id() {
    for name in ["1/redis.toml", "2/redis.toml", "3/redis.toml"] {
        let fixture = Fixture::load(name);
        let servers = Servers::load(&fixture);
        assert_eq!(servers.values(ROSTER), [None, None, None], "{fixture}");
        let marker = servers.values(MARKER).remove(0).unwrap();
        let fleet_id = marker.split(' ').nth(2).unwrap();

        let locks = servers.connect();
        next_token(locks.lock("new"));

        eventually("each node has a roster", || servers.values(ROSTER).iter().all(Option::is_some));
        for roster in servers.values(ROSTER).into_iter().flatten() {
            assert!(roster.starts_with(&format!("1 {fleet_id}\nset 0 3 ")), "{fixture}: {roster}");
        }
    }
}

#[test]
fn roster_keeps_a_stranger_out() {
    // Rosters begin with format 4.
    for fixture in &Fixture::of_each_format(FILE)[3..] {
        let servers = Servers::load(fixture);
        let stranger = RedisServer::options().clock_shim(clock_shim()).start().unwrap();
        stranger.step_clock(servers.step).unwrap();
        let mut urls = servers.fleet.urls();
        urls[0] = stranger.url();

        let locks = servers.connect_to(urls);
        next_token(locks.lock("new"));

        // The client can know the replaced address only from the roster.
        let replaced = servers.fleet.server(0).address();
        eventually(&format!("{fixture}: the client names the member that it lacks"), || {
            block_on(locks.readiness())
                .obstacles
                .iter()
                .any(|obstacle| obstacle.to_string().contains(&replaced))
        });
        assert!(stranger.keys().unwrap().is_empty(), "{fixture}");
    }
}
