//! Hostile input: configurations, and replies that are false, truncated, endless or missing.
//!
//! `REDLOCK_FUZZ=n` tries n random cases in each property instead of a few; a failure prints its
//! case.

mod catalogue;
mod configuration;
mod floods;
mod handshake;
mod order;
mod quorum;
mod replies;
mod wakeups;

use std::sync::Arc;
use std::sync::Once;
use std::sync::atomic::{AtomicUsize, Ordering};

use futures::executor::block_on;
use futures::future::{Either, select};
use proptest::test_runner::{Config, RngSeed};
use redlock::Protections;
use redlock::backend::redis::{RedisConfig, RedisNode};
use redlock::env::Env;
use redlock::node::{Node, NodeError, Reply};
use redlock::testing::real_env;
use redlock_testkit::asking::{acquisition, name};
use redlock_testkit::hostile::HostileServer;
use redlock_testkit::support::{LIMIT, eventually, redis_config};

/// How many random cases a property tries.
fn cases(default: u32) -> Config {
    let default = Config {
        cases: default,
        // Every run has the same cases, unless `REDLOCK_FUZZ` is set.
        rng_seed: RngSeed::Fixed(1),
        failure_persistence: None,
        max_shrink_iters: 200,
        ..Config::default()
    };
    match std::env::var("REDLOCK_FUZZ") {
        Ok(cases) => Config { cases: cases.parse().unwrap(), rng_seed: RngSeed::Random, ..default },
        Err(_) => default,
    }
}

static PANICS: AtomicUsize = AtomicUsize::new(0);

/// Counts the panics of the library's threads from now on; they would be lost in its tasks.
fn count_panics() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        let earlier = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            if std::thread::current().name().is_some_and(|name| name.starts_with("redlock")) {
                PANICS.fetch_add(1, Ordering::SeqCst);
            }
            earlier(panic);
        }));
    });
}

#[track_caller]
fn assert_no_panic() {
    assert_eq!(PANICS.load(Ordering::SeqCst), 0, "a thread of the library has panicked");
}

/// A node behind a hostile server, which need not be connected yet.
fn start(server: &HostileServer, env: &Arc<dyn Env>) -> Arc<RedisNode> {
    start_with(redis_config(&server.url()), env)
}

fn start_with(config: RedisConfig, env: &Arc<dyn Env>) -> Arc<RedisNode> {
    count_panics();
    RedisNode::start(config, Arc::clone(env), Protections::default()).unwrap()
}

/// A node that has connected while the server was honest. It checks no call ids, so false replies
/// reach its decoder.
fn connected(server: &HostileServer, env: &Arc<dyn Env>) -> Arc<RedisNode> {
    server.be_honest();
    connected_with(redis_config(&server.url()), env)
}

fn connected_with(config: RedisConfig, env: &Arc<dyn Env>) -> Arc<RedisNode> {
    count_panics();
    let without = Protections::without("reply_id").unwrap();
    let node = RedisNode::start(config, Arc::clone(env), without).unwrap();
    ends(env, "connecting", Arc::clone(&node).probe()).unwrap();
    node
}

fn environment() -> Arc<dyn Env> {
    real_env().unwrap()
}

/// Returns the output of a future, or panics if it hangs.
#[track_caller]
fn ends<T>(env: &Arc<dyn Env>, what: &str, future: impl Future<Output = T>) -> T {
    let limit = env.sleep_until(env.now().saturating_add(LIMIT));
    match block_on(select(std::pin::pin!(future), limit)) {
        Either::Left((value, _)) => value,
        Either::Right(_) => panic!("not within {LIMIT:?}: {what}"),
    }
}

async fn acquire(node: Arc<RedisNode>, lock: &str) -> Result<Reply, NodeError> {
    node.acquire(acquisition(lock, 1, 10_000)).await
}

/// Waits until the node grants again, which shows that earlier false replies left no damage.
#[track_caller]
fn assert_heals(env: &Arc<dyn Env>, node: &Arc<RedisNode>) {
    eventually("a server that is honest again grants", || {
        let reply = ends(env, "acquiring", acquire(Arc::clone(node), "healed"));
        matches!(reply, Ok(Reply::Granted(_)))
    });
}
