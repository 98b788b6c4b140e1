//! A logged-in connection to one member. The session survives reconnects, and closes any socket
//! that stops responding.

mod token;

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use etcd_client::{Channel, Client, Error};
use futures::FutureExt as _;
use tokio::sync::Notify;
use tonic::body::Body;
use tonic::codegen::Body as _;
use tonic::codegen::http::Request;
use tower::ServiceExt as _;

use super::channel::{self, Login, Sockets};
use super::failure::{Doubt, Failure, Result, dial_failure};
use super::socket::Socket;
use crate::backend::connection::dial::Dialer;
use crate::backend::connection::silence::{Ttls, until_silent};
use crate::backend::connection::task::Task;
use crate::backend::settings::endpoint::Endpoint;
use crate::env::lock;
use crate::id::Instant;
use crate::node::NodeErrorKind;

/// The state that all members of an ensemble share.
pub(super) struct Transport {
    pub(super) dialer: Arc<Dialer>,
    pub(super) ttls: Ttls,
    /// Signals that a member ignored our auth token, and that we have replaced it. See [`token`].
    pub(super) token_replaced: Notify,
    /// Whether any member has ever replied.
    has_any_reply: AtomicBool,
}

impl Transport {
    pub(super) fn new(dialer: Arc<Dialer>) -> Arc<Self> {
        Arc::new(Self {
            dialer,
            ttls: Ttls::default(),
            token_replaced: Notify::new(),
            has_any_reply: AtomicBool::new(false),
        })
    }

    pub(super) fn record_reply(&self) {
        self.has_any_reply.store(true, Ordering::Relaxed);
    }

    /// The setting that a closed connection puts in doubt.
    pub(super) fn doubt(&self) -> Doubt {
        if self.has_any_reply.load(Ordering::Relaxed) {
            return Doubt::None;
        }
        if self.dialer.access.tls.is_some() { Doubt::Certificate } else { Doubt::Scheme }
    }
}

pub(super) struct Session {
    pub(super) sockets: Sockets,
    monitor: Arc<Monitor>,
    _monitoring: Task,
}

impl Session {
    /// Connects and logs in.
    pub(super) async fn open(transport: &Arc<Transport>, server: &Endpoint) -> Result<Arc<Self>> {
        let Login { client, channel, sockets } =
            channel::connect(&transport.dialer, server, None, transport.doubt()).await?;

        let monitor = Arc::new(Monitor {
            transport: Arc::clone(transport),
            server: server.clone(),
            channel,
            client: Mutex::new(client),
            request_hung: Notify::new(),
            waiting: AtomicUsize::new(0),
            has_abandoned: AtomicBool::new(false),
        });
        let monitoring = Task::start(&*transport.dialer.env, Arc::clone(&monitor).run(sockets.clone()));
        Ok(Arc::new(Self { sockets, monitor, _monitoring: monitoring }))
    }

    /// The latest socket, which may already be closed.
    pub(super) fn socket(&self) -> Option<Arc<Socket>> {
        self.sockets.borrow().clone()
    }

    /// Whether this is still the latest socket.
    pub(super) fn is_on(&self, socket: &Arc<Socket>) -> bool {
        self.sockets.borrow().as_ref().is_some_and(|latest| Arc::ptr_eq(latest, socket))
    }

    /// Runs a request. It fails if its socket stays silent.
    pub(super) async fn call<T, F>(&self, request: impl FnOnce(Client) -> F) -> Result<T>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let waiting = Waiting::begin(&self.monitor);
        let result = request(self.monitor.client()).await;
        waiting.end();

        result.map_err(|error| self.classify(&error))
    }

    fn classify(&self, error: &Error) -> Failure {
        let failure = Failure::of(error, self.monitor.transport.doubt());
        if failure.fault.kind == NodeErrorKind::Disconnected
            && let Some(silence) = self.socket().and_then(|socket| socket.failure())
        {
            let fault = failure.fault.with_detail(silence.to_string()).with_cause(silence.cause);
            return Failure { fault, ..failure };
        }
        failure
    }
}

/// Watches a session's sockets for silence, and replaces its auth [`token`] if the server ignores
/// it.
struct Monitor {
    transport: Arc<Transport>,
    server: Endpoint,
    channel: Channel,
    client: Mutex<Client>,
    /// Signals that a request was given up after a long wait.
    request_hung: Notify,
    /// The number of requests that wait for their replies.
    waiting: AtomicUsize,
    /// Whether a request was abandoned since the last check. `waiting` alone would miss a request
    /// that begins and ends between two checks.
    has_abandoned: AtomicBool,
}

impl Monitor {
    fn client(&self) -> Client {
        lock(&self.client).clone()
    }

    async fn run(self: Arc<Self>, mut sockets: Sockets) {
        loop {
            let socket = sockets.borrow_and_update().clone();
            let watch_socket = async {
                if let Some(socket) = socket {
                    tokio::select! {
                        biased;
                        () = self.fail_when_silent(&socket) => {}
                        never = self.keep_token_usable() => never,
                    }
                }
                std::future::pending().await
            };

            tokio::select! {
                biased;
                changed = sockets.changed() => if changed.is_err() { return },
                () = watch_socket => {}
            }
        }
    }

    /// Fails the socket if it stays silent. Completes once the socket has failed or closed.
    async fn fail_when_silent(&self, socket: &Socket) {
        let Transport { dialer, ttls, .. } = &*self.transport;
        let pings = (|| ping(self.channel.clone()).map(Ok), || self.ping_anew());
        let silence =
            until_silent(&*dialer.env, &dialer.access, ttls, || self.take_demand(), || socket.reads(), pings);

        tokio::select! {
            biased;
            () = socket.until_ended() => {}
            reason = silence => socket.fail(reason),
        }
    }

    /// Whether a request is waiting for its reply, or one was abandoned since the last call.
    fn take_demand(&self) -> bool {
        let has_abandoned = self.has_abandoned.swap(false, Ordering::Relaxed);
        has_abandoned || self.waiting.load(Ordering::Relaxed) > 0
    }

    /// Pings the server on a new connection. Returns whether it reacted at all, even by refusing or
    /// closing the connection.
    async fn ping_anew(&self) -> bool {
        match channel::open(&self.transport.dialer, &self.server, None).await {
            Ok((channel, _)) => {
                ping(channel).await;
                true
            }
            Err(error) => dial_failure(&error).is_none_or(|failure| failure.cause.is_reaction()),
        }
    }
}

/// Sends a gRPC health check, and completes on any response, including an error.
///
/// The check needs no login, leader or database. A gRPC proxy answers it itself, so one frozen
/// member behind the proxy does not make us abort the requests to the other members.
async fn ping(channel: Channel) {
    /// The frame of an empty message: no compression, and a length of 0.
    const EMPTY_MESSAGE: &str = "\0\0\0\0\0";

    let request = Request::post("/grpc.health.v1.Health/Check")
        .header("content-type", "application/grpc")
        .header("te", "trailers")
        .body(Body::new(EMPTY_MESSAGE.to_owned()));
    let Ok(request) = request else { return };
    let Ok(response) = channel.oneshot(request).await else { return };

    // Drain the body. Dropping it unread would cancel the call, which the server counts as a
    // failure.
    let mut body = response.into_body();
    while let Some(Ok(_)) = poll_fn(|context| Pin::new(&mut body).poll_frame(context)).await {}
}

/// A guard that counts a request as waiting, and records it as abandoned if dropped early.
struct Waiting<'a> {
    monitor: &'a Monitor,
    since: Instant,
    has_ended: bool,
}

impl<'a> Waiting<'a> {
    fn begin(monitor: &'a Monitor) -> Self {
        monitor.waiting.fetch_add(1, Ordering::Relaxed);
        Self { monitor, since: monitor.transport.dialer.env.now(), has_ended: false }
    }

    fn end(mut self) {
        self.has_ended = true;
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.monitor.waiting.fetch_sub(1, Ordering::Relaxed);
        if !self.has_ended {
            self.monitor.has_abandoned.store(true, Ordering::Relaxed);
            self.monitor.on_abandoned(self.since);
        }
    }
}
