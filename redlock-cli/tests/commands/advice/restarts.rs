//! The advice on restarts says whether the restart guard protects this client.

use redlock::testing::servers::RedisServer;
use redlock_testkit::servers::Layout;

use crate::support::{Finished, finish, with_table};

const UNSAFE: &str = "the restart guard is off, so a restart can give a lock a second holder";
const SAFE: &str = "safe with the restart guard";
const GUARD: &str = "restartGuard = true";
const NO_GUARD: &str = "restartGuard = false";
const JOB: &[&str] = &["run", "-n", "--log", "text", "a", "true"];

/// Runs the command with the table of one store.
fn run(layout: Layout, addresses: &[String], settings: &str, arguments: &[&str]) -> Finished {
    finish(with_table(layout, addresses, &format!("expiration = '20s'\n{settings}"), arguments))
}

fn assert_guard_is_advised(layout: Layout, addresses: &[String]) {
    let job = run(layout, addresses, NO_GUARD, JOB).exits(0).reports(UNSAFE).reports(GUARD);
    assert!(!job.stderr.contains(SAFE), "{job}");

    for arguments in [&["doctor"][..], &["doctor", "--json"]] {
        let doctor = run(layout, addresses, NO_GUARD, arguments).prints(UNSAFE);
        assert!(!doctor.stdout.contains(SAFE) && !doctor.stdout.contains("guard protects"), "{doctor}");
    }

    run(layout, addresses, GUARD, &["doctor"]).prints(SAFE);
    run(layout, addresses, GUARD, JOB).exits(69).reports(SAFE).reports("is in quarantine");
}

#[test]
fn redis_without_the_guard_is_not_called_safe() {
    let server = RedisServer::start().unwrap();
    assert_guard_is_advised(Layout::OneRedis, &[server.address()]);
}

#[test]
fn advised_persistence_ends_the_warning() {
    let server = RedisServer::start().unwrap();
    run(Layout::OneRedis, &[server.address()], NO_GUARD, JOB)
        .reports("set appendonly yes and appendfsync always");

    let server = RedisServer::options().persistent().start().unwrap();
    let job = run(Layout::OneRedis, &[server.address()], NO_GUARD, JOB).exits(0);
    assert!(!job.stderr.contains("restart"), "{job}");
}

#[cfg(feature = "memcached")]
mod memcached {
    use redlock::testing::servers::MemcachedServer;

    use super::*;
    use crate::support::{at, findings};

    #[test]
    fn server_without_the_guard_is_not_called_safe() {
        let server = MemcachedServer::start().unwrap();
        assert_guard_is_advised(Layout::OneMemcached, &[server.address()]);
    }

    #[test]
    fn server_that_has_evicted_needs_the_advised_option() {
        let server = MemcachedServer::options().args(["-m", "2"]).start().unwrap();
        let urls = [server.url()];
        let items: String =
            (0..60_000).map(|n| format!("set {n} 0 0 40 noreply\r\n{}\r\n", "x".repeat(40))).collect();
        server.talk(&format!("{items}mn\r\n"), "MN\r\n").unwrap();

        finish(at(&urls, &["doctor"])).exits(1).prints("has evicted items").prints("--allow-eviction");
        let refused = finish(at(&urls, &["run", "-n", "job", "true"])).exits(78);
        refused.reports("has evicted items").reports("--allow-eviction");

        finish(at(&urls, &["init", "--yes", "--allow-eviction"])).exits(0);
        finish(at(&urls, &["run", "--allow-eviction", "-w", "20", "job", "true"])).exits(0);
        finish(at(&urls, &["doctor", "--allow-eviction"])).prints("second holder (allowEviction)");
    }

    #[test]
    fn shards_get_each_finding_once() {
        let servers = ["-M", "-M", "-F"].map(|flag| MemcachedServer::options().arg(flag).start().unwrap());
        let addresses = servers.each_ref().map(MemcachedServer::address);

        let doctor = run(Layout::OneMemcached, &addresses, NO_GUARD, &["doctor"])
            .prints(&format!("warning  {}\n         a restart loses all locks", addresses.join(",")))
            .prints(&format!("only on {}: evicts items", addresses[2]))
            .prints("second holder: use independent servers, each as a node of its own");
        for wrong in ["each of", SAFE, "evicts nothing"] {
            assert!(!doctor.stdout.contains(wrong), "{doctor}");
        }

        let json = run(Layout::OneMemcached, &addresses, NO_GUARD, &["doctor", "--json"]);
        assert_eq!(json.stdout.matches("a restart loses all locks").count(), 1, "{json}");

        // Merged findings keep their codes. The second eviction is the note that names the server.
        let count = |code: &str| findings(&json).iter().filter(|finding| finding["code"] == code).count();
        assert_eq!((count("eviction"), count("other")), (2, 0), "{json}");

        finish(at(&servers.each_ref().map(MemcachedServer::url), &["doctor"])).prints(SAFE);
    }
}
