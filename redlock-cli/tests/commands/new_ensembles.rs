//! The commands on an etcd or ZooKeeper that is new, or has returned without its data.

use redlock_testkit::servers::{Layout, Options, Servers};

use crate::support::{Finished, Process, at, client, configured, finish, quick};

fn start_empty(layout: Layout) -> (Servers, [String; 1]) {
    let servers = Options { ensemble_size: 1, ..Options::default() }.start(layout).unwrap();
    servers.flush().unwrap();

    let url = format!("{}://{}", layout.table(), servers.addresses()[0]);
    (servers, [url])
}

fn state(status: &Finished) -> String {
    status.json()["nodes"][0]["state"].as_str().unwrap().to_owned()
}

fn codes(doctor: &Finished) -> Vec<String> {
    let findings = doctor.json()["findings"].as_array().unwrap().clone();
    findings.iter().map(|finding| finding["code"].as_str().unwrap().to_owned()).collect()
}

fn commands_show_each_state_until_init(layout: Layout) {
    let (_servers, urls) = start_empty(layout);
    let run = |arguments: &[&str]| finish(at(&urls, arguments));

    // No reader starts the quarantine, so the store stays new.
    let doctor = run(&["doctor", "--json", "--ignore", "single-server"]).exits(0);
    assert!(codes(&doctor).contains(&"new-node".to_owned()), "{doctor}");
    run(&["list"]).exits(69).reports("run `redlock wait`");
    let status = run(&["status", "--json", "job"]);
    assert_eq!(status.json()["locks"][0]["state"], "unknown", "{status}");
    assert_eq!(state(&run(&["status", "--json"])), "new");

    run(&["run", "-n", "job", "--", "true"])
        .exits(69)
        .reports("in quarantine for another")
        .reports("`redlock init`");
    let doctor = run(&["doctor", "--json", "--ignore", "single-server"]).exits(1);
    assert!(codes(&doctor).contains(&"quarantine".to_owned()), "{doctor}");
    assert_eq!(state(&run(&["status", "--json"])), "quarantined");
    run(&["wait", "--timeout", "0"]).exits(69).reports("in quarantine");

    run(&["init", "--yes"])
        .exits(0)
        .prints("quarantined for another")
        .prints("Admitted:")
        .prints("  admitted");
    assert_eq!(state(&run(&["status", "--json"])), "admitted");
    run(&["doctor", "--ignore", "single-server"]).exits(0).prints("without its data it gets a quarantine");
    run(&["run", "-n", "job", "--", "true"]).exits(0);
}

fn wait_returns_when_a_new_client_can_lock(layout: Layout) {
    let (_servers, urls) = start_empty(layout);

    finish(quick(&urls, &["wait"])).exits(0).reports("in quarantine").prints("Every node can grant");
    finish(quick(&urls, &["list"])).exits(0);
    finish(quick(&urls, &["run", "-n", "job", "--", "true"])).exits(0);
}

fn waiting_job_says_why_and_runs_after_init(layout: Layout) {
    let (_servers, urls) = start_empty(layout);
    let job =
        Process::start(configured(&urls, "maxExpiration = '40s'", &["run", "-w", "60", "job", "--", "true"]));
    job.wait_for_stderr("`redlock init` skips it");

    finish(at(&urls, &["init", "--yes"])).exits(0);
    job.finish().exits(0);
}

fn init_changes_nothing_beside_a_held_lock(layout: Layout) {
    let (_servers, urls) = start_empty(layout);
    let holder = client(&urls).restart_guard(false).build_blocking().unwrap();
    let guard = holder.lock("job").acquire().unwrap();

    let init = Process::start(at(&urls, &["init", "--yes"]));
    init.wait_for_stderr("waiting up to 30 s: the lock job is held");
    assert!(!init.stdout().contains("Admitted:"));

    guard.release().unwrap();
    init.finish().exits(0).prints("Admitted:");

    let _guard = holder.lock("job").acquire().unwrap();
    finish(at(&urls, &["init", "--yes"])).exits(0).prints("already admitted");
}

fn commands_say_that_the_guard_is_off(layout: Layout) {
    let (_servers, urls) = start_empty(layout);
    let run = |arguments: &[&str]| finish(configured(&urls, "restartGuard = false", arguments));

    assert_eq!(state(&run(&["status", "--json"])), "unguarded");
    run(&["doctor", "--ignore", "single-server"]).exits(0).prints("set `restartGuard = true`");
    run(&["init", "--yes"]).exits(78).reports("no restart guard");
    run(&["run", "-n", "job", "--", "true"]).exits(0);
}

macro_rules! test_on_each_ensemble {
    ($($test:ident,)+) => {
        #[cfg(feature = "etcd")]
        mod etcd {
            $(#[test]
            fn $test() {
                super::$test(super::Layout::Etcd);
            })+
        }

        #[cfg(feature = "zookeeper")]
        mod zookeeper {
            $(#[test]
            #[ignore = "second tier: ensembles start slowly"]
            fn $test() {
                super::$test(super::Layout::ZooKeeper);
            })+
        }
    };
}

test_on_each_ensemble! {
    commands_show_each_state_until_init,
    wait_returns_when_a_new_client_can_lock,
    waiting_job_says_why_and_runs_after_init,
    init_changes_nothing_beside_a_held_lock,
    commands_say_that_the_guard_is_off,
}
