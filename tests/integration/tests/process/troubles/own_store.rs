//! A user's store that is the only node, and panics once at each of its calls in turn.

use std::sync::Arc;
use std::sync::atomic::{AtomicIsize, Ordering};
use std::task::{Context, Wake, Waker};
use std::time::Duration;

use futures::FutureExt as _;
use futures::executor::block_on;
use redlock::backend::memory::MemoryNode;
use redlock::node::wrapper::NodeWrapper;
use redlock::node::{ClockReading, Effect, Incarnation, MemoryStatus, Node, NodeFuture, NodeRequest};
use redlock::testing::servers::RedisFleet;
use redlock::testing::virtual_env::VirtualEnv;
use redlock::{Health, Instant, LockName, Locks, Protections};
use redlock_testkit::support::{connect, eventually, patient};

#[derive(Debug)]
struct Store {
    inner: Arc<dyn Node>,
    /// The number of calls before the one that panics.
    calls_left: AtomicIsize,
}

impl Store {
    fn count_call(&self) {
        if self.calls_left.fetch_sub(1, Ordering::SeqCst) == 0 {
            std::panic::resume_unwind(Box::new("the test's store"));
        }
    }
}

impl NodeWrapper for Store {
    fn inner(&self) -> &Arc<dyn Node> {
        &self.inner
    }

    fn forward<T: Send + 'static>(
        self: Arc<Self>,
        request: impl FnOnce(Arc<dyn Node>) -> NodeFuture<T> + Clone + Send + 'static,
    ) -> NodeFuture<T> {
        self.count_call();
        request(self.inner.clone()).inspect(move |_| self.count_call()).boxed()
    }

    fn submit(self: Arc<Self>, request: NodeRequest, _: Instant) -> Option<NodeRequest> {
        self.count_call();
        Some(request)
    }

    fn clock(&self) -> Option<ClockReading> {
        self.count_call();
        self.inner.clock()
    }

    fn memory_status(&self) -> MemoryStatus {
        self.count_call();
        self.inner.memory_status()
    }

    fn incarnation(&self) -> Option<Incarnation> {
        self.count_call();
        self.inner.incarnation()
    }
}

fn client_that_panics_after(calls: isize, sim: &VirtualEnv) -> (Locks, Arc<Store>) {
    let inner = MemoryNode::guarded("own", sim.env(), Protections::default());
    let store = Arc::new(Store { inner, calls_left: AtomicIsize::new(-1) });
    let locks = sim.block_on(Locks::builder().node(store.clone()).env(sim.env()).init()).unwrap();

    store.calls_left.store(calls, Ordering::SeqCst);
    (locks, store)
}

#[test]
fn no_single_panic_costs_a_lock_or_leaves_a_key() {
    for calls in 0.. {
        let sim = VirtualEnv::new(1);
        let (locks, store) = client_that_panics_after(calls, &sim);

        let lock = locks.lock("a").wait_at_most(Duration::from_secs(3));
        for _ in 0..2 {
            let result = sim.block_on(lock.run(|_| sim.sleep(Duration::from_secs(11))));
            assert!(result.is_ok(), "call {calls}: {result:?}");
        }
        assert_eq!(locks.election("b").health(), Health::Standby, "call {calls}");

        let has_panicked = store.calls_left.load(Ordering::SeqCst) < 0;
        if !has_panicked {
            assert!(calls > 20);
            break;
        }
    }
}

#[test]
fn panic_is_an_error_with_an_unknown_effect() {
    let sim = VirtualEnv::new(1);
    let (locks, _) = client_that_panics_after(0, &sim);

    let error = block_on(locks.nodes()[0].clone().inspect(LockName::new("a").unwrap())).unwrap_err();
    assert_eq!(error.effect, Effect::Unknown);
    assert!(error.to_string().contains("has panicked"), "{error}");
}

#[test]
fn panic_in_the_callback_of_the_engine_fails_health() {
    struct Panicking;

    impl Wake for Panicking {
        fn wake(self: Arc<Self>) {
            panic!("the test's waker");
        }
    }

    let fleet = RedisFleet::start(1).unwrap();
    let node = connect(&fleet).nodes()[0].clone();
    let locks = block_on(patient().node(node).restart_guard(false).build()).unwrap();

    fleet.server(0).pause().unwrap();
    let mut acquire = Box::pin(locks.lock("a").acquire());
    let waker = Waker::from(Arc::new(Panicking));
    assert!(acquire.poll_unpin(&mut Context::from_waker(&waker)).is_pending());
    fleet.server(0).resume().unwrap();

    eventually("the client is unhealthy", || locks.election("b").health() == Health::Panicked);
}
