//! Behaviour specific to etcd, on real ensembles. `conformance` covers the common contract, and the
//! scenarios cover locks while members fail.
//!
//! Every future is polled by a plain executor outside any runtime. Ensembles take a second to
//! start: each test has one, and checks several things on it, under different names.

mod access;
mod addresses;
mod counters;
mod faults;
mod grpc_proxy;
mod mixed;
mod races;
mod relay;
mod replies;
pub(crate) mod restart_guard;
mod restored;
mod silence;
mod starting;
mod versions;
mod votes;
mod wake;

use std::sync::Arc;

use futures::executor::block_on;
use redlock::Protections;
use redlock::backend::etcd::{EtcdConfig, EtcdNode};
use redlock::node::{Node, RefusalReason};
use redlock::testing::real_env;
use redlock::testing::servers::EtcdEnsemble;
use redlock_testkit::asking::{
    acquire, counter, extend, fenced, is_granted, look, millis, name, refusal, release,
};
use redlock_testkit::support::{CONNECT_TIMEOUT, eventually, patient};

use crate::every_store::{diagnose, gateways};

fn config(ensemble: &EtcdEnsemble) -> EtcdConfig {
    EtcdConfig::from_url(&ensemble.url()).unwrap().connect_timeout(CONNECT_TIMEOUT)
}

fn start(config: EtcdConfig) -> Arc<EtcdNode> {
    EtcdNode::start(config, real_env().unwrap(), Protections::default()).unwrap()
}

/// A node that tries these members in order.
fn asking_at(addresses: &[&str]) -> Arc<EtcdNode> {
    start(EtcdConfig::new(addresses).unwrap().connect_timeout(CONNECT_TIMEOUT))
}

/// An ensemble with signed auth tokens. They expire after `ttl`, and at any change of permissions.
fn start_with_signed_tokens(ttl: &str) -> EtcdEnsemble {
    let files = tempfile::tempdir().unwrap();
    let secret = files.path().join("secret");
    std::fs::write(&secret, "signs the tokens of a test").unwrap();
    let token = format!("jwt,priv-key={},sign-method=HS256,ttl={ttl}", secret.display());
    EtcdEnsemble::options().auth().arg("--auth-token", token).start(1).unwrap()
}

/// An ensemble that does not wait for its disks.
fn start_unsynced(members: usize) -> EtcdEnsemble {
    EtcdEnsemble::options().args(["--unsafe-no-fsync"]).start(members).unwrap()
}

fn url(addresses: &[String]) -> String {
    format!("etcd://{}", addresses.join(","))
}

/// Independent servers with equal names, URLs, cluster ids and member ids, as the defaults of a
/// package give them.
fn start_with_equal_ids<const N: usize>() -> [EtcdEnsemble; N] {
    // The ids are hashes of the advertised URL, to which a single member never connects.
    let options = EtcdEnsemble::options().args([
        "--unsafe-no-fsync",
        "--initial-advertise-peer-urls=http://127.0.0.1:2380",
        "--initial-cluster=m0=http://127.0.0.1:2380",
        "--advertise-client-urls=http://127.0.0.1:2379",
    ]);
    [(); N].map(|()| options.start(1).unwrap())
}

/// Acquires for a minute, and releases.
#[track_caller]
fn lock_once(node: &Arc<EtcdNode>, lock: &str, number: u8) {
    let vote = acquire(node, lock, number, 60_000);
    assert!(is_granted(&vote), "{vote:?}");
    assert!(release(node, lock, number).unwrap().was_held);
}

/// Waits until no lease is left but those that keep counters.
#[track_caller]
fn assert_no_lease_is_left(ensemble: &EtcdEnsemble) {
    eventually("no lease is left", || ensemble.lock_leases().unwrap().is_empty());
}

/// The lease that a key is on.
fn lease_of(ensemble: &EtcdEnsemble, key: &str) -> i64 {
    ensemble.lease_of(key).unwrap().unwrap()
}
