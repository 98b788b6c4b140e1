//! The log names an address that leads to another store than the other addresses of its node.

use futures::executor::block_on;
use redlock::backend::redis::RedisConfig;
use redlock::testing::servers::RedisCluster;
use redlock_testkit::support::{LONG, eventually, patient, steady_cluster};

use super::Stage;

pub(super) fn stray_seed_is_left_out(stage: &Stage) {
    let cluster = steady_cluster(RedisCluster::start(2).unwrap());
    let other = RedisCluster::start(1).unwrap();
    let stray = other.master(0);
    let config = RedisConfig::cluster([other.addresses(), cluster.addresses()].concat()).unwrap();

    // The stray replies only after the start.
    stray.pause().unwrap();
    let locks =
        stage.build(patient().restart_guard(false).ttl(LONG).redis(config.clone().connect_timeout(LONG)));
    stray.resume().unwrap();

    let warnings = || stage.events("an address leads to another store", "node", &config.address());
    eventually("the stray is named", || !warnings().is_empty());
    let guard = block_on(locks.lock(stage.name("job")).acquire()).unwrap();
    block_on(guard.release()).unwrap();

    assert_eq!(warnings().len(), 1);
    assert!(warnings()[0].field("reason").starts_with(&format!("{} is left out", stray.address())));
}
