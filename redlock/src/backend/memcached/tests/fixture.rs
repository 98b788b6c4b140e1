use std::sync::{Arc, Mutex};

pub(super) use super::server::Server;
use super::server::{Item, serve};
pub(super) use crate::backend::connection::fixture::*;
pub(super) use crate::backend::memcached::clock::MAX_END;
use crate::backend::memcached::shard::Shard;
use crate::backend::memcached::{MemcachedConfig, MemcachedNode};
use crate::env::{Env, MutexGuard, lock};
pub(super) use crate::node::*;

pub(super) const LOCK: &str = "job";
pub(super) const COUNTER: &str = "#redlock:aux:job";
pub(super) const MARKER: &str = "#redlock:marker";
pub(super) const CANARY: &str = "#redlock:canary:0000000000000007";
pub(super) const TOP: &str = "#redlock:top";

/// A fencing token that is far ahead of the server's time.
pub(super) const HIGH_TOKEN: u64 = 2 * START_MICROS;

#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Vote {
    Acquire,
    Extend,
    Restore,
    Raise,
    Revoke,
}

pub(super) struct Fixture {
    pub(super) env: Arc<ManualEnv>,
    pub(super) node: Arc<MemcachedNode>,
    server: Arc<Mutex<Server>>,
}

/// Fails the test if a fault that it set up was never triggered.
impl Drop for Fixture {
    fn drop(&mut self) {
        if std::thread::panicking() {
            return;
        }

        let server = self.server();
        assert!(server.awaited.is_empty(), "these commands never arrived: {:?}", server.awaited);
        assert_eq!(server.next_reply, None, "this reply was never sent");
    }
}

impl Fixture {
    /// Starts a server and a node. The node begins to connect when the test next awaits.
    pub(super) async fn start(configure: impl FnOnce(MemcachedConfig) -> MemcachedConfig) -> Self {
        let server = Arc::new(Mutex::new(Server::default()));
        let env = Arc::clone(&lock(&server).env);
        let served = Arc::clone(&server);
        let address = listen(move |stream| serve(Arc::clone(&served), stream)).await;
        lock(&env.lookups).push(vec![socket_address(&address)]);

        let config = MemcachedConfig::of(vec![address]).prefix("").connect_timeout(TEST_TIMEOUT);
        let node = MemcachedNode::start(configure(config), env.clone(), Default::default()).unwrap();
        Self { env, node, server }
    }

    pub(super) async fn connected(is_guarded: bool) -> Self {
        let fixture = Self::start(|config| config.restart_guard(is_guarded)).await;
        fixture.probe().await.unwrap();
        fixture
    }

    pub(super) async fn admitted() -> Self {
        let fixture = Self::connected(true).await;
        fixture.mark(Mark::Init { incarnation: INCARNATION, floor: 1 }).await;
        fixture
    }

    pub(super) fn server(&self) -> MutexGuard<'_, Server> {
        lock(&self.server)
    }

    pub(super) fn shard(&self) -> Arc<Shard> {
        Arc::clone(&self.node.shards[0])
    }

    pub(super) fn item(&self, key: &str) -> Option<Item> {
        self.server().items.get(key).cloned()
    }

    /// Runs the event before the next command with this name and key.
    pub(super) fn before(&self, name: &str, key: &str, event: fn(&mut Server)) {
        let mut awaited = Some(format!("{name} {key}"));
        self.server().awaited.extend(awaited.clone());
        self.server().hook = Some(Box::new(move |server, command| {
            if awaited.take_if(|awaited| awaited == command).is_some() {
                // Remove only our own entry. Any earlier one belongs to an event that this hook
                // replaced before it ran, and must fail the test.
                server.awaited.pop();
                event(server);
            }
        }));
    }

    pub(super) async fn probe(&self) -> Result<Identity, NodeError> {
        in_time(Arc::clone(&self.node).probe()).await
    }

    pub(super) async fn mark(&self, mark: Mark) -> MemoryStatus {
        in_time(Arc::clone(&self.node).mark(MarkRequest::new(node_set(), mark))).await.unwrap()
    }

    /// Breaks the connection, and waits for the next one.
    pub(super) async fn reconnect(&self) {
        self.server().next_reply = Some("");
        self.probe().await.unwrap_err();
        eventually(|| self.shard().session().is_ok()).await;
    }

    /// Runs a vote whose deadline is the current time, so it becomes late as soon as the clock
    /// advances.
    pub(super) async fn vote(&self, vote: Vote) -> Result<Reply, NodeError> {
        self.vote_until(vote, self.env.now()).await
    }

    pub(super) async fn vote_until(&self, vote: Vote, deadline: crate::Instant) -> Result<Reply, NodeError> {
        let raise = Raise::new(HIGH_TOKEN, SECOND);
        match vote {
            Vote::Acquire => {
                let mut request = AcquireRequest::new(name(), OWNER, TTL, deadline);
                request.fence = Some(Fence::new(self.env.wall_micros(), 1, SECOND));
                self.shard().acquire(request).await
            }
            Vote::Extend | Vote::Restore => {
                let mut request = ExtendRequest::new(name(), OWNER, TTL, deadline);
                request.fence = Some(raise);
                request.restore = vote == Vote::Restore;
                self.shard().extend(request).await
            }
            Vote::Raise => self.shard().raise(RaiseRequest::new(name(), OWNER, TTL, deadline, raise)).await,
            Vote::Revoke => self.shard().revoke(RevokeRequest::new(name(), OWNER, TTL, deadline)).await,
        }
    }

    pub(super) async fn grant(&self, vote: Vote) -> Grant {
        match self.vote(vote).await.unwrap() {
            Reply::Granted(grant) => grant,
            Reply::Refused(refusal) => panic!("{refusal:?}"),
        }
    }
}
