//! The codes of findings, and `doctor --ignore`.

use redlock::testing::servers::{RedisFleet, RedisServer};
use redlock_testkit::support::balancer;
use serde_json::Value;

use crate::support::{Finished, at, client, configured, finish, fleet, on, redlock};

/// The warnings of one Redis without persistence.
const ACCEPT_ALL: [&str; 4] = ["--ignore", "single-server", "--ignore", "restart-loses-locks"];

fn doctor(fleet: &RedisFleet, options: &[&str]) -> Finished {
    finish(on(fleet, &[&["doctor"], options].concat()))
}

fn findings(ran: &Finished) -> Vec<Value> {
    let report: Value = serde_json::from_str(&ran.stdout).unwrap();
    report["findings"].as_array().unwrap().clone()
}

fn codes(ran: &Finished) -> Vec<String> {
    findings(ran).iter().map(|finding| finding["code"].as_str().unwrap().to_owned()).collect()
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
fn json_marks_ignored_findings() {
    let fleet = fleet(1);

    let ran = doctor(&fleet, &[&ACCEPT_ALL[..], &["--json"]].concat()).exits(0);

    for finding in findings(&ran) {
        assert_eq!(finding["ignored"], finding["severity"] == "warning", "{finding}");
        assert_ne!(finding["code"], "other", "{finding}");
    }
    ran.prints(r#""ok": true"#).prints(r#""worst": "warning""#);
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
    doctor(&fleet, &["--ignore", "no-quorum"]).exits(64).reports("cannot be ignored");
}

#[test]
fn error_that_stops_clients_cannot_be_ignored() {
    let fleet = fleet(3);
    let options = ["--ignore", "restart-loses-locks,eviction,no-spare-node"];
    let set = |name, value| {
        fleet
            .iter()
            .take(2)
            .for_each(|server| drop(server.command(&["CONFIG", "SET", name, value]).unwrap()));
    };

    set("maxmemory-policy", "allkeys-lru");
    doctor(&fleet, &options).exits(0).prints("[eviction] (ignored)");

    set("maxmemory", "1gb");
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
fn unknown_code_gets_the_nearest_one() {
    for (typed, nearest) in [("single-node", "'single-server'"), ("certificate", "'certificate-expires'")] {
        let ran = finish(redlock(["doctor", "--ignore", typed])).exits(64).reports(nearest);
        assert!(!ran.stderr.contains("memory-nearly-full"), "{ran}");
    }
}

#[test]
fn every_shell_completes_the_codes() {
    for shell in ["bash", "zsh", "fish"] {
        finish(redlock(["completions", shell])).exits(0).prints("single-server").prints("directory-full");
    }
}

#[test]
fn log_has_the_code() {
    let fleet = fleet(1);

    finish(on(&fleet, &["run", "--log", "json", "-w", "20", "a", "true"]))
        .exits(0)
        .reports(r#""code":"single-server""#);
}

#[test]
#[cfg(feature = "memcached")]
fn one_cause_has_one_code_on_redis_and_memcached() {
    let redis = RedisServer::options().arg("--maxmemory-policy", "allkeys-lru").start().unwrap();
    let memcached = redlock::testing::servers::MemcachedServer::start().unwrap();

    for url in [redis.url(), memcached.url()] {
        let urls = [url];
        drop(client(&urls).init_blocking().unwrap());
        let codes = codes(&finish(at(&urls, &["doctor", "--json"])));

        for code in ["single-server", "restart-loses-locks", "eviction"] {
            assert!(codes.contains(&code.to_owned()), "{code}: {codes:?}");
        }
        assert!(!codes.contains(&"other".to_owned()), "{codes:?}");
    }
}

#[test]
#[cfg(feature = "memcached")]
fn merged_findings_keep_their_codes() {
    use redlock::testing::servers::MemcachedServer;

    let servers =
        [MemcachedServer::start().unwrap(), MemcachedServer::options().args(["-M"]).start().unwrap()];
    let addresses = servers.each_ref().map(MemcachedServer::address);
    let sandbox = crate::support::Sandbox::new();
    let file = sandbox.write(
        "lock.toml",
        &format!("[lock.memcache]\nprefix = 'redlock'\nrestartGuard = false\naddrs = {addresses:?}\nconnectTimeout = '20s'"),
    );

    let codes = codes(&finish(redlock(["doctor", "--json"]).env("REDLOCK_CONFIG", file)));

    // The second one is the note that names the server.
    assert_eq!(codes.iter().filter(|&code| code == "eviction").count(), 2, "{codes:?}");
    assert!(!codes.contains(&"other".to_owned()), "{codes:?}");
}
