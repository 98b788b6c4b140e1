//! Support for the unit tests that run a backend against a scripted server.
#![allow(clippy::disallowed_methods, reason = "this is the environment of those tests")]

use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::future::BoxFuture;
use tokio::io::BufReader;
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::oneshot;

use crate::backend::settings::endpoint::Endpoint;
use crate::env::{Env, RandomError, lock};
use crate::id::{Incarnation, Instant, LockName, NodeSetConfig, OwnerToken, Ttl};

pub(crate) const TEST_TIMEOUT: Duration = Duration::from_secs(20);
pub(crate) const SECOND: Duration = Duration::from_secs(1);
pub(crate) const TTL: Ttl = Ttl::from_const(Duration::from_secs(10));
pub(crate) const MAX_TTL: Duration = Duration::from_secs(30);
pub(crate) const OWNER: OwnerToken = OwnerToken::from_bytes([1; OwnerToken::BYTES]);
pub(crate) const INCARNATION: Incarnation = Incarnation::new(7);

const MAX_PAUSE: Duration = Duration::from_millis(200);

/// The time at which the clocks of all clients and servers start.
pub(crate) const START_SECONDS: u64 = 1_700_000_000;
pub(crate) const START_MICROS: u64 = START_SECONDS * 1_000_000;
pub(crate) const START: Instant = Instant::from_nanos(START_MICROS * 1_000);

pub(crate) fn name() -> LockName {
    LockName::new("job").unwrap()
}

pub(crate) fn node_set() -> NodeSetConfig {
    NodeSetConfig::new(1, 0, 3, 2, MAX_TTL)
}

/// Runs on the test's own Tokio runtime. Short pauses take real time, but only the test moves the
/// clock.
#[derive(Debug, Default)]
pub(crate) struct ManualEnv {
    elapsed: Mutex<Duration>,
    pub(crate) wall_lead_micros: Mutex<i64>,
    /// The results of the next lookups, for any host name. The last result repeats forever.
    pub(crate) lookups: Mutex<Vec<Vec<SocketAddr>>>,
    /// The lookup that [`Self::hold_lookup`] has prepared. Becomes `None` once that lookup starts.
    pub(crate) held_lookup: Mutex<Option<oneshot::Receiver<io::Result<Vec<SocketAddr>>>>>,
}

impl ManualEnv {
    pub(crate) fn new() -> Arc<Self> {
        Arc::default()
    }

    /// Makes the next lookup wait until the test sends its result.
    pub(crate) fn hold_lookup(&self) -> oneshot::Sender<io::Result<Vec<SocketAddr>>> {
        let (sender, receiver) = oneshot::channel();
        *lock(&self.held_lookup) = Some(receiver);
        sender
    }

    pub(crate) fn advance(&self, time: Duration) {
        *lock(&self.elapsed) += time;
    }
}

impl Env for ManualEnv {
    fn now(&self) -> Instant {
        START + *lock(&self.elapsed)
    }

    fn wall_micros(&self) -> u64 {
        self.now().as_micros().saturating_add_signed(*lock(&self.wall_lead_micros))
    }

    fn sleep_until(&self, at: Instant) -> BoxFuture<'static, ()> {
        // Longer timers are timeouts or ping intervals. Stretch them, so that they do not fire just
        // because the machine is busy.
        let time = at.saturating_since(self.now());
        Box::pin(tokio::time::sleep(if time > MAX_PAUSE { TEST_TIMEOUT } else { time }))
    }

    fn fill_random(&self, bytes: &mut [u8]) -> Result<(), RandomError> {
        bytes.fill(0);
        Ok(())
    }

    fn spawn(&self, task: BoxFuture<'static, ()>) {
        tokio::spawn(task);
    }

    fn resolve(&self, _: &str, _: u16) -> BoxFuture<'static, io::Result<Vec<SocketAddr>>> {
        if let Some(held) = lock(&self.held_lookup).take() {
            return Box::pin(async { held.await.map_err(io::Error::other)? });
        }

        let mut lookups = lock(&self.lookups);
        let addresses = if lookups.len() > 1 { lookups.remove(0) } else { lookups[0].clone() };
        Box::pin(async { Ok(addresses) })
    }
}

/// Serves connections on a free port until the test ends.
pub(crate) async fn listen<F>(serve: impl Fn(BufReader<TcpStream>) -> F + Send + 'static) -> Endpoint
where
    F: Future<Output = Option<()>> + Send + 'static,
{
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();

    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            stream.set_nodelay(true).ok();
            tokio::spawn(serve(BufReader::new(stream)));
        }
    });
    local(port)
}

/// Returns an address that refuses connections. The returned socket stops other tests from taking
/// its port.
pub(crate) async fn refusing() -> (Endpoint, TcpStream) {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind(socket_address(&local(0))).unwrap();

    // Connect the socket, because some systems ignore connections to a socket that is only bound,
    // instead of refusing them.
    let peer = listen(|_| async { None }).await;
    let stream = socket.connect(socket_address(&peer)).await.unwrap();
    (local(stream.local_addr().unwrap().port()), stream)
}

pub(crate) fn local(port: u16) -> Endpoint {
    Endpoint { host: "127.0.0.1".to_owned(), port }
}

pub(crate) fn socket_address(endpoint: &Endpoint) -> SocketAddr {
    endpoint.to_string().parse().unwrap()
}

pub(crate) async fn in_time<T>(work: impl Future<Output = T>) -> T {
    tokio::time::timeout(TEST_TIMEOUT, work).await.expect("the wait has timed out")
}

pub(crate) async fn eventually(is_reached: impl Fn() -> bool) {
    in_time(async {
        while !is_reached() {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    })
    .await;
}
