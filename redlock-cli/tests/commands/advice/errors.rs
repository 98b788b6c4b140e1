//! The errors of the library name the real cause, and a remedy that works.

use std::sync::Arc;
use std::thread;
use std::time::Duration;

use futures::executor::block_on;
use redlock::backend::memory::MemoryNode;
use redlock::node::{self, Abilities, AcquireRequest, ClockReading, Node as _};
use redlock::testing::faulty::{Fault, FaultyNode};
use redlock::testing::servers::RedisServer;
use redlock::testing::virtual_env::VirtualEnv;
use redlock::{LockName, Locks, OwnerToken, Ttl};

use crate::support::{Sandbox, client, configured, eventually, finish, fleet, fleet_with_slow_clocks};

const SECOND: Duration = Duration::from_secs(1);

#[test]
fn short_max_ttl_lowers_only_the_default_ttl() {
    let builder = Locks::builder().memory().max_ttl(2 * SECOND);
    assert_eq!(block_on(builder.clone().build()).unwrap().ttl(), 2 * SECOND);

    let error = builder.clone().ttl(5 * SECOND).build_blocking().unwrap_err();
    assert!(error.to_string().contains("use a TTL of at most 2s"), "{error}");
    drop(builder.ttl(2 * SECOND).build_blocking().unwrap().lock("a").acquire().unwrap());
}

#[test]
fn short_max_expiration_in_a_file_names_the_missing_key() {
    let sandbox = Sandbox::new();
    let run = |settings| finish(configured(&[sandbox.nodes()], settings, &["run", "a", "true"]));

    run("maxExpiration = '9s'").exits(78).reports("set expiration to at most 9s");
    run("maxExpiration = '9s'\nexpiration = '9s'").exits(0);
}

#[test]
fn changed_settings_name_the_method_init() {
    let fleet = fleet(3);
    let longer_ttl = client(&fleet.urls()).max_ttl(45 * SECOND);
    let fewer_nodes = client(&fleet.urls()[..1]).max_ttl(45 * SECOND);

    for (name, builder) in [("a", longer_ttl), ("b", fewer_nodes)] {
        let error = builder.clone().build_blocking().unwrap_err();
        assert!(error.to_string().contains("`.init()`, once"), "{error}");

        drop(builder.clone().init_blocking().unwrap());
        builder.build_blocking().unwrap().lock(name).try_acquire().unwrap().unwrap().release().unwrap();
    }
}

#[test]
fn holder_that_has_waited_is_not_called_a_waiter() {
    let fleet = fleet_with_slow_clocks(1);
    let [first, second, third] =
        [(); 3].map(|()| block_on(client(&fleet.urls()).restart_guard(false).build()).unwrap());

    let guard = block_on(first.lock("a").acquire()).unwrap();
    // Slow clocks keep its entry alive, but upset the order of arrival. The priority ranks it first
    // anyway.
    let waiter = thread::spawn(move || block_on(second.election("a").priority(1).campaign()).unwrap());
    eventually("the second client waits", || block_on(first.look("a")).unwrap().waiters() == Some(1));
    drop(guard);
    let _holder = waiter.join().unwrap();

    let error = block_on(third.lock("a").retries(2).acquire()).unwrap_err().to_string();
    assert!(error.contains("queued behind the holder") && !error.contains("waiter"), "{error}");
}

#[test]
fn retry_after_counts_a_free_node() {
    // The free node replies first, and then only after the others have decided the round.
    for delays in [[5, 5, 1], [1, 1, 5]] {
        let sim = VirtualEnv::new(1);
        let nodes = ["a", "b", "free"].map(|name| MemoryNode::new(name, sim.env()));
        for (node, seconds) in nodes.iter().zip([25, 3]) {
            let owner = OwnerToken::from_bytes([seconds; OwnerToken::BYTES]);
            let ttl = Ttl::new(u32::from(seconds) * SECOND).unwrap();
            let request = AcquireRequest::new(LockName::new("job").unwrap(), owner, ttl, sim.now());
            sim.block_on(node.clone().acquire(request)).unwrap();
        }

        let mut builder = Locks::builder().env(sim.env());
        for (node, delay) in nodes.into_iter().zip(delays.map(Duration::from_millis)) {
            let link = FaultyNode::new(node, sim.env());
            link.set(Fault::delay(delay, delay));
            builder = builder.node(link);
        }
        let locks = sim.block_on(builder.build()).unwrap();

        let error = sim.block_on(locks.lock("job").wait_at_most(SECOND / 2).acquire()).unwrap_err();
        let wait = error.retry_after().unwrap();
        assert!((2_450..=2_500).contains(&wait.as_millis()), "{wait:?}: {error}");

        sim.block_on(sim.sleep(wait));
        assert!(sim.block_on(locks.lock("job").try_acquire()).unwrap().is_some());
    }
}

#[derive(Debug)]
struct StoreWithoutClock {
    inner: Arc<dyn node::Node>,
    settable_clock: bool,
}

impl node::wrapper::NodeWrapper for StoreWithoutClock {
    fn inner(&self) -> &Arc<dyn node::Node> {
        &self.inner
    }

    fn abilities(&self) -> Abilities {
        let mut abilities = self.inner.abilities();
        abilities.settable_clock = self.settable_clock;
        abilities
    }

    fn clock(&self) -> Option<ClockReading> {
        None
    }
}

#[test]
fn store_without_a_clock_is_told_its_ability() {
    let try_lock = |settable_clock| {
        let inner = MemoryNode::new("own", redlock::testing::real_env().unwrap());
        let builder = client(&[]).node(Arc::new(StoreWithoutClock { inner, settable_clock }));
        builder.build_blocking().unwrap().lock("a").try_acquire()
    };

    let error = try_lock(true).unwrap_err();
    assert!(error.to_string().contains("set settable_clock to false"), "{error}");
    assert!(try_lock(false).unwrap().is_some());
}

#[test]
fn password_in_place_of_the_user_needs_a_colon() {
    let server = RedisServer::options().arg("--requirepass", "sesame").start().unwrap();
    let run_at = |url| configured(&[url], "restartGuard = false", &["run", "a", "true"]);

    let ran = finish(run_at(format!("redis://sesame@{}", server.address())))
        .exits(78)
        .reports("redis://:PASSWORD@host");
    assert!(!ran.stderr.contains("sesame"), "{ran}");
    finish(run_at(format!("redis://:sesame@{}", server.address()))).exits(0);
}
