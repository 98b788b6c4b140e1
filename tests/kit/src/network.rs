//! A TCP proxy between each client and each node. It can be cut, delayed, reset or redirected,
//! and can lose, repeat, swap or falsify a reply.
//!
//! The [`Protocol`] splits a stream into messages. RESP (2, 3 and inline) is parsed, so messages
//! can be [observed](Network::observe) and exactly one reply can be lost. In any other stream, such
//! as TLS, each read is a message. Losing a reply there drops the server's next bytes, and all that
//! follow on that connection within a moment.
//!
//! A fault for a particular message [must fire](crate::armed) before the network is dropped.
//!
//! # Differences from a real network
//! - The kernel accepts connections during a cut, whereas a partition would let `connect` hang.
//!   They get no reply until the proxy is mended. A connection that its client has closed by then
//!   never reaches the server.
//! - If nothing listens at a node's address, a connection is accepted and reset instead of refused.
//! - Replies are matched to commands by their order. Commands that have no reply
//!   (`CLIENT REPLY OFF`) or several (`MONITOR`, and SUBSCRIBE beside others on one connection of
//!   RESP2) make [`Proxy::lose_reply_to`] choose another reply.

mod connection;
mod held;
mod injector;
mod leg;
mod observer;
mod proxy;
mod resp;
mod round_trips;
mod route;
mod scanner;
mod tamper;
mod wire;

pub use injector::RequestFault;
pub use observer::{Barrier, Hold, Message, Stage};
pub use proxy::{Direction, Proxy};
pub use resp::{Command, Reply, Value};
pub use round_trips::RoundTrips;
pub use route::SentinelGroup;
pub use scanner::Protocol;
pub use tamper::{Request, Rewrite, Treatment};

use std::fmt;
use std::io;
use std::net::{Ipv4Addr, TcpListener};
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use tokio::runtime::{Builder, Runtime};
use tokio::sync::oneshot;

use observer::{Observers, Tap};
use route::{Route, Translator};

/// The proxies from every client to every node. Dropping it closes them all, and ends its thread.
pub struct Network {
    /// Ordered by client, and then by node.
    proxies: Vec<Arc<Proxy>>,
    nodes: usize,
    /// The addresses for the configuration of each client.
    reached_at: Vec<Vec<String>>,
    observers: Arc<Observers>,
    /// Dropping it ends the thread.
    running: Option<oneshot::Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

impl Network {
    /// Starts a proxy from each client to each of these RESP nodes (`HOST:PORT`). Each proxy has
    /// its own local port.
    pub fn start(addresses: &[String], clients: usize) -> io::Result<Self> {
        Self::start_for(Protocol::Resp, addresses, clients)
    }

    /// The same for nodes that speak this protocol.
    pub fn start_for(protocol: Protocol, addresses: &[String], clients: usize) -> io::Result<Self> {
        Self::start_on(Ipv4Addr::LOCALHOST, protocol, addresses, clients)
    }

    /// The same with proxies that listen on `host`.
    pub fn start_on(
        host: Ipv4Addr,
        protocol: Protocol,
        addresses: &[String],
        clients: usize,
    ) -> io::Result<Self> {
        let (runtime, mut network) = Self::prepare(addresses.len())?;
        for client in 0..clients {
            let mut reached_at = Vec::new();
            for (node, address) in addresses.iter().enumerate() {
                let listener = TcpListener::bind((host, 0))?;
                let proxy = Arc::new(Proxy::new(address, listener.local_addr()?, protocol));
                network.accept(&runtime, listener, &proxy, Route::Node, (client, node))?;
                reached_at.push(proxy.reached_at());
                network.proxies.push(proxy);
            }
            network.reached_at.push(reached_at);
        }
        network.run(runtime)
    }

    /// Starts proxies for a group that counts as one node. Each client has one [`Proxy`], with a
    /// port for each server and each sentinel. The sentinels announce those ports, so no client can
    /// bypass its proxy.
    ///
    /// Observers do not see the traffic of the sentinels.
    pub fn start_with_sentinels(host: Ipv4Addr, group: &SentinelGroup, clients: usize) -> io::Result<Self> {
        let (runtime, mut network) = Self::prepare(1)?;
        for client in 0..clients {
            let (mut listeners, mut pairs) = (Vec::new(), Vec::new());
            for &address in group.servers.iter().chain(&group.sentinels) {
                let listener = TcpListener::bind((host, 0))?;
                pairs.push((address, listener.local_addr()?));
                listeners.push(listener);
            }
            let &(first, first_proxy) = pairs.first().ok_or(io::ErrorKind::InvalidInput)?;
            let proxy = Arc::new(Proxy::new(&first.to_string(), first_proxy, Protocol::Resp));
            for (listener, (address, _)) in listeners.into_iter().zip(&pairs) {
                let route = match group.sentinels.contains(address) {
                    true => Route::Sentinel(address.to_string().into(), Translator::new(&pairs)),
                    false => Route::Server(address.to_string().into()),
                };
                network.accept(&runtime, listener, &proxy, route, (client, 0))?;
            }
            let sentinels = pairs[group.servers.len()..].iter().map(|(_, proxy)| proxy.to_string());
            network.reached_at.push(sentinels.collect());
            network.proxies.push(proxy);
        }
        network.run(runtime)
    }

    fn prepare(nodes: usize) -> io::Result<(Runtime, Self)> {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let (proxies, reached_at, observers) = Default::default();
        Ok((runtime, Self { proxies, nodes, reached_at, observers, running: None, thread: None }))
    }

    fn accept(
        &self,
        runtime: &Runtime,
        listener: TcpListener,
        proxy: &Arc<Proxy>,
        route: Route,
        (client, node): (usize, usize),
    ) -> io::Result<()> {
        listener.set_nonblocking(true)?;
        let _guard = runtime.enter();
        let listener = tokio::net::TcpListener::from_std(listener)?;
        let observers = match route {
            Route::Node | Route::Server(_) => Arc::clone(&self.observers),
            Route::Sentinel(..) => Arc::default(),
        };
        let new_tap = move || Tap::new(Arc::clone(&observers), client, node);
        runtime.spawn(connection::accept(listener, Arc::clone(proxy), Arc::new(route), new_tap));
        Ok(())
    }

    fn run(mut self, runtime: Runtime) -> io::Result<Self> {
        let (running, ended) = oneshot::channel();
        let thread =
            thread::Builder::new().name("network".to_owned()).spawn(move || serve(runtime, ended))?;
        (self.running, self.thread) = (Some(running), Some(thread));
        Ok(self)
    }

    /// The addresses (`HOST:PORT`) at which a client reaches the nodes, or their sentinels, in
    /// their order.
    ///
    /// # Panics
    /// If there is no such client.
    pub fn reached_at(&self, client: usize) -> Vec<String> {
        self.reached_at[client].clone()
    }

    /// The proxy on the way from a client to a node.
    ///
    /// # Panics
    /// If there is none.
    pub fn proxy(&self, client: usize, node: usize) -> &Proxy {
        assert!(node < self.nodes, "there are {} nodes, and no node {node}", self.nodes);
        &self.proxies[client * self.nodes + node]
    }

    /// Calls `observer` at each [`Stage`] of every later RESP command and of its reply. It can
    /// return a [`Hold`] at the first stage.
    ///
    /// The observer runs on the thread of all proxies, so it must not block. It sees no unreadable
    /// traffic, no push messages and no falsified replies.
    pub fn observe(&self, observer: impl Fn(&Message) -> Option<Hold> + Send + Sync + 'static) {
        self.observers.add(Box::new(observer));
    }

    pub fn proxies(&self) -> impl Iterator<Item = &Proxy> {
        self.proxies.iter().map(AsRef::as_ref)
    }

    pub const fn nodes(&self) -> usize {
        self.nodes
    }

    pub fn clients(&self) -> usize {
        self.proxies.len().checked_div(self.nodes).unwrap_or(0)
    }
}

/// Runs all proxies until `ended` completes.
fn serve(runtime: Runtime, ended: oneshot::Receiver<()>) {
    let _ = runtime.block_on(ended);
    // A host name lookup on one of the runtime's threads may take longer.
    runtime.shutdown_timeout(Duration::from_secs(1));
}

impl Drop for Network {
    fn drop(&mut self) {
        drop(self.running.take());
        if let Some(thread) = self.thread.take() {
            // The caller could not act on a panic of that thread.
            let _ = thread.join();
        }
    }
}

impl fmt::Debug for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Network").field("nodes", &self.nodes).field("clients", &self.clients()).finish()
    }
}
