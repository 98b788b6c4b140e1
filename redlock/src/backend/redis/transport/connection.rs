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
mod errors;
mod flush;
#[cfg(fuzzing)]
pub mod fuzz;
mod matching;
mod open;
mod output;
mod queue;
mod reader;
mod recovery;
mod resp;
mod timeouts;

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use fred::bytes_utils::Str;
use fred::interfaces::Resp3Frame;
use fred::types::Value;
use futures::future::BoxFuture;
use tokio::sync::{Notify, oneshot};

use crate::backend::connection::dial::{Dialer, Stream};
use crate::backend::connection::reconnect::Control;
use crate::backend::fault::Fault;
use crate::backend::redis::codec::operation::Operation;
use crate::backend::redis::codec::reply;
use crate::backend::redis::codec::script_call::ScriptCall;
use crate::backend::redis::codec::script_reply::ScriptReply;
use crate::backend::redis::codec::scripts::Hashes;
use crate::backend::redis::node::callback::Callback;
use crate::env::{Env, lock};
use crate::id::{Instant, LockName};
use flush::{Flush, Flusher};
use matching::{Awaited, Proof};
pub(crate) use open::{open, reacts_anew};
use output::Output;
pub(crate) use queue::MAX_PENDING;
use queue::Waiting;
pub(crate) use reader::Reader;
use recovery::Condition;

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
    condition: Condition,
    output: Mutex<Output>,
    flusher: Flusher,
    /// Notifies the reader that a request has an earlier timeout than all others.
    timer_needed: Notify,
    /// The number of replies so far. Distinguishes a slow server from a silent one.
    replies: AtomicU64,
    /// The server's clock in the latest script reply, minus one microsecond. Later scripts return
    /// their clock as an offset from this value.
    base: AtomicU64,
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

impl Connection {
    pub(crate) fn new(dialer: &Dialer, stream: Stream, peer: Peer) -> (Arc<Self>, Reader) {
        let (input, stream) = stream.split();
        let connection = Arc::new_cyclic(|connection| Self {
            env: Arc::clone(&dialer.env),
            peer,
            condition: Condition::default(),
            output: Mutex::new(Output::new(stream)),
            flusher: Flusher::new(connection.clone()),
            timer_needed: Notify::new(),
            replies: AtomicU64::new(0),
            base: AtomicU64::new(0),
            closed: OnceLock::new(),
            closing: Notify::new(),
            control: Control::default(),
        });
        let reader = Reader::new(Arc::clone(&connection), input, dialer.access.tls.is_some());
        (connection, reader)
    }

    /// Sends a command when first polled, after the requests that were already sent.
    pub(crate) async fn call(&self, command: &'static str, arguments: Vec<Value>) -> Outcome {
        if let Some(why) = self.refusal(&lock(&self.output)) {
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
            if let Some(why) = self.refusal(&lock(&self.output)) {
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
        {
            // The connection cannot be closed while the output is locked.
            let mut output = lock(&self.output);
            if let Some(why) = self.closed.get() {
                return Outcome::NotSent(why.clone());
            }
            append(&mut output, now, Awaited::Command(sender));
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
        let mut output = lock(&self.output);
        if let Some(why) = self.refusal(&output) {
            drop(output);
            return callback.call(Outcome::NotSent(why));
        }

        // One reading of the clock serves a whole batch.
        let now = output.queue.collecting_since().unwrap_or_else(|| self.env.now());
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

    /// Sends the collected batches now.
    pub(crate) fn send_collected(&self) {
        let now = self.env.now();
        let flush = lock(&self.output).send_collected(now);
        self.flusher.arrange(flush);
    }

    /// Why no further request may be sent: the connection has ended, or too many are pending. The
    /// connection cannot be closed while `output` is locked.
    #[inline]
    fn refusal(&self, output: &Output) -> Option<Fault> {
        if let Some(why) = self.closed.get() {
            return Some(why.clone());
        }
        output.queue.is_full().then(errors::overloaded)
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
            Self::Replied(frame) if reply::error(&frame).is_none() => Ok(frame),
            failed => Err(errors::of_command(failed, name, is_first)),
        }
    }
}

#[cfg(test)]
mod tests;
