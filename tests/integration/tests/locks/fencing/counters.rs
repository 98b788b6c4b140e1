//! Counters that are damaged, exhausted, retained for long, or disabled.

use std::sync::Arc;
use std::time::Duration;

use futures::executor::block_on;
use redlock::backend::redis::RedisNode;
use redlock::node::{
    AcquireRequest, Effect, ExtendRequest, Fence, Node, NodeError, NodeErrorKind, Raise, RaiseRequest,
    ReleaseRequest, Reply,
};
use redlock::testing::real_env;
use redlock::testing::servers::{RedisFleet, RedisServer};
use redlock::{AcquireError, FencingToken, Instant, LockName, OwnerToken, Protections, Ttl};
use redlock_testkit::support::{builder, connect, eventually, redis_config, servers_with};

/// The keys of the lock `a` and of its counter, under the default prefix.
const COUNTER: &str = "#redlock:aux:{redlock:a}";
const LOCK: &str = "redlock:a";

const MINUTE: Duration = Duration::from_secs(60);
const RETENTION: Duration = Duration::from_secs(600);

/// A server, and a node that is connected to it: requests for the lock `a`.
struct Single {
    server: RedisServer,
    node: Arc<RedisNode>,
}

impl Single {
    fn start() -> Self {
        let server = RedisServer::start().unwrap();
        let config = redis_config(&server.url());
        let node = RedisNode::start(config, real_env().unwrap(), Protections::default()).unwrap();
        block_on(Arc::clone(&node).probe()).unwrap();
        Self { server, node }
    }

    fn acquire(&self, retention: Duration) -> Result<Reply, NodeError> {
        let mut request = AcquireRequest::new(name(), OWNER, ttl(), soon());
        request.fence = Some(Fence::new(0, 1, retention));
        block_on(Arc::clone(&self.node).acquire(request))
    }

    fn extend(&self, retention: Duration) -> Result<Reply, NodeError> {
        let mut request = ExtendRequest::new(name(), OWNER, ttl(), soon());
        request.fence = Some(Raise::new(7, retention));
        block_on(Arc::clone(&self.node).extend(request))
    }

    fn raise(&self, retention: Duration) -> Result<Reply, NodeError> {
        let request = RaiseRequest::new(name(), OWNER, ttl(), soon(), Raise::new(7, retention));
        block_on(Arc::clone(&self.node).raise(request))
    }

    #[track_caller]
    fn release(&self) {
        let request = ReleaseRequest::new(name(), OWNER, None);
        assert!(block_on(Arc::clone(&self.node).release(request)).unwrap().was_held);
    }

    /// The remaining TTL of a key, in milliseconds.
    fn left(&self, key: &str) -> i64 {
        self.server.command(&["PTTL", key]).unwrap().integer().unwrap()
    }
}

const OWNER: OwnerToken = OwnerToken::from_bytes([1; OwnerToken::BYTES]);

fn name() -> LockName {
    LockName::new("a").unwrap()
}

fn ttl() -> Ttl {
    Ttl::new(MINUTE).unwrap()
}

fn soon() -> Instant {
    Instant::now().saturating_add(Duration::from_secs(10))
}

#[track_caller]
fn granted(reply: Result<Reply, NodeError>) {
    assert!(matches!(reply, Ok(Reply::Granted(_))), "{reply:?}");
}

/// Invalid values of a counter.
const NO_COUNTERS: [&str; 14] = [
    "",
    "abc",
    "-3",
    "1.5",
    "nan",
    "inf",
    "1e300",
    "9007199254740992",
    "-9223372036854775808",
    "17637739290001280",
    "1763773929000128x",
    "9007199254740992 01010101 text",
    "x 01010101 text",
    " ",
];

#[test]
fn damaged_counter_refuses_acquires_and_extensions() {
    let single = Single::start();
    let command = |command: &[&str]| single.server.command(command).unwrap();
    let is_wrong = |reply: Result<Reply, NodeError>| {
        let error = reply.unwrap_err();
        assert_eq!((error.kind, error.effect), (NodeErrorKind::WrongType, Effect::None), "{error}");
    };
    let mut wrong: Vec<_> = NO_COUNTERS.map(|value| vec!["SET", COUNTER, value]).into();
    wrong.push(vec!["HSET", COUNTER, "a", "b"]);
    for damage in wrong {
        command(&["DEL", COUNTER]);
        command(&damage);
        is_wrong(single.acquire(RETENTION));
        let look = block_on(Arc::clone(&single.node).inspect(name()));
        assert_eq!(look.unwrap_err().kind, NodeErrorKind::WrongType, "{damage:?}");
        assert_eq!(command(&["EXISTS", LOCK]).integer(), Some(0), "{damage:?}");

        // Damage the counter of a held lock. The release must still work.
        command(&["DEL", COUNTER]);
        granted(single.acquire(RETENTION));
        command(&["DEL", COUNTER]);
        command(&damage);
        command(&["PEXPIRE", LOCK, "30000"]);
        is_wrong(single.extend(RETENTION));
        is_wrong(single.raise(RETENTION));
        is_wrong(single.acquire(RETENTION));
        assert!(single.left(LOCK) <= 30_000, "{damage:?}");
        if let ["SET", _, value] = damage[..] {
            assert_eq!(command(&["GET", COUNTER]).text(), Some(value));
        }
        single.release();
    }
}

#[test]
fn counter_lasts_ttl_plus_retention_after_its_last_use() {
    /// Extra lifetime: a hint may be a second late, and a counter is assumed to be a second ahead.
    const SLACK: i64 = 2_001;

    let single = Single::start();
    let is_about = |expected: i64| {
        // Time may pass between the command and this check.
        let left = single.left(COUNTER);
        assert!((expected - 30_000..=expected + SLACK).contains(&left), "{left} instead of {expected}");
    };

    granted(single.acquire(RETENTION));
    is_about(660_000);
    granted(single.extend(RETENTION * 2));
    is_about(1_260_000);
    granted(single.raise(RETENTION * 3));
    is_about(1_860_000);

    // An unlimited retention must leave no orphaned lock.
    granted(single.extend(Duration::MAX));
    single.release();
    granted(single.acquire(Duration::MAX));
    single.release();
}

#[test]
fn exhausted_counters_are_reported_and_leave_no_lock() {
    let fleet = RedisFleet::start(5).unwrap();
    let last = FencingToken::MAX.to_string();
    fleet.iter().for_each(|server| drop(server.command(&["SET", COUNTER, &last]).unwrap()));
    let locks = connect(&fleet);
    let error = block_on(locks.lock("a").retries(1).acquire()).unwrap_err();
    assert!(matches!(error, AcquireError::Busy { .. }), "{error}");
    assert!(error.to_string().contains("its fencing counter is exhausted"), "{error}");
    eventually("no lock is left", || servers_with(&fleet, LOCK) == 0);
    assert!(block_on(locks.lock("b").try_acquire()).unwrap().is_some(), "another name is as good as ever");
}

#[test]
fn without_fencing_there_is_no_token_and_no_counter() {
    let fleet = RedisFleet::start(3).unwrap();
    let locks = block_on(builder(&fleet).fencing(false).build()).unwrap();
    let guard = block_on(locks.lock("a").acquire()).unwrap();
    assert_eq!(guard.fencing_token(), None);
    block_on(guard.extend()).unwrap();
    eventually("all nodes have granted", || servers_with(&fleet, LOCK) == 3);
    assert_eq!(fleet.all_keys().unwrap(), vec![vec![LOCK.to_owned()]; 3]);
    block_on(guard.release()).unwrap();
    eventually("nothing is left", || fleet.all_keys().unwrap().iter().all(Vec::is_empty));
}
