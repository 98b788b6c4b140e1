//! Tests late requests, by running real transactions after their callers have given up.
#![allow(clippy::unwrap_used, reason = "helpers of tests")]

use std::sync::Arc;
use std::time::Duration;

use super::state::{EtcdState, LockRequest};
use super::txn::{self, Change, Changed, Created};
use super::{EtcdConfig, EtcdNode};
use crate::env::{Env, RealEnv};
use crate::id::{Instant, LockName, OwnerToken, Ttl};
use crate::node::{ExtendRequest, NodeErrorKind, ReleaseRequest, Reply};
use crate::testing::servers::EtcdEnsemble;

const MINUTE: Duration = Duration::from_secs(60);

fn soon() -> Instant {
    Instant::now().saturating_add(MINUTE)
}

fn lock_request(shared: &Arc<EtcdState>, lock: &str) -> LockRequest {
    LockRequest::new(
        Arc::clone(shared),
        LockName::new(lock).unwrap(),
        OwnerToken::from_bytes([1; 20]),
        soon(),
    )
}

/// Runs a future on the library's own executor.
fn run<T: Send + 'static>(shared: &Arc<EtcdState>, work: impl Future<Output = T> + Send + 'static) -> T {
    let (sender, receiver) = tokio::sync::oneshot::channel();
    shared.env.spawn(Box::pin(async move {
        assert!(sender.send(work.await).is_ok());
    }));
    crate::env::block_on(receiver).unwrap()
}

#[test]
fn late_transaction_leaves_no_orphaned_lock() {
    let ensemble = EtcdEnsemble::start(1).unwrap();
    let env: Arc<dyn Env> = Arc::new(RealEnv::start(|_| ()).unwrap());
    let config = EtcdConfig::from_url(&ensemble.url()).unwrap().connect_timeout(MINUTE);
    let node = EtcdNode::start(config, env, Default::default()).unwrap();
    let shared = Arc::clone(&node.shared);
    let work = Arc::clone(&shared);
    run(&shared, async move {
        // A transaction fails if its lease has ended since it was granted.
        let phantom = lock_request(&work, "phantom");
        let fresh = phantom.grant(MINUTE).await.unwrap();
        work.revoke(&phantom.holder, fresh.lease.id, soon()).await.unwrap();
        let late = txn::create(&phantom.keys, None, &phantom.holder.owner, fresh.lease.id, None, None);
        let failure = work.txn(late, soon()).await.unwrap_err();
        assert_eq!(failure.fault.kind, NodeErrorKind::NotReady, "{failure:?}");
        assert_eq!(work.read(&phantom.keys, soon()).await.unwrap().lock, None);

        // An unanswered acquire can no longer take effect once its release is reported as settled.
        let given_up = lock_request(&work, "given-up");
        let fresh = given_up.grant(MINUTE).await.unwrap();
        let late = txn::create(&given_up.keys, None, &given_up.holder.owner, fresh.lease.id, None, None);
        let request = ReleaseRequest::new(given_up.holder.name.clone(), given_up.holder.owner, Some(soon()));
        let released = Arc::clone(&work).release(request, soon()).await.unwrap();
        assert!(released.settled && !released.was_held, "{released:?}");
        work.txn(late, soon()).await.unwrap_err();
        assert_eq!(work.read(&given_up.keys, soon()).await.unwrap().lock, None);

        // If a transaction runs twice, the second copy finds the lock that the first one created.
        let twice = lock_request(&work, "twice");
        let mut fresh = twice.grant(MINUTE).await.unwrap();
        let copy = || txn::create(&twice.keys, None, &twice.holder.owner, fresh.lease.id, None, None);
        assert_eq!(txn::created(&work.txn(copy(), soon()).await.unwrap()).unwrap(), Created::Done);
        match txn::created(&work.txn(copy(), soon()).await.unwrap()).unwrap() {
            Created::Taken(seen) => {
                let lock = seen.lock.unwrap();
                assert!(lock.is_of(&twice.holder.owner) && lock.lease == fresh.lease.id);
            }
            other => panic!("{other:?}"),
        }
        fresh.keep = true;

        // An abandoned extension that runs late cannot move the lock off the lease of a later
        // extension, on which the owner relies.
        let first = fresh.lease;
        work.leases.attached(&twice.holder, first);
        let mut stray = twice.grant(MINUTE).await.unwrap();
        stray.keep = true;
        let from_first = Change::Attach { from: first.id, to: stray.lease.id };
        let late = txn::change(&twice.keys, &twice.holder.owner, from_first, None, None, true);
        let mut request = ExtendRequest::new(
            twice.holder.name.clone(),
            twice.holder.owner,
            Ttl::from_const(MINUTE),
            soon(),
        );
        request.restore = false;
        let extended = Arc::clone(&work).extend(request, MINUTE).await.unwrap();
        assert!(matches!(extended, Reply::Granted(_)), "{extended:?}");
        let current = work.leases.current(&twice.holder).unwrap();
        match work.txn(late, soon()).await {
            Ok(reply) => assert!(matches!(txn::changed(&reply, None), Ok(Changed::Not(Some(_))))),
            // The late extension's lease has already been revoked.
            Err(failure) => assert_eq!(failure.fault.kind, NodeErrorKind::NotReady),
        }
        assert_eq!(work.read(&twice.keys, soon()).await.unwrap().lock.unwrap().lease, current.id);

        // If an abandoned request takes effect first, the next request continues from its result.
        let mut stray = twice.grant(MINUTE).await.unwrap();
        stray.keep = true;
        let change = Change::Attach { from: current.id, to: stray.lease.id };
        work.txn(txn::change(&twice.keys, &twice.holder.owner, change, None, None, true), soon())
            .await
            .unwrap();
        let request = ExtendRequest::new(
            twice.holder.name.clone(),
            twice.holder.owner,
            Ttl::from_const(MINUTE),
            soon(),
        );
        let extended = Arc::clone(&work).extend(request, MINUTE).await.unwrap();
        assert!(matches!(extended, Reply::Granted(_)), "{extended:?}");
        let request = ReleaseRequest::new(twice.holder.name.clone(), twice.holder.owner, Some(soon()));
        let released = Arc::clone(&work).release(request, soon()).await.unwrap();
        assert!(released.was_held && released.settled, "{released:?}");
    });
    assert_eq!(ensemble.lock_leases().unwrap(), [0; 0]);
    assert_eq!(ensemble.lock_keys().unwrap(), [""; 0]);
}
