//! A running client that finds its store without data takes no new lock until the old ones have
//! ended.

use std::sync::Arc;
use std::time::Duration;

use futures::executor::block_on;
use redlock::node::{Node, NodeErrorKind, RefusalReason, Reply};
use redlock::testing::servers::ZooKeeperEnsemble;
use redlock_testkit::asking::{Vote, acquisition, from_now, is_granted, name, refusal, restore};
use redlock_testkit::moved_env::MovedEnv;
use redlock_testkit::support::{LIMIT, LONG, eventually, patient, poll};

use crate::every_store::gateways;

/// Repeats an acquire until the node replies.
fn vote(node: &Arc<dyn Node>, lock: &str, number: u8) -> Vote {
    let mut request = acquisition(lock, number, 30_000);
    request.deadline = from_now(1_000_000);
    poll(LIMIT, || block_on(Arc::clone(node).acquire(request.clone())), Result::is_ok)
}

fn assert_waits_only_after_a_loss(url: &str, reconnect: impl Fn(), lose_data: impl Fn()) {
    let env = MovedEnv::new();
    let locks = block_on(patient().nodes([url]).max_ttl(LONG).env(env.clone()).build()).unwrap();
    let node = &locks.nodes()[0];
    assert!(is_granted(&vote(node, "held", 1)));

    reconnect();
    assert!(is_granted(&vote(node, "intact", 1)));

    lose_data();
    let left = refusal(vote(node, "held", 2), RefusalReason::Quarantined).unwrap();
    assert!(left > LONG - LIMIT, "{left:?}");

    let readiness = block_on(locks.readiness());
    assert!(readiness.ready_in() > Some(Duration::ZERO), "{readiness}");
    assert!(!readiness.to_string().contains("init"), "{readiness}");
    let unknown = block_on(Arc::clone(node).inspect(name("intact"))).unwrap_err();
    assert_eq!(unknown.kind, NodeErrorKind::NotReady, "{unknown}");
    eventually("the holder restores its lock", || matches!(restore(node, "held", 1), Ok(Reply::Granted(_))));

    // The advice for a short quarantine must not name a setting without effect.
    env.pass(refusal(vote(node, "intact", 2), RefusalReason::Quarantined).unwrap() - LIMIT);
    eventually("the quarantine is reported without that advice", || {
        let error = block_on(locks.lock("intact").try_acquire()).unwrap_err().to_string();
        error.contains("in quarantine") && !error.contains("restartGuard")
    });

    env.pass(LIMIT);
    assert!(is_granted(&vote(node, "intact", 2)));
}

pub(crate) fn assert_waits_after_replacement(scheme: &str, old: String, new: &str) {
    let network = gateways(&[old]);
    let gateway = network.proxy(0, 0);
    let replace = || {
        gateway.lead_to(new);
        gateway.reset();
    };
    assert_waits_only_after_a_loss(
        &format!("{scheme}://{}", gateway.reached_at()),
        || gateway.reset(),
        replace,
    );
}

#[test]
fn emptied_zookeeper_gets_a_quarantine() {
    let options = ZooKeeperEnsemble::options().longest_session(2 * LONG);
    let [old, new] = [(); 2].map(|()| options.start(1).unwrap());
    assert_waits_after_replacement("zookeeper", old.member(0).address(), &new.member(0).address());
}

#[cfg(unix)]
#[test]
fn removed_directory_gets_a_quarantine() {
    let parent = tempfile::tempdir().unwrap();
    let path = parent.path().join("locks");
    let remove = || std::fs::remove_dir_all(&path).unwrap();
    assert_waits_only_after_a_loss(&format!("file://{}", path.display()), || (), remove);
}
