//! `linger`: the end of a program waits for its releases.

use std::sync::Arc;
use std::sync::mpsc;
use std::time::Duration;

use futures::executor::block_on;
use redlock::backend::memory::MemoryNode;
use redlock::node::Node;
use redlock::testing::faulty::{Fault, FaultyNode, Op};
use redlock::testing::real_env;
use redlock::{LockName, Locks};
use redlock_testkit::support::{LIMIT, eventually, patient};

/// A node to which every release takes a while, and locks on it.
struct World {
    store: Arc<MemoryNode>,
    link: Arc<FaultyNode>,
    locks: Locks,
}

impl World {
    fn new(linger: Duration) -> Self {
        let env = real_env().unwrap();
        let store = MemoryNode::new("far", Arc::clone(&env));
        let link = FaultyNode::new(Arc::clone(&store) as Arc<dyn Node>, env);
        link.set_for(Op::Release, Fault::delay(Duration::from_millis(100), Duration::ZERO));
        let builder = patient().node(Arc::clone(&link) as Arc<dyn Node>).linger(linger);

        Self { store, link, locks: block_on(builder.build()).unwrap() }
    }

    fn is_held(store: &MemoryNode) -> bool {
        store.is_held_by_anyone(&LockName::new("a").unwrap())
    }
}

#[test]
fn the_last_drop_waits_until_the_release_has_arrived() {
    let World { store, locks, .. } = World::new(LIMIT);
    let guard = block_on(locks.lock("a").acquire()).unwrap();
    drop(locks);
    assert!(guard.is_valid(), "a guard outlives them");
    drop(guard);
    assert!(!World::is_held(&store));

    // Inside a runtime of one thread too.
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    let store = runtime.block_on(async {
        let World { store, locks, .. } = World::new(LIMIT);
        drop(locks.lock("a").acquire().await.unwrap());
        store
    });
    assert!(!World::is_held(&store));
}

#[test]
fn the_last_drop_waits_for_a_release_that_a_step_delays() {
    let World { store, locks, .. } = World::new(LIMIT);
    let guard = block_on(locks.lock("a").acquire()).unwrap();

    drop(guard.step(Duration::from_millis(300)));
    drop((guard, locks));
    assert!(!World::is_held(&store));
}

#[test]
fn linger_is_bounded_and_off_by_default() {
    for linger in [Duration::from_millis(10), Duration::ZERO] {
        let World { store, link, locks } = World::new(linger);
        let guard = block_on(locks.lock("a").acquire()).unwrap();
        link.hang();
        drop((guard, locks));
        assert!(World::is_held(&store));
        link.resume();
        eventually("it is released in the background", || !World::is_held(&store));
    }
}

#[test]
fn the_librarys_own_threads_do_not_wait_for_themselves() {
    let World { store, locks, .. } = World::new(Duration::from_secs(3_600));
    let guard = block_on(locks.lock("a").acquire()).unwrap();
    let (done, is_done) = mpsc::channel();
    let env = Arc::clone(locks.env());
    env.spawn(Box::pin(async move {
        drop((guard, locks));
        done.send(()).unwrap();
    }));
    is_done.recv_timeout(LIMIT).unwrap();
    eventually("it is released in the background", || !World::is_held(&store));
}
