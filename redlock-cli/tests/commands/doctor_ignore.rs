//! The codes of findings, and `doctor --ignore`.

use redlock::testing::servers::{RedisFleet, RedisServer};
use redlock_testkit::support::balancer;

use crate::support::{Finished, at, client, configured, findings, finish, fleet, on, set};

/// The warnings of one Redis without persistence.
const ACCEPT_ALL: [&str; 4] = ["--ignore", "single-server", "--ignore", "restart-loses-locks"];

fn doctor(fleet: &RedisFleet, options: &[&str]) -> Finished {
    finish(on(fleet, &[&["doctor"], options].concat()))
}

#[test]
fn command_passes_only_if_every_warning_is_ignored() {
    let fleet = fleet(1);

    doctor(&fleet, &[]).exits(1).prints(" [single-server]\n").prints(" [restart-loses-locks]\n");
    doctor(&fleet, &ACCEPT_ALL[..2])
        .exits(1)
        .prints(" [single-server] (ignored)\n")
        .prints(" [restart-loses-locks]\n");
    doctor(&fleet, &ACCEPT_ALL).exits(0).prints("2 warnings").prints("Locks work; see the warnings.");
    doctor(&fleet, &["--ignore", "single-server,restart-loses-locks"]).exits(0);
}

#[test]
fn json_marks_ignored_findings_and_the_log_has_their_codes() {
    let fleet = fleet(1);

    let ran = doctor(&fleet, &[&ACCEPT_ALL[..], &["--json"]].concat()).exits(0);

    for finding in findings(&ran) {
        assert_eq!(finding["ignored"], finding["severity"] == "warning", "{finding}");
        assert_ne!(finding["code"], "other", "{finding}");
    }
    ran.prints(r#""ok": true"#).prints(r#""worst": "warning""#);

    let job = finish(on(&fleet, &["run", "--log", "json", "-w", "20", "a", "true"]));
    job.exits(0).reports(r#""code":"single-server""#);
}

#[test]
fn outage_cannot_be_ignored() {
    let fleet = fleet(3);
    let options = ["--ignore", "restart-loses-locks,quarantine,unreachable,no-spare-node"];

    fleet.server(0).kill();
    doctor(&fleet, &options).exits(0).prints("Locks work, but the next failure stops them.");

    fleet.server(1).restart().unwrap();
    doctor(&fleet, &options).exits(1).prints("No lock can be acquired now");

    fleet.server(1).kill();
    doctor(&fleet, &options).exits(69);
}

#[test]
fn error_that_stops_clients_cannot_be_ignored() {
    let fleet = fleet(3);
    let options = ["--ignore", "restart-loses-locks,eviction,no-spare-node"];
    let set_on_two = |name, value| fleet.iter().take(2).for_each(|server| set(server, name, value));

    set_on_two("maxmemory-policy", "allkeys-lru");
    doctor(&fleet, &options).exits(0).prints("[eviction] (ignored)");

    set_on_two("maxmemory", "1gb");
    doctor(&fleet, &options).exits(1).prints("Not fit for locks");
}

#[test]
fn failed_node_does_not_make_an_unfit_one_ignorable() {
    let fleet = RedisFleet::start(4).unwrap();
    let mixed = balancer(vec![fleet.server(0).address(), fleet.server(1).address()]);
    let urls = [format!("redis://{mixed}"), fleet.server(2).url(), fleet.server(3).url()];
    fleet.server(3).kill();

    let options = ["doctor", "--fail-on", "error", "--ignore", "several-stores,unreachable"];
    finish(configured(&urls, "restartGuard = false", &options))
        .prints("[several-stores]")
        .prints("Locks can be acquired")
        .exits(1);
}

#[test]
#[cfg(feature = "memcached")]
fn one_cause_has_one_code_on_redis_and_memcached() {
    let redis = RedisServer::options().arg("--maxmemory-policy", "allkeys-lru").start().unwrap();
    let memcached = redlock::testing::servers::MemcachedServer::start().unwrap();

    for url in [redis.url(), memcached.url()] {
        let urls = [url];
        drop(client(&urls).init_blocking().unwrap());
        let doctor = finish(at(&urls, &["doctor", "--json"]));
        let has = |code: &str| findings(&doctor).iter().any(|finding| finding["code"] == code);

        assert!(["single-server", "restart-loses-locks", "eviction"].into_iter().all(has), "{doctor}");
        assert!(!has("other"), "{doctor}");
    }
}
