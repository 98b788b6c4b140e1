//! The connection that carries votes, and the commands that check the server.
//!
//! Commands are sent in order, and each reply must [prove](matching) which command it answers. A
//! caller writes its vote to the socket from its own thread, which avoids waking another thread. A
//! [`Reader`] on the library's I/O thread reads the replies and runs their callbacks. Wakers and
//! callbacks never run while the output is locked.
//!
//! A connection never reconnects. When it breaks, every pending request fails, and none is resent.

mod batch;
mod encoded;
mod flush;
#[cfg(fuzzing)]
pub mod fuzz;
mod matching;
mod output;
mod queue;
mod reader;
mod resp;

use std::fmt;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use fred::bytes_utils::Str;
use fred::interfaces::Resp3Frame;
use fred::types::Value;
use futures::future::BoxFuture;
use tokio::sync::{Notify, oneshot};

use crate::backend::connection::dial::{Dialer, Stream};
use crate::backend::connection::reconnect::{Control, ControlRequest};
use crate::backend::fault::Fault;
use crate::backend::redis::codec::failure::{closed_early, has_reason, refused_command};
use crate::backend::redis::codec::operation::Operation;
use crate::backend::redis::codec::reply::{self, ScriptReply};
use crate::backend::redis::codec::script_call::ScriptCall;
use crate::backend::redis::codec::scripts::Hashes;
use crate::backend::redis::config::RedisConfig;
use crate::backend::redis::node::callback::Callback;
use crate::env::{Env, MutexGuard, lock};
use crate::id::{Instant, LockName};
use crate::node::NodeErrorKind;
use flush::{Flush, Flusher};
use matching::{Awaited, Proof};
use output::Output;
pub(crate) use queue::MAX_PENDING;
use queue::Waiting;
pub(crate) use reader::Reader;

/// The socket at which a server was reached.
#[derive(Debug, Clone)]
pub(crate) enum Peer {
    /// The address that has accepted the connection.
    Tcp(SocketAddr),
    /// The path of a Unix socket.
    #[cfg(unix)]
    Unix(std::path::PathBuf),
}

/// A connection to one server.
pub(crate) struct Connection {
    env: Arc<dyn Env>,
    pub(crate) peer: Peer,
    /// Whether the server has accepted a login. If so, `NOAUTH` means that the login has expired.
    is_logged_in: AtomicBool,
    /// Whether the server has refused a script because its keys were in different hash slots.
    is_sharded: AtomicBool,
    /// Whether the server has replied `NOSCRIPT` since the last session setup.
    lacks_script: AtomicBool,
    output: Mutex<Output>,
    flusher: Flusher,
    /// Notifies the reader that a request has an earlier timeout than all others.
    timer_needed: Notify,
    /// The number of replies so far. Distinguishes a slow server from a silent one.
    replies: AtomicU64,
    /// The server's clock in the latest script reply, minus one microsecond. Later scripts return
    /// their clock as an offset from this value.
    base: AtomicU64,
    /// The error with which the server refused the latest `SCRIPT LOAD`, if the reason was that it
    /// does not accept writes.
    script_refusal: Mutex<Option<Fault>>,
    /// Why the connection ended, once it has.
    closed: OnceLock<Fault>,
    closing: Notify,
    pub(crate) control: Control,
}

/// An operation on a lock, with the context needed to encode it.
#[derive(Clone, Copy)]
pub(crate) struct Request<'a> {
    pub(crate) hashes: &'a Hashes,
    pub(crate) prefix: &'a str,
    pub(crate) name: &'a LockName,
    pub(crate) operation: &'a Operation,
}

/// How a request ended.
#[derive(Debug)]
pub(crate) enum Outcome<T = Resp3Frame> {
    /// The server's reply, which may be an error.
    Replied(T),
    /// Not sent, because the connection had ended or too many requests were pending.
    NotSent(Fault),
    /// Possibly sent, and the connection ended without a reply.
    Lost(String),
    /// The request timed out after waiting this long.
    GivenUp(Duration),
}

/// Connects, with TLS if that is configured. Does not log in.
pub(crate) fn open<'a>(
    config: &'a RedisConfig,
    dialer: &'a Dialer,
) -> BoxFuture<'a, Result<(Arc<Connection>, Reader), Fault>> {
    Box::pin(async move {
        let (stream, peer) = open_stream(config, dialer).await?;
        Ok(Connection::new(dialer, stream, peer))
    })
}

pub(crate) async fn open_stream(config: &RedisConfig, dialer: &Dialer) -> Result<(Stream, Peer), Fault> {
    #[cfg(windows)]
    if config.socket.is_some() {
        return Err(Fault::unix_only("a Unix socket"));
    }
    #[cfg(unix)]
    if let Some(path) = &config.socket {
        return Ok((dialer.open_unix(path).await?, Peer::Unix(path.clone())));
    }

    let (stream, address) = dialer.open(&config.endpoint()).await?;
    Ok((stream, Peer::Tcp(address)))
}

impl Connection {
    pub(crate) fn new(dialer: &Dialer, stream: Stream, peer: Peer) -> (Arc<Self>, Reader) {
        let (input, stream) = stream.split();
        let connection = Arc::new_cyclic(|connection| Self {
            env: Arc::clone(&dialer.env),
            peer,
            is_logged_in: AtomicBool::new(false),
            is_sharded: AtomicBool::new(false),
            lacks_script: AtomicBool::new(false),
            output: Mutex::new(Output::new(stream)),
            flusher: Flusher::new(connection.clone()),
            timer_needed: Notify::new(),
            replies: AtomicU64::new(0),
            base: AtomicU64::new(0),
            script_refusal: Mutex::default(),
            closed: OnceLock::new(),
            closing: Notify::new(),
            control: Control::default(),
        });
        let reader = Reader::new(Arc::clone(&connection), input, dialer.access.tls.is_some());
        (connection, reader)
    }

    pub(crate) fn on_login(&self) {
        self.is_logged_in.store(true, Ordering::Release);
    }

    /// Sends a command when first polled, after the requests that were already sent.
    pub(crate) async fn call(&self, command: &'static str, arguments: Vec<Value>) -> Outcome {
        if let Err(why) = self.output_with_capacity() {
            return Outcome::NotSent(why);
        }
        self.call_unbounded(command, arguments).await
    }

    /// Like [`call`](Self::call), but ignores the limit on pending requests.
    pub(crate) fn call_unbounded(
        &self,
        command: &'static str,
        arguments: Vec<Value>,
    ) -> BoxFuture<'_, Outcome> {
        Box::pin(async move {
            self.exchange(move |output, now, awaited| {
                output.append_command(now, (command, &arguments), Proof::Echo, awaited)
            })
            .await
        })
    }

    /// Keeps a command until the next request, and then sends it first. Its reply is ignored.
    ///
    /// A server that syncs every write then needs only one sync for both. If the command were sent
    /// on its own, a request that followed shortly would have to wait for two.
    pub(crate) fn send_with_next(&self, command: &'static str, arguments: Vec<Value>) {
        lock(&self.output).prelude = Some((command, arguments));
    }

    /// Sends `PING` or `AUTH` at the start of a connection. Nothing relies on these replies for
    /// safety, so they need no call id.
    pub(crate) async fn call_first(&self, command: &'static str, arguments: Vec<Value>) -> Outcome {
        self.exchange(move |output, now, awaited| {
            output.append_command(now, (command, &arguments), Proof::NotNeeded, awaited)
        })
        .await
    }

    /// Calls a script at the first poll, and returns its reply without the call id.
    pub(crate) fn call_numbered(&self, call: ScriptCall) -> BoxFuture<'_, Outcome> {
        Box::pin(async move {
            if let Err(why) = self.output_with_capacity() {
                return Outcome::NotSent(why);
            }
            self.exchange(move |output, now, awaited| output.append_script(now, &call, self.base(), awaited))
                .await
        })
    }

    /// Runs `append` with the output locked, and waits for the outcome of its command.
    async fn exchange(&self, append: impl FnOnce(&mut Output, Instant, Awaited)) -> Outcome {
        let (sender, receiver) = oneshot::channel();
        let now = self.env.now();
        match self.open_output() {
            Ok(mut output) => append(&mut output, now, Awaited::Command(sender)),
            Err(why) => return Outcome::NotSent(why),
        }
        self.flusher.arrange(Flush::ByReader);

        // Every request gets an outcome before its sender is dropped.
        receiver.await.unwrap_or_else(|_| Outcome::Lost(String::new()))
    }

    fn base(&self) -> u64 {
        self.base.load(Ordering::Relaxed)
    }

    /// Sets the hash of `echo.lua`, which the server must already have or be about to load. `None`
    /// stops using the script.
    pub(crate) fn set_echo_script(&self, hash: Option<Str>) {
        lock(&self.output).set_echo_script(hash);
    }

    /// Matches replies to requests by their order alone. Used when the safeguard `reply_id` is
    /// disabled.
    pub(crate) fn trust_order(&self) {
        lock(&self.output).queue.sent.trusts_order = true;
    }

    /// Calls a script and parses its reply. Triggers a new session setup or closes the connection
    /// if the reply requires it.
    pub(crate) fn call_script(&self, call: ScriptCall) -> BoxFuture<'_, Outcome<ScriptReply>> {
        Box::pin(async move {
            match self.call_numbered(call).await {
                Outcome::Replied(frame) => {
                    let reply = ScriptReply::of_one(&frame);
                    self.handle(&reply);
                    Outcome::Replied(reply)
                }
                Outcome::NotSent(why) => Outcome::NotSent(why),
                Outcome::Lost(why) => Outcome::Lost(why),
                Outcome::GivenUp(waited) => Outcome::GivenUp(waited),
            }
        })
    }

    /// Sends an operation after all earlier requests, either on its own or in a batch.
    pub(crate) fn request(&self, request: Request<'_>, give_up_at: Option<Instant>, callback: Callback) {
        let now = self.env.now();
        let mut output = match self.output_with_capacity() {
            Ok(output) => output,
            Err(why) => return callback.call(Outcome::NotSent(why)),
        };

        let waiting = Waiting::new(now, give_up_at, callback);
        let flush = output.send_operation(now, request, self.base(), waiting);
        let has_timer_moved = output.queue.advance_timer(give_up_at);

        // No task may be woken while the output is locked.
        drop(output);
        if has_timer_moved {
            self.timer_needed.notify_one();
        }
        self.flusher.arrange(flush);
    }

    /// Locks the output, or fails if the connection has ended. The connection cannot be closed
    /// while the guard is held.
    fn open_output(&self) -> Result<MutexGuard<'_, Output>, Fault> {
        let output = lock(&self.output);
        match self.closed.get() {
            Some(why) => Err(why.clone()),
            None => Ok(output),
        }
    }

    /// Like [`open_output`](Self::open_output), but also fails if too many requests are pending.
    fn output_with_capacity(&self) -> Result<MutexGuard<'_, Output>, Fault> {
        let output = self.open_output()?;
        if output.queue.is_full() {
            let detail = format!("{MAX_PENDING} requests are already waiting for this node's replies");
            return Err(Fault::not_applied(NodeErrorKind::Overloaded, detail));
        }
        Ok(output)
    }

    /// Sets whether requests may be sent in batches. A member of a Cluster only accepts keys of one
    /// slot.
    pub(crate) fn allow_batches(&self, allow: bool) {
        lock(&self.output).queue.allow_batches(allow && !self.is_sharded());
    }

    /// Whether the server is known to refuse scripts with keys of several slots.
    pub(crate) fn is_sharded(&self) -> bool {
        self.is_sharded.load(Ordering::Acquire)
    }

    /// Sets the connection up again, or closes it, if a reply requires that.
    fn handle(&self, reply: &ScriptReply) {
        match reply {
            ScriptReply::Refused(text) if has_reason(text, "NOSCRIPT") => self.on_missing_script(),
            // The server has become a replica.
            ScriptReply::Refused(text) if has_reason(text, "READONLY") => {
                self.control.send(ControlRequest::SetUp)
            }
            // The server is a proxy in front of a Cluster, so stop sending batches.
            ScriptReply::Refused(text) if has_reason(text, "CROSSSLOT") => {
                self.is_sharded.store(true, Ordering::Release);
                self.allow_batches(false);
            }
            ScriptReply::Returned(returned) if returned.is_unmarked() => {
                self.control.send(ControlRequest::SetUp)
            }
            ScriptReply::ProtocolError(_) => self.control.send(ControlRequest::Close),
            ScriptReply::Returned(_) | ScriptReply::Refused(_) => {}
        }
    }

    /// Requests a new session setup to reload the scripts. The setup reads the ids first, because
    /// the server process may have changed.
    pub(crate) fn on_missing_script(&self) {
        self.set_echo_script(None);
        self.lacks_script.store(true, Ordering::Release);
        self.control.send(ControlRequest::SetUp);
    }

    /// Whether the server has replied `NOSCRIPT`, and no session setup has started reloading the
    /// scripts yet.
    pub(crate) fn lacks_script(&self) -> bool {
        self.lacks_script.load(Ordering::Acquire)
    }

    /// Returns whether the server has replied NOSCRIPT since the last call of this function.
    pub(crate) fn take_missing_script(&self) -> bool {
        self.lacks_script.swap(false, Ordering::AcqRel)
    }

    /// Closes the connection and fails all pending requests. Operations that are still waiting for
    /// their batch are never sent. Only the first reason is kept.
    pub(crate) fn close(&self, why: Fault) {
        let mut output = lock(&self.output);
        let was_closed = self.closed.set(why.clone()).is_err();
        if was_closed {
            return;
        }

        let stream = output.stream.take();
        let queue = std::mem::take(&mut output.queue);

        // Unlock the output before running the callbacks, because they may send new requests.
        drop(output);
        drop(stream);
        queue.fail_all(&why);
        self.closing.notify_waiters();
    }

    /// Why the connection ended, or `None` if it is still open.
    pub(crate) fn end(&self) -> Option<&Fault> {
        self.closed.get()
    }

    /// Completes when the connection has ended, and returns the reason.
    pub(crate) async fn ended(&self) -> Fault {
        loop {
            // Created before the check, so that a close in between is not missed.
            let closing = self.closing.notified();
            if let Some(why) = self.end() {
                return why.clone();
            }
            closing.await;
        }
    }

    /// Whether any request still lacks its reply, even if its caller has given up.
    pub(crate) fn has_pending(&self) -> bool {
        !lock(&self.output).queue.is_empty()
    }

    /// The number of replies so far.
    pub(crate) fn replies(&self) -> u64 {
        self.replies.load(Ordering::Acquire)
    }

    /// The error with which the server refused to load scripts, if it did. This happens when it is
    /// out of memory.
    pub(crate) fn script_refusal(&self) -> Option<Fault> {
        lock(&self.script_refusal).clone()
    }

    /// Records the result of loading a script.
    pub(crate) fn set_script_refusal(&self, refusal: Option<Fault>) {
        *lock(&self.script_refusal) = refusal;
    }

    /// Sends a command, and turns an error reply into a `Fault`. Every failure has
    /// `Effect::None`, even if the command may have run. A caller that depends on the effect must
    /// correct it.
    pub(crate) fn command(
        &self,
        name: &'static str,
        arguments: Vec<Value>,
    ) -> BoxFuture<'_, Result<Resp3Frame, Fault>> {
        Box::pin(async move { self.call(name, arguments).await.of_command(name, self.replies() == 0) })
    }
}

impl Outcome {
    /// Converts the outcome of the command `name` into a result. Every failure has `Effect::None`,
    /// even if the command may have run. `is_first` means that the server has never replied on this
    /// connection.
    pub(crate) fn of_command(self, name: &str, is_first: bool) -> Result<Resp3Frame, Fault> {
        match self {
            Self::Replied(frame) => match reply::error(&frame) {
                None => Ok(frame),
                Some(text) => Err(refused_command(name, &text)),
            },
            Self::NotSent(failure) => Err(failure),
            Self::Lost(why) if is_first => Err(closed_early(&format!("no reply to {name}: {why}"))),
            // The server has replied before, so leave out the hint that it may not be Redis.
            Self::Lost(why) => {
                let detail = format!("the connection ended before the reply to {name}: {why}");
                Err(Fault::not_applied(NodeErrorKind::Unreachable, detail))
            }
            Self::GivenUp(waited) => Err(Fault::not_applied(
                NodeErrorKind::Timeout,
                format!("no reply to {name} within {waited:.1?}"),
            )),
        }
    }
}

impl fmt::Debug for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connection").field("closed", &self.closed).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;
