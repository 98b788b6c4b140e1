//! The commands on an etcd or ZooKeeper that is new, or has returned without its data.

use std::process::Command;

use redlock_testkit::servers::{Layout, Options, Servers};
use serde_json::Value;

use crate::support::{Finished, Process, client, configured, findings, finish};
use crate::wait::assert_wait_admits;

/// The quarantine outlasts all steps before `init`, and still fits into a session of ZooKeeper.
const LONG_QUARANTINE: &str = "maxExpiration = '40s'";
const DOCTOR: &[&str] = &["doctor", "--json", "--ignore", "single-server"];
const INIT: &[&str] = &["init", "--yes"];
const JOB: &[&str] = &["run", "-n", "job", "true"];

fn start_empty(layout: Layout) -> (Servers, [String; 1]) {
    let servers = Options { ensemble_size: 1, ..Options::default() }.start(layout).unwrap();
    servers.flush().unwrap();

    let url = format!("{}://{}", layout.table(), servers.addresses()[0]);
    (servers, [url])
}

fn command(urls: &[String], arguments: &[&str]) -> Command {
    configured(urls, LONG_QUARANTINE, arguments)
}

fn has_code(doctor: &Finished, code: &str) -> bool {
    findings(doctor).iter().any(|finding| finding["code"] == code)
}

fn state(urls: &[String], settings: &str) -> Value {
    finish(configured(urls, settings, &["status", "--json"])).json()["nodes"][0]["state"].clone()
}

fn readers_leave_the_store_new(urls: &[String]) {
    let run = |arguments: &[&str]| finish(command(urls, arguments));

    assert!(has_code(&run(DOCTOR).exits(0), "new-node"));
    run(&["list"]).exits(69).reports("run `redlock wait`");
    assert_eq!(run(&["status", "--json", "job"]).exits(69).json()["locks"][0]["state"], "unknown");
    assert_eq!(state(urls, LONG_QUARANTINE), "new");
}

fn first_job_starts_the_quarantine(urls: &[String]) {
    let run = |arguments: &[&str]| finish(command(urls, arguments));

    run(JOB).exits(69).reports("in quarantine for another").reports("`redlock init`");
    assert!(has_code(&run(DOCTOR).exits(1), "quarantine"));
    assert_eq!(state(urls, LONG_QUARANTINE), "quarantined");
    run(&["status", "job"]).exits(69).prints("  quarantined\n");
    run(&["wait", "--timeout", "0"]).exits(69).reports("in quarantine");
}

fn client_without_the_guard_does_not_wait(urls: &[String]) {
    const NO_GUARD: &str = "restartGuard = false";
    let run = |arguments: &[&str]| finish(configured(urls, NO_GUARD, arguments));

    assert_eq!(state(urls, NO_GUARD), "unguarded");
    run(DOCTOR).exits(0).prints("set `restartGuard = true`");
    run(INIT).exits(78).reports("no restart guard");
    run(JOB).exits(0);
}

fn init_ends_the_quarantine_once_no_lock_is_held(urls: &[String]) {
    let holder = client(urls).restart_guard(false).build_blocking().unwrap();
    let guard = holder.lock("job").acquire().unwrap();

    let init = Process::start(command(urls, INIT));
    init.wait_for_stderr("waiting up to 40 s: the lock job is held");
    assert!(!init.stdout().contains("Admitted:"));

    guard.release().unwrap();
    init.finish().exits(0).prints("quarantined for another").prints("Admitted:").prints("  admitted");
    assert_eq!(state(urls, LONG_QUARANTINE), "admitted");
    finish(command(urls, DOCTOR)).exits(0).prints("without its data it gets a quarantine");

    let _guard = holder.lock("job").acquire().unwrap();
    finish(command(urls, INIT)).exits(0).prints("already admitted");
}

fn check(layout: Layout) {
    let (servers, urls) = start_empty(layout);
    readers_leave_the_store_new(&urls);
    first_job_starts_the_quarantine(&urls);

    // The advice is given only while the store shows no earlier use.
    let waiting = Process::start(command(&urls, &["run", "-w", "60", "other", "true"]));
    waiting.wait_for_stderr("`redlock init` skips it");
    client_without_the_guard_does_not_wait(&urls);
    init_ends_the_quarantine_once_no_lock_is_held(&urls);
    waiting.finish().exits(0);

    servers.flush().unwrap();
    assert_wait_admits(&urls);
}

#[test]
#[cfg(feature = "etcd")]
fn etcd() {
    check(Layout::Etcd);
}

#[test]
#[cfg(feature = "zookeeper")]
#[ignore = "second tier: ensembles start slowly"]
fn zookeeper() {
    check(Layout::ZooKeeper);
}
