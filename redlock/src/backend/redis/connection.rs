//! The connection for votes, and for all that its server is judged by.
//!
//! Commands go out in order, and replies come back in that order. The caller writes its command to the socket
//! itself, in its own thread, which saves waking another one. A [`Reader`] on the library's I/O thread takes the
//! replies and hands each to whoever waits for it. Nobody else has to run for that.
//!
//! A connection is used once. When it breaks, every request on it fails, and nothing is repeated.

mod encoded;
#[cfg(fuzzing)]
pub mod fuzz;
mod queue;
mod reader;
mod resp;

use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use fred::interfaces::Resp3Frame;
use fred::types::Value;
use tokio::io::AsyncWrite as _;
use tokio::sync::{Notify, oneshot};

use super::config::RedisConfig;
use super::failure::{closed_early, is_for, refused_command};
use super::reply::{self, ScriptReply};
use super::scripts::{Hashes, Script};
use crate::backend::common::dial::{Dialer, Stream, WriteHalf};
use crate::backend::common::failure::Failure;
use crate::backend::common::lock;
use crate::backend::common::reconnect::{Control, ControlRequest};
use crate::env::{Env, Process, when_idle};
use crate::id::Instant;
use crate::node::NodeErrorKind;
pub(super) use encoded::Encoded;
use queue::{Awaited, SendQueue};
pub(super) use queue::{MAX_PENDING, Waiting};
pub(super) use reader::Reader;

/// The socket at which a server was reached.
#[derive(Debug, Clone)]
pub(super) enum Peer {
    Tcp(SocketAddr),
    Unix(PathBuf),
}

/// A connection to one server.
pub(super) struct Connection {
    env: Arc<dyn Env>,
    process: Process,
    pub(super) peer: Peer,
    /// The server has accepted a login, so NOAUTH means that the login has expired.
    is_logged_in: AtomicBool,
    output: Mutex<Output>,
    /// The reader has to send what was collected, or to write what the socket did not take.
    flush_needed: Notify,
    /// The reader has to start the timer of a request.
    timer_needed: Notify,
    /// A flush was deferred to a caller's thread. The reader does it if that thread is blocked.
    flush_deferred: Notify,
    /// How many answers have come; tells a slow server from a silent one.
    answered: AtomicU64,
    /// Why the server refused the last script, if it did.
    script_refusal: Mutex<Option<Failure>>,
    /// Why it ended.
    closed: OnceLock<Failure>,
    closing: Notify,
    pub(super) control: Control,
}

struct Output {
    /// `None`: it is closed.
    stream: Option<WriteHalf>,
    unsent: Vec<u8>,
    /// How much of `unsent` was written.
    written: usize,
    /// The socket takes nothing now. The reader writes the rest as soon as it can.
    is_blocked: bool,
    /// The time at which the reader next checks for timeouts.
    timer_at: Option<Instant>,
    queue: SendQueue,
}

/// How a request ended.
#[derive(Debug)]
pub(super) enum Outcome<T = Resp3Frame> {
    /// The server answered; the answer may be an error.
    Answered(T),
    /// It was not sent: the connection had ended, or too many are waiting already.
    NotSent(Failure),
    /// It may have been sent, and the connection ended without an answer.
    Lost(String),
    /// There was no answer in this time.
    GivenUp(Duration),
}

/// Connects, with TLS if that is configured. Does not log in.
pub(super) async fn open(
    config: &RedisConfig,
    dialer: &Dialer,
) -> Result<(Arc<Connection>, Reader), Failure> {
    if let Some(path) = &config.socket {
        return Ok(Connection::new(dialer, dialer.open_unix(path).await?, Peer::Unix(path.clone())));
    }
    let (stream, address) = dialer.open(&config.endpoint()).await?;
    Ok(Connection::new(dialer, stream, Peer::Tcp(address)))
}

impl Connection {
    pub(super) fn new(dialer: &Dialer, stream: Stream, peer: Peer) -> (Arc<Self>, Reader) {
        let (input, stream) = stream.split();
        let output = Output {
            stream: Some(stream),
            unsent: Vec::new(),
            written: 0,
            is_blocked: false,
            timer_at: None,
            queue: SendQueue::default(),
        };
        let connection = Arc::new(Self {
            env: Arc::clone(&dialer.env),
            peer,
            is_logged_in: AtomicBool::new(false),
            process: Process::current(),
            output: Mutex::new(output),
            flush_needed: Notify::new(),
            timer_needed: Notify::new(),
            flush_deferred: Notify::new(),
            answered: AtomicU64::new(0),
            script_refusal: Mutex::default(),
            closed: OnceLock::new(),
            closing: Notify::new(),
            control: Control::default(),
        });
        let reader = Reader::new(Arc::clone(&connection), input, dialer.access.tls.is_some());
        (connection, reader)
    }

    pub(super) fn on_login(&self) {
        self.is_logged_in.store(true, Ordering::Release);
    }

    /// Sends a command at the first poll, behind all earlier requests.
    pub(super) async fn call(&self, command: &'static str, arguments: Vec<Value>) -> Outcome {
        if lock(&self.output).queue.is_full() {
            return Outcome::NotSent(too_many());
        }
        self.call_unbounded(command, arguments).await
    }

    /// The same, however many requests wait.
    pub(super) async fn call_unbounded(&self, command: &'static str, arguments: Vec<Value>) -> Outcome {
        let (sender, receiver) = oneshot::channel();
        match self.output() {
            Ok(mut output) => {
                let sent = Awaited::Command(sender);
                let flush_needed = output.send(self.env.now(), command, &arguments, sent);
                self.wake_writer(output, flush_needed);
            }
            Err(why) => return Outcome::NotSent(why),
        }
        drop(arguments);
        // The reader drops nothing without a word.
        receiver.await.unwrap_or_else(|_| Outcome::Lost(String::new()))
    }

    /// Calls a script that is about no name.
    pub(super) async fn call_script(&self, arguments: Vec<Value>) -> Outcome<ScriptReply> {
        match self.call("EVALSHA", arguments).await {
            Outcome::Answered(frame) => {
                let reply = ScriptReply::of_one(&frame);
                self.handle(&reply);
                Outcome::Answered(reply)
            }
            Outcome::NotSent(why) => Outcome::NotSent(why),
            Outcome::Lost(why) => Outcome::Lost(why),
            Outcome::GivenUp(waited) => Outcome::GivenUp(waited),
        }
    }

    /// Runs an operation on the keys of a name, behind all earlier requests. It goes out at once, or together
    /// with others.
    pub(super) fn request(self: &Arc<Self>, hashes: &Hashes, operation: &Encoded, waiting: Waiting) {
        let mut output = match self.output() {
            Ok(output) if output.queue.is_full() => {
                drop(output);
                return waiting.end(Outcome::NotSent(too_many()));
            }
            Ok(output) => output,
            Err(why) => return waiting.end(Outcome::NotSent(why)),
        };
        // A batch reads the clock once.
        let now = output.queue.collecting_since().unwrap_or_else(|| self.env.now());
        let give_up_at = waiting.give_up_at;
        let waiting = waiting.since(now);
        // A leave follows a release, and wakes the next waiter.
        let is_urgent = operation.script() == Script::Leave && output.queue.can_pipeline(now);
        let flush_needed = if is_urgent || output.queue.is_free(now) {
            let Output { queue, unsent, .. } = &mut *output;
            queue.encode_alone(hashes, operation, unsent);
            queue.sent(now, Awaited::Alone(waiting));
            output.try_write()
        } else {
            // The first finds somebody to send them all. Without room, they go out with the reply that makes some.
            let is_first = !output.queue.has_collected();
            output.queue.collect(hashes, operation, waiting);
            is_first && output.queue.has_room() && !(output.queue.is_busy(now) && self.send_when_idle())
        };
        if give_up_at.is_some_and(|at| output.timer_at.is_none_or(|timer| at < timer)) {
            output.timer_at = give_up_at;
            self.timer_needed.notify_one();
        }
        self.wake_writer(output, flush_needed);
    }

    /// Leaves it to the caller's thread to send what is collected, once its other tasks have added their requests. Says
    /// whether it has a runtime for that.
    fn send_when_idle(self: &Arc<Self>) -> bool {
        let connection = Arc::clone(self);
        let is_deferred = when_idle(move || {
            // In a forked child the socket is the parent's.
            if !connection.process.was_left() {
                connection.send_collected();
            }
        });
        if is_deferred {
            self.flush_deferred.notify_one();
        }
        is_deferred
    }

    fn send_collected(&self) {
        let mut output = lock(&self.output);
        let flush_needed = output.send_collected(self.env.now());
        self.wake_writer(output, flush_needed);
    }

    /// The output, unless the connection has ended. It stays open for as long as this is locked.
    fn output(&self) -> Result<MutexGuard<'_, Output>, Failure> {
        let output = lock(&self.output);
        match self.closed.get() {
            Some(why) => Err(why.clone()),
            None => Ok(output),
        }
    }

    fn wake_writer(&self, output: MutexGuard<'_, Output>, flush_needed: bool) {
        drop(output);
        if flush_needed {
            self.flush_needed.notify_one();
        }
    }

    /// Says whether requests may be sent in batches. A member of a Cluster only accepts keys of one slot.
    pub(super) fn allow_batches(&self, allow: bool) {
        lock(&self.output).queue.allow_batches(allow);
    }

    /// Sets the connection up again, or closes it, if a reply requires that.
    fn handle(&self, reply: &ScriptReply) {
        match reply {
            // The process is another one, or has become a replica.
            ScriptReply::Refused(text) if is_for(text, "NOSCRIPT") || is_for(text, "READONLY") => {
                self.control.ask(ControlRequest::SetUp);
            }
            // A proxy had hidden that this is a Cluster.
            ScriptReply::Refused(text) if is_for(text, "CROSSSLOT") => self.allow_batches(false),
            ScriptReply::Answer(answer) if answer.is_unmarked() => self.control.ask(ControlRequest::SetUp),
            // An answer that does not fit puts all later ones in doubt.
            ScriptReply::ProtocolError(_) => self.control.ask(ControlRequest::Close),
            ScriptReply::Answer(_) | ScriptReply::Refused(_) => {}
        }
    }

    /// Ends every request on the connection. Collected ones are never sent. The first reason stays.
    pub(super) fn close(&self, why: Failure) {
        let mut output = lock(&self.output);
        if self.closed.set(why.clone()).is_err() {
            return;
        }
        let stream = output.stream.take();
        let (sent, collected) = output.queue.take_all();
        drop(output);
        drop(stream);
        sent.for_each(|sent| sent.lose(&why.detail));
        collected.for_each(|waiting| waiting.end(Outcome::NotSent(why.clone())));
        self.closing.notify_waiters();
    }

    /// Why it ended, if it has.
    pub(super) fn end(&self) -> Option<&Failure> {
        self.closed.get()
    }

    /// Completes when it has ended.
    pub(super) async fn ended(&self) -> Failure {
        loop {
            // Made before the look, so that a close in between is not missed.
            let closing = self.closing.notified();
            if let Some(why) = self.end() {
                return why.clone();
            }
            closing.await;
        }
    }

    pub(super) fn is_waited_for(&self) -> bool {
        !lock(&self.output).queue.is_empty()
    }

    /// How many answers have come.
    pub(super) fn answered(&self) -> u64 {
        self.answered.load(Ordering::Acquire)
    }

    /// Why the server takes no scripts, if it does not: its memory is full.
    pub(super) fn refuses_scripts(&self) -> Option<Failure> {
        lock(&self.script_refusal).clone()
    }

    /// What came of giving it a script.
    pub(super) fn note_script(&self, refusal: Option<Failure>) {
        *lock(&self.script_refusal) = refusal;
    }

    /// A command whose effect does not matter.
    pub(super) async fn command(
        &self,
        name: &'static str,
        arguments: Vec<Value>,
    ) -> Result<Resp3Frame, Failure> {
        self.call(name, arguments).await.of_command(name, self.answered() == 0)
    }
}

impl Outcome {
    /// Of a command whose effect does not matter. `is_first`: the server has never answered on this connection.
    pub(super) fn of_command(self, name: &str, is_first: bool) -> Result<Resp3Frame, Failure> {
        match self {
            Self::Answered(frame) => match reply::error(&frame) {
                None => Ok(frame),
                Some(text) => Err(refused_command(name, &text)),
            },
            Self::NotSent(failure) => Err(failure),
            Self::Lost(why) if is_first => Err(closed_early(&format!("no reply to {name}: {why}"))),
            // The server has answered before, so it is a Redis.
            Self::Lost(why) => {
                let detail = format!("the connection ended before the reply to {name}: {why}");
                Err(Failure::new(NodeErrorKind::Unreachable, detail))
            }
            Self::GivenUp(waited) => {
                Err(Failure::new(NodeErrorKind::Timeout, format!("no reply to {name} within {waited:.1?}")))
            }
        }
    }
}

impl Output {
    /// Sends a command. Says whether the reader has to write a rest.
    fn send(&mut self, now: Instant, command: &str, arguments: &[Value], awaited: Awaited) -> bool {
        self.queue.sent(now, awaited);
        resp::encode(&mut self.unsent, command, arguments);
        self.try_write()
    }

    /// Sends what was collected. Says whether the reader has to write a rest.
    fn send_collected(&mut self, now: Instant) -> bool {
        self.queue.send_batches(now, &mut self.unsent) && self.try_write()
    }

    /// Writes what the socket takes now. Says whether the reader has to write a rest.
    fn try_write(&mut self) -> bool {
        // The caller need not be woken. The reader tries again with a waker of its own, and finds an error
        // again, too.
        !self.is_blocked
            && !matches!(self.write(&mut Context::from_waker(Waker::noop())), Poll::Ready(Ok(())))
    }

    /// Writes all that is unsent. It stays blocked until this has succeeded.
    fn write(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Some(stream) = &mut self.stream else { return Poll::Ready(Ok(())) };
        self.is_blocked = true;
        while let Some(rest) = self.unsent.get(self.written..).filter(|rest| !rest.is_empty()) {
            match ready!(Pin::new(&mut *stream).poll_write(context, rest))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                more => self.written += more,
            }
        }
        self.unsent.clear();
        self.written = 0;
        ready!(Pin::new(stream).poll_flush(context))?;
        self.is_blocked = false;
        Poll::Ready(Ok(()))
    }
}

fn too_many() -> Failure {
    let detail = format!("{MAX_PENDING} requests are waiting for this node's replies already");
    Failure::new(NodeErrorKind::Overloaded, detail)
}

impl fmt::Debug for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connection").field("closed", &self.closed).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;
