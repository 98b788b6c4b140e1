//! Advice fits its situation, and works. During an outage, `redlock init` is advised only for new
//! nodes.

mod clean_ups;
mod errors;
mod expiration;
mod prefixes;
mod quorum;
mod recipes;
mod restarts;
mod running_servers;
#[cfg(feature = "zookeeper")]
mod zookeeper;

use std::error::Error;
use std::time::{Duration, SystemTime};

use redlock::testing::servers::{MemcachedServer, RedisFleet, RedisServer};
use redlock::{CampaignError, RunError};
use redlock_testkit::clock_shim;

use crate::support::{Finished, Process, at, client, eventually, finish, fleet, has_key, on, quick};

const INIT: &str = "redlock init";

#[track_caller]
fn assert_no_init_advice(ran: &Finished) {
    assert!(!ran.stdout.contains(INIT) && !ran.stderr.contains(INIT), "{ran}");
}

/// Runs the command as a user who may list keys.
fn as_admin(fleet: &RedisFleet, arguments: &[&str]) -> Finished {
    finish(at(&fleet.admin_urls(), arguments))
}

/// The commands that change nothing come first.
fn assert_no_command_advises_init(fleet: &RedisFleet) {
    assert_no_init_advice(&as_admin(fleet, &["status"]).prints("No lock can be acquired now"));
    assert_no_init_advice(&as_admin(fleet, &["doctor"]).prints("No lock can be acquired now"));
    assert_no_init_advice(&finish(on(fleet, &["run", "-n", "nightly", "true"])).exits(69));
}

fn delete_markers(fleet: &RedisFleet) {
    for server in fleet.iter() {
        assert_eq!(server.command(&["DEL", "#redlock:marker"]).unwrap().integer(), Some(1));
    }
}

#[test]
fn new_nodes_get_the_advice_at_each_try_and_it_works() {
    let redis = RedisFleet::start(3).unwrap();
    let memcached = MemcachedServer::start().unwrap();

    for urls in [redis.urls(), vec![memcached.url()]] {
        finish(at(&urls, &["status"])).prints(INIT);
        finish(at(&urls, &["doctor"])).prints("run `redlock wait`");
        for _ in 0..2 {
            finish(at(&urls, &["run", "-n", "a", "true"])).exits(69).reports(INIT);
        }
        finish(at(&urls, &["status"])).prints(INIT);
        finish(at(&urls, &["doctor"])).prints(INIT);

        finish(at(&urls, &["init", "--yes"])).exits(0);
        finish(at(&urls, &["run", "-w", "20", "a", "true"])).exits(0);
    }
}

#[test]
fn unwrapped_error_prints_the_advice() {
    let fleet = RedisFleet::start(3).unwrap();
    let locks = client(&fleet.urls()).build_blocking().unwrap();
    let error = locks.lock("a").try_acquire().unwrap_err();

    let errors: [Box<dyn Error>; 3] =
        [error.clone().into(), RunError::from(error.clone()).into(), CampaignError::from(error).into()];
    for error in errors {
        let text = format!("{error:?}");
        assert!(text.contains("redlock wait") && text.contains(INIT), "{text}");
        assert!(text.contains("`.init()` instead of `.build()`"), "{text}");
        assert!(text.len() < 600, "{text}");
    }
}

#[test]
fn later_client_logs_the_remaining_quarantine() {
    let server = RedisServer::options().clock_shim(clock_shim()).start().unwrap();
    let urls = [server.url()];
    let job = ["run", "-n", "--log", "text", "--max-ttl", "1000", "a", "true"];
    finish(at(&urls, &job)).exits(69);
    server.set_clock(SystemTime::now() + Duration::from_secs(600)).unwrap();

    let ran = finish(at(&urls, &job)).exits(69).reports("lasts=");
    let (_, logged) = ran.stderr.split_once("lasts=").unwrap();
    let seconds: f64 = logged.split('s').next().unwrap().parse().unwrap();
    assert!((200.0..420.0).contains(&seconds), "{ran}");
}

#[test]
fn restart_under_a_running_client_gets_no_advice() {
    let fleet = fleet(3);
    let locks = client(&fleet.urls()).build_blocking().unwrap();
    fleet.iter().for_each(|server| server.restart().unwrap());
    eventually("every node is in quarantine", || {
        let error = locks.lock("a").try_acquire().unwrap_err().to_string();
        assert!(!error.contains(INIT), "{error}");
        error.contains("the wait is necessary")
            && fleet.iter().all(|server| has_key(server, "#redlock:marker"))
    });
    assert_no_command_advises_init(&fleet);
    finish(on(&fleet, &["init", "--yes"])).exits(0).reports("may have forgotten locks that are still held");
}

#[test]
fn held_lock_or_period_shows_earlier_use() {
    for option in ["--at-least=30s", "--once-per=1h"] {
        let fleet = fleet(3);
        finish(on(&fleet, &["run", "-w", "20", option, "nightly", "true"])).exits(0);
        delete_markers(&fleet);

        // The first job writes new markers, so the second round finds another state.
        assert_no_command_advises_init(&fleet);
        assert_no_command_advises_init(&fleet);
    }
}

#[test]
fn init_shows_holders_on_nodes_without_markers() {
    let fleet = fleet(3);
    finish(on(&fleet, &["run", "-w", "20", "--at-least", "30s", "nightly", "true"])).exits(0);
    delete_markers(&fleet);
    let ran = as_admin(&fleet, &["init"]).exits(64).prints("Held now:\n  nightly  ").prints(" pid ");
    let ran = ran.prints("Only locks with the configured prefix");
    ran.reports("the lock nightly is held").reports("lets a second client take them");
}

#[test]
fn counter_shows_earlier_use() {
    let fleet = fleet(3);
    finish(on(&fleet, &["run", "-w", "20", "a", "true"])).exits(0);
    delete_markers(&fleet);
    assert_no_init_advice(&finish(on(&fleet, &["status", "a"])).prints("the wait is necessary"));
    assert_no_init_advice(&finish(on(&fleet, &["run", "-n", "a", "true"])).reports("the wait is necessary"));
}

#[test]
#[ignore = "second tier: needs much CPU time"]
fn finished_quarantine_asks_for_a_client() {
    let fleet = RedisFleet::start(3).unwrap();
    let command = |arguments: &[&str]| finish(quick(&fleet.urls(), arguments));
    command(&["run", "-n", "a", "true"]).exits(69);
    eventually("the quarantine is over", || command(&["status"]).stdout.contains("or run `redlock wait`"));
    command(&["wait"]).exits(0);
    command(&["doctor", "--try"]).prints("Tried: a lock was taken");
}

#[test]
fn outage_blames_no_clock() {
    let fleet = fleet(3);
    let file = fleet.server(0).directory().join("a.prom");
    fleet.iter().skip(1).for_each(RedisServer::kill);
    let job = Process::start(on(
        &fleet,
        &["run", "-w", "1000", "--metrics-file", file.to_str().unwrap(), "a", "echo", "ran"],
    ));

    let has_votes = |label: &str| {
        let series = format!("node=\"{}\",vote=\"{label}\"}}", fleet.server(0).address());
        let text = std::fs::read_to_string(&file).unwrap_or_default();
        text.lines().any(|line| line.contains(&series) && !line.ends_with(" 0"))
    };
    eventually("the healthy node has voted", || has_votes("not_ready") || has_votes("clock"));

    assert!(!has_votes("clock") && !has_votes("granted"));
    assert_eq!(job.stdout(), "");
}
