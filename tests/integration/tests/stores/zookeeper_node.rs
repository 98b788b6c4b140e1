//! Behaviour specific to ZooKeeper, on real servers. `conformance` covers the common contract, and
//! the scenarios cover failed members and disconnected clients.
//!
//! Every future is polled by a plain executor outside any runtime. A server takes a second to
//! start, so the cases of a test share one, under different prefixes.

mod access;
mod addresses;
mod delayed;
mod ends;
mod observers;
mod overload;
mod prefixes;
mod queue;
mod races;
mod recovery;
mod sweeps;
mod votes;

use std::sync::Arc;
use std::thread;
use std::time::Duration;

use futures::executor::block_on;
use redlock::backend::zookeeper::{ZooKeeperConfig, ZooKeeperNode};
use redlock::node::{Fence, Node, NodeError, Reply};
use redlock::testing::real_env;
use redlock::testing::servers::ZooKeeperEnsemble;
use redlock::{Instant, Protections};
use redlock_testkit::asking::{
    acquisition, admit, counter, extend, from_now, is_granted, look, millis, name, release_behind,
};
use redlock_testkit::network::Network;
use redlock_testkit::support::{CONNECT_TIMEOUT, eventually};

use crate::every_store::{self, diagnose};

/// Follows from the servers' tick of 200 ms and their `syncLimit` of 5.
const TOUCH_DELAY: Duration = Duration::from_millis(1_200);
/// No test waits for a session to expire.
const SESSION: Duration = Duration::from_secs(60);

fn config(ensemble: &ZooKeeperEnsemble, prefix: &str) -> ZooKeeperConfig {
    config_at(&ensemble.addresses(), prefix)
}

fn config_at(addresses: &[String], prefix: &str) -> ZooKeeperConfig {
    ZooKeeperConfig::new(addresses)
        .unwrap()
        .prefix(prefix)
        .touch_delay(TOUCH_DELAY)
        .session_timeout(SESSION)
        .connect_timeout(CONNECT_TIMEOUT)
}

/// A gateway to the first member of each of these.
fn gateways(ensembles: &[&ZooKeeperEnsemble]) -> Network {
    let addresses: Vec<_> = ensembles.iter().map(|ensemble| ensemble.member(0).address()).collect();
    every_store::gateways(&addresses)
}

/// Closes the connections of these gateways, and new ones too until they recover.
fn shut(network: &Network, gateways: impl IntoIterator<Item = usize>) {
    for gateway in gateways {
        network.proxy(0, gateway).crash();
        network.proxy(0, gateway).reset();
    }
}

fn start(config: ZooKeeperConfig) -> Arc<ZooKeeperNode> {
    ZooKeeperNode::start(config, real_env().unwrap(), Protections::default()).unwrap()
}

/// A node that is connected, and whose prefix has no quarantine.
fn connected(config: ZooKeeperConfig) -> Arc<ZooKeeperNode> {
    let node = start(config);
    // The first session of a new JVM may take longer than the connect timeout.
    eventually("the node is connected", || {
        block_on(Arc::clone(&node).probe()).is_ok() && admit(&node).is_ok()
    });
    node
}

/// Acquires with a fencing token, as most callers do. The deadline is short, because an abandoned
/// request lasts until then.
fn acquire(node: &Arc<ZooKeeperNode>, lock: &str, number: u8, lasts: u64) -> Result<Reply, NodeError> {
    let mut request = acquisition(lock, number, lasts);
    (request.fence, request.deadline) =
        (Some(Fence::new(0, 1, redlock_testkit::asking::RETENTION)), from_now(10_000));
    block_on(Arc::clone(node).acquire(request))
}

/// Releases after all earlier requests have been answered or have expired.
#[track_caller]
fn release(node: &Arc<ZooKeeperNode>, lock: &str, number: u8) {
    assert!(release_behind(node, lock, number, Some(from_now(0))).unwrap().settled);
}

/// How many names are locked under a prefix.
fn locked(ensemble: &ZooKeeperEnsemble, prefix: &str) -> usize {
    let all = ensemble.ephemerals().unwrap();
    all.into_iter().filter(|path| path.starts_with(prefix) && path.ends_with("/lock")).count()
}
