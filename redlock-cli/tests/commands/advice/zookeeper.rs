//! Mistakes on ZooKeeper get advice that works.

use std::process::Stdio;
use std::time::Duration;

use redlock::testing::servers::ZooKeeperEnsemble;

use crate::support::{Finished, Process, Sandbox, at, configured, finish, redlock};

const JOB: &[&str] = &["run", "-w", "20", "a", "true"];

fn with_own_table(ensemble: &ZooKeeperEnsemble, keys: &str, arguments: &[&str]) -> Finished {
    let sandbox = Sandbox::new();
    let table = format!(
        "[lock.zookeeper]\naddrs = {:?}\nconnectTimeout = '20s'\nnodeTimeout = '3s'",
        ensemble.addresses()
    );
    let file = sandbox.write("lock.toml", &format!("{table}\n{keys}"));
    finish(redlock(arguments).env("REDLOCK_CONFIG", file))
}

/// Holds the lock `a` until the process is dropped.
fn hold(urls: &[String]) -> Process {
    finish(at(urls, &["init", "--yes"])).exits(0);

    let job = ["run", "-w", "20", "a", "sh", "-c", "echo held; cat"];
    let mut holder = Process::start(configured(urls, "", &job).stdin(Stdio::piped()));
    assert_eq!(holder.line(), "held");
    holder
}

#[test]
fn short_sessions_need_a_lower_touch_delay() {
    let options = ZooKeeperEnsemble::options().tick(Duration::from_millis(500));
    let ensemble = options.longest_session(Duration::from_secs(10)).start(1).unwrap();

    let ran = with_own_table(&ensemble, "prefix = 'redlock'", JOB)
        .exits(78)
        .reports("too short for any lock")
        .reports("lower touchDelay");
    assert!(!ran.stderr.contains("maxExpiration"), "{ran}");

    with_own_table(&ensemble, "prefix = 'redlock'\ntouchDelay = '3s'", JOB).exits(0);
}

#[test]
fn advised_table_has_the_locks_of_a_url_with_a_path() {
    const PREFIX: &str = "prefix = \"app/redlock\"";
    let ensemble = ZooKeeperEnsemble::options().longest_session(Duration::from_secs(40)).start(1).unwrap();
    let url = format!("{}/app", ensemble.url());

    let refused = finish(configured(std::slice::from_ref(&url), "", &["run", "--ttl", "30s", "a", "true"]));
    refused.exits(78).reports(&format!("has the same locks with {PREFIX}"));

    let _holder = hold(&[url]);
    with_own_table(&ensemble, PREFIX, &["run", "-w", "2", "-E", "9", "a", "true"]).exits(9);
}

#[test]
fn clash_names_the_znode() {
    let ensemble = ZooKeeperEnsemble::options().longest_session(Duration::from_secs(120)).start(1).unwrap();
    let url = [format!("{}/app", ensemble.url())];
    let _holder = hold(&url);

    let settings = "prefix = 'redlock/a'\nrestartGuard = false";
    let ran = finish(configured(&url, settings, &["run", "-w", "20", "lock", "true"]));
    ran.exits(78).reports("/app/redlock/a").reports("is used by another prefix's lock");
}

#[test]
fn encoded_slash_in_a_password_logs_in() {
    let ensemble = ZooKeeperEnsemble::options().longest_session(Duration::from_secs(120)).start(1).unwrap();
    let url = |slash| [format!("zookeeper://app:{slash}hunter2@{}", ensemble.addresses()[0])];

    finish(at(&url("/"), JOB)).exits(78).reports("write %2F");
    finish(at(&url("%2F"), JOB)).exits(0);
    finish(at(&[ensemble.url()], JOB)).exits(78).reports("belong to another user");
}

#[test]
fn refused_login_works_where_the_advice_puts_it() {
    let ensemble = ZooKeeperEnsemble::options().longest_session(Duration::from_secs(120)).start(1).unwrap();
    let login = "username = 'app'\npassword = 'hunter2'";

    let ran =
        finish(configured(&[ensemble.url()], login, JOB)).exits(78).reports("none of the nodes is Redis");
    ran.reports("move the node and these keys to [lock.zookeeper]");

    let moved = with_own_table(&ensemble, &format!("{login}\nprefix = 'private'\nrestartGuard = false"), JOB)
        .exits(0);
    assert_eq!(moved.stderr, "");
    with_own_table(&ensemble, "prefix = 'private'", JOB).exits(78).reports("belong to another user");
}

#[test]
#[ignore = "second tier: ensembles start slowly"]
fn local_sessions_need_upgrading() {
    let options = ZooKeeperEnsemble::options().longest_session(Duration::from_secs(120));
    let options = options.setting("localSessionsEnabled", "true");

    let ensemble = options.start(3).unwrap();
    for address in ensemble.addresses() {
        let urls = [format!("zookeeper://{address}")];
        finish(at(&urls, JOB)).exits(78).reports("localSessionsUpgradingEnabled");
        finish(at(&urls, &["doctor"])).exits(78).prints("localSessionsUpgradingEnabled");
    }
    drop(ensemble);

    let upgrading = options.setting("localSessionsUpgradingEnabled", "true").start(3).unwrap();
    finish(at(&[upgrading.url()], JOB)).exits(0);
}
