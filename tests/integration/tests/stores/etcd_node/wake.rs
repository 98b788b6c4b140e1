//! Waiters are notified of a release despite failures of the watch stream.

use std::thread;

use futures::FutureExt;
use redlock::node::Watch;

use super::grpc_proxy::GrpcProxy;
use super::*;

/// Returns an established watch.
fn watch(node: &Arc<EtcdNode>, lock: &str) -> Watch {
    block_on(Arc::clone(node).watch(name(lock))).unwrap()
}

#[test]
fn broken_watch_fails_and_the_next_one_works() {
    let ensemble = start_unsynced(1);
    let node = start(config(&ensemble));
    assert!(is_granted(&acquire(&node, "a", 1, 60_000)));
    let watched = watch(&node, "a");
    ensemble.member(0).kill();
    assert!(block_on(watched).is_err());
    ensemble.member(0).restart().unwrap();
    let mut stands = None;
    eventually("a watch stands again", || {
        stands = block_on(Arc::clone(&node).watch(name("a"))).ok();
        stands.as_mut().is_some_and(|watch| watch.now_or_never().is_none())
    });
    eventually("it is released", || release(&node, "a", 1).is_ok());
    block_on(stands.unwrap()).unwrap();
}

#[test]
fn waiter_is_notified_after_its_auth_token_expires() {
    // etcd rounds the end of a token down to a whole second. So a token of 1 s can expire as soon
    // as it is issued.
    let ensemble = start_with_signed_tokens("3s");
    let [node, other] = [(); 2].map(|()| start(config(&ensemble)));
    for lock in ["a", "b", "c"] {
        assert!(is_granted(&acquire(&other, lock, 1, 60_000)));
    }
    let first = watch(&node, "a");
    // Some versions accept a token during the whole second of its end.
    thread::sleep(millis(4_100));
    let (second, third) = (watch(&node, "b"), watch(&node, "c"));
    for (lock, watch) in [("b", second), ("a", first), ("c", third)] {
        assert!(release(&other, lock, 1).unwrap().was_held);
        block_on(watch).unwrap();
    }
}

#[test]
fn each_waiter_gets_its_own_notification_also_through_the_grpc_proxy() {
    let ensemble = start_unsynced(1);
    let proxy = GrpcProxy::to(&ensemble);
    let holder = start(config(&ensemble));

    for address in [&proxy.address, &ensemble.member(0).address()] {
        let node = asking_at(&[address]);
        let mut watches = Vec::new();
        for lock in ["a", "b", "c", "d"] {
            assert!(is_granted(&acquire(&holder, lock, 1, 600_000)));
            watches.push((lock, watch(&node, lock)));

            // A waiter that leaves before its watch is confirmed must end no other watch.
            drop(watch(&node, lock));
        }

        while let Some((lock, mut watch)) = watches.pop() {
            assert!((&mut watch).now_or_never().is_none(), "{lock} is still held");
            assert!(release(&holder, lock, 1).unwrap().was_held);
            eventually("the waiter is notified", || {
                (&mut watch).now_or_never().map(Result::unwrap).is_some()
            });
        }
    }
}
