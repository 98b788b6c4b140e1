//! The text of `redlock doctor` fits 100 columns, and one screen if the nodes are healthy.

use redlock::testing::servers::{RedisFleet, RedisServer};

use crate::support::{Finished, Sandbox, finish, with_file};

/// The limits are wide, so that a busy machine is no finding.
fn run(urls: &[String], arguments: &[&str]) -> Finished {
    let limits = "expiration = '20s'\nnodeTimeout = '15s'\nconnectTimeout = '20s'\ndriftFactor = 0.2";
    finish(with_file(&format!("[lock.redlock]\nnodes = {urls:?}\n{limits}"), arguments).env_remove("COLUMNS"))
}

#[track_caller]
fn assert_wrapped(ran: &Finished) {
    println!("{}", ran.stdout);
    assert!(ran.stdout.lines().all(|line| line.chars().count() <= 100), "{ran}");
}

/// Checks `--try`, whose text is the longer one.
#[track_caller]
fn assert_one_screen(urls: &[String], options: &[&str]) {
    let ran = run(urls, &[&["doctor", "--try", "--fail-on", "error"], options].concat()).exits(0);
    assert_wrapped(&ran);
    // The prompt needs a line too.
    assert!(ran.stdout.lines().count() < 24, "{ran}");
}

#[test]
fn redis_fits_one_screen() {
    let fleet = RedisFleet::start_with(5, &RedisServer::options().persistent()).unwrap();
    run(&fleet.admin_urls(), &["init", "--yes"]).exits(0);
    assert_one_screen(&fleet.admin_urls(), &[]);
    assert_one_screen(&fleet.admin_urls(), &["--trust-aof"]);
}

#[test]
#[cfg(feature = "memcached")]
fn memcached_fits_one_screen() {
    use redlock::testing::servers::MemcachedServer;
    let options = MemcachedServer::options().args(["-M", "-F", "-o", "no_slab_reassign"]);
    let servers = [(); 5].map(|()| options.start().unwrap());
    let urls = servers.each_ref().map(MemcachedServer::url);
    run(&urls, &["init", "--yes"]).exits(0);
    assert_one_screen(&urls, &[]);
}

#[test]
fn directories_fit_one_screen() {
    let sandboxes = [(); 5].map(|()| Sandbox::new());
    assert_one_screen(&sandboxes.each_ref().map(Sandbox::nodes), &[]);
}

#[test]
#[cfg(all(feature = "etcd", feature = "zookeeper"))]
#[ignore = "second tier: ensembles start slowly"]
fn ensembles_fit_one_screen() {
    use redlock::testing::servers::{EtcdEnsemble, ZooKeeperEnsemble};
    assert_one_screen(&[EtcdEnsemble::start(5).unwrap().url()], &[]);
    let zookeeper = ZooKeeperEnsemble::options().longest_session(std::time::Duration::from_secs(120));
    assert_one_screen(&[zookeeper.start(3).unwrap().url()], &[]);
}

#[test]
fn errors_are_wrapped() {
    let fleet = RedisFleet::start(3).unwrap();
    fleet.iter().take(2).for_each(RedisServer::kill);
    let ran = run(&fleet.urls(), &["doctor", "--try"]).exits(69).prints("is new, and grants no locks yet");
    assert_wrapped(&ran);
    assert!(!ran.stdout.contains("The other nodes still form a quorum"), "{ran}");
}
