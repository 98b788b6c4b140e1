//! One address in the list of a process, and its connection to the server that the address leads
//! to.

use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use redlock::Instant;
use redlock::env::Env as _;
use redlock::node::{Node, NodeError, NodeErrorKind, NodeFuture};
use redlock::testing::faulty::FaultyNode;
use redlock::testing::virtual_env::ClientEnv;

use super::sets::{Binding, Resolver, name_of};

pub(crate) struct Address {
    pub(crate) index: usize,
    pub(crate) name: Arc<str>,
    resolver: Arc<Resolver>,
    pub(crate) env: Arc<ClientEnv>,
    /// By node.
    ways: Vec<Arc<dyn Node>>,
    connection: Mutex<Connection>,
}

struct Connection {
    binding: Binding,
    node: Arc<dyn Node>,
    /// A new connection knows nothing about the server before its first reply.
    has_reply: bool,
    /// The server has refused the latest request.
    is_refused: bool,
    /// Requests fail until this time of the client's clock.
    reconnects_at: Instant,
    /// No reply has come since the latest disconnect.
    is_fresh: bool,
}

impl Connection {
    fn open(binding: Binding, env: &Arc<ClientEnv>, ways: &[Arc<dyn Node>]) -> Self {
        let node = env.reach(Arc::clone(&ways[binding.node]));
        Self {
            binding,
            node,
            has_reply: false,
            is_refused: false,
            reconnects_at: Instant::default(),
            is_fresh: false,
        }
    }
}

impl Address {
    pub(crate) fn new(
        index: usize,
        resolver: &Arc<Resolver>,
        env: &Arc<ClientEnv>,
        ways: &[Arc<FaultyNode>],
    ) -> Arc<Self> {
        let ways: Vec<_> = ways.iter().map(|way| Arc::clone(way) as Arc<dyn Node>).collect();
        Arc::new(Self {
            index,
            name: name_of(index).into(),
            connection: Mutex::new(Connection::open(resolver.resolve(index), env, &ways)),
            resolver: Arc::clone(resolver),
            env: Arc::clone(env),
            ways,
        })
    }

    /// Reconnects if the address has moved.
    fn connection(&self) -> MutexGuard<'_, Connection> {
        let mut connection = self.connection.lock().unwrap_or_else(PoisonError::into_inner);
        let binding = self.resolver.resolve(self.index);
        if connection.binding != binding {
            *connection = Connection::open(binding, &self.env, &self.ways);
        }
        connection
    }

    pub(crate) fn binding(&self) -> Binding {
        self.connection().binding
    }

    /// The server that the address leads to. Requests must use [`Address::send`] instead.
    pub(crate) fn server(&self) -> &Arc<dyn Node> {
        &self.ways[self.resolver.resolve(self.index).node]
    }

    /// The node, once it has replied.
    pub(crate) fn known(&self) -> Option<Arc<dyn Node>> {
        let connection = self.connection();
        connection.has_reply.then(|| Arc::clone(&connection.node))
    }

    pub(crate) fn is_refused(&self) -> bool {
        self.connection().is_refused
    }

    pub(crate) fn disconnect_until(&self, until: Instant) {
        let mut connection = self.connection();
        connection.reconnects_at = until;
        connection.is_fresh = true;
    }

    /// Waits for the end of [`disconnect_until`](Self::disconnect_until).
    pub(crate) async fn reconnected(&self) {
        loop {
            let at = self.connection().reconnects_at;
            if self.env.now() >= at {
                return;
            }
            self.env.sleep_until(at).await;
        }
    }

    pub(crate) fn is_fresh(&self) -> bool {
        self.connection().is_fresh
    }

    /// Sends a request with its first poll. The reply is lost if the address moves meanwhile.
    pub(crate) fn send<T: Send + 'static>(
        self: &Arc<Self>,
        request: impl FnOnce(Arc<dyn Node>) -> NodeFuture<T> + Send + 'static,
    ) -> NodeFuture<T> {
        let address = Arc::clone(self);
        Box::pin(async move {
            let (binding, node) = {
                let connection = address.connection();
                if address.env.now() < connection.reconnects_at {
                    let (kind, detail) = (NodeErrorKind::Disconnected, "not connected");
                    return Err(NodeError::without_effect(&address.name, kind, detail));
                }
                (connection.binding, Arc::clone(&connection.node))
            };
            let reply = request(node).await;
            let mut connection = address.connection();
            if connection.binding != binding {
                let (kind, detail) = (NodeErrorKind::Disconnected, "the address has moved");
                return Err(NodeError::with_unknown_effect(&address.name, kind, detail));
            }
            connection.has_reply |= reply.is_ok();
            connection.is_fresh &= reply.is_err();
            connection.is_refused =
                reply.as_ref().is_err_and(|error| error.kind == NodeErrorKind::Unreachable);
            reply.map_err(|mut error| {
                error.node = Arc::clone(&address.name);
                error
            })
        })
    }
}

impl fmt::Debug for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }
}
