//! Mistakes on ZooKeeper get advice that works.

use std::time::Duration;

use redlock::testing::servers::{RedisServer, ZooKeeperEnsemble};
use redlock_testkit::servers::Layout;

use crate::support::{Finished, at, configured, finish, holding, with_file};
use crate::wait::assert_waits_for_member;

const JOB: &[&str] = &["run", "-w", "20", "a", "true"];

fn with_own_table(ensemble: &ZooKeeperEnsemble, keys: &str, arguments: &[&str]) -> Finished {
    let table = Layout::ZooKeeper.configuration(&ensemble.addresses());
    finish(with_file(&format!("{table}connectTimeout = '20s'\nnodeTimeout = '3s'\n{keys}"), arguments))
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

/// Java starts slowly, so these checks share one server.
#[test]
fn ordinary_server_explains_each_mistake() {
    let ensemble = ZooKeeperEnsemble::options().longest_session(Duration::from_secs(40)).start(1).unwrap();

    path_is_part_of_the_prefix(&ensemble);
    missing_features_are_named(&ensemble);
    wait_names_a_dead_member(&ensemble);
    login_works_where_the_advice_puts_it(&ensemble);
}

fn path_is_part_of_the_prefix(ensemble: &ZooKeeperEnsemble) {
    const PREFIX: &str = "prefix = \"app/redlock\"";
    let url = [format!("{}/app", ensemble.url())];
    let refused = finish(at(&url, &["run", "--ttl", "30s", "a", "true"]));
    refused.exits(78).reports(&format!("has the same locks with {PREFIX}"));

    finish(at(&url, &["init", "--yes"])).exits(0);
    let _holder = holding(at(&url, &["run", "-w", "20"]));
    with_own_table(ensemble, PREFIX, &["run", "-w", "2", "-E", "9", "a", "true"]).exits(9);

    let settings = "prefix = 'redlock/a'\nrestartGuard = false";
    let clash = finish(configured(&url, settings, &["run", "-w", "20", "lock", "true"]));
    clash.exits(78).reports("/app/redlock/a").reports("is used by another prefix's lock");
}

fn missing_features_are_named(ensemble: &ZooKeeperEnsemble) {
    let refused = |arguments: &[&str]| finish(at(&[ensemble.url()], arguments)).exits(78);

    refused(&["revoke", "a"]).reports("cannot revoke locks");
    refused(&["run", "--at-least", "1", "a", "true"]).reports("a lock cannot outlast its holder on ");
}

fn wait_names_a_dead_member(ensemble: &ZooKeeperEnsemble) {
    // The port of a dead server stands for a second member.
    let dead = RedisServer::start().unwrap();
    dead.kill();

    assert_waits_for_member(&format!("{},{}", ensemble.url(), dead.address()), &dead.address());
    finish(at(&[ensemble.url()], &["wait"])).exits(0);
}

fn login_works_where_the_advice_puts_it(ensemble: &ZooKeeperEnsemble) {
    let url = |slash| [format!("zookeeper://app:{slash}hunter2@{}/own", ensemble.addresses()[0])];
    finish(at(&url("/"), JOB)).exits(78).reports("write %2F");
    finish(configured(&url("%2F"), "restartGuard = false", JOB)).exits(0);
    with_own_table(ensemble, "prefix = 'own/redlock'", JOB).exits(78).reports("belong to another user");

    let keys = "username = 'app'\npassword = 'hunter2'\nprefix = 'private'\nrestartGuard = false";
    assert_eq!(with_own_table(ensemble, keys, JOB).exits(0).stderr, "");
    with_own_table(ensemble, "prefix = 'private'", JOB).exits(78).reports("belong to another user");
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
