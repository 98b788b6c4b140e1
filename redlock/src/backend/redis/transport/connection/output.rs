//! The writing side of a connection. Its methods run under the connection's mutex, so they must not
//! wake any task. Instead, they return the [`Flush`] that the caller has to arrange.
//!
//! Only lock operations are written immediately. Commands and other scripts are buffered for the
//! reader task to write, so that the dozens sent during a session setup share one system call.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use fred::bytes_utils::Str;
use fred::types::Value;
use tokio::io::AsyncWrite as _;
use tokio::sync::oneshot;

use super::matching::{Awaited, Proof};
use super::queue::{Route, SendQueue, Waiting};
use super::{Flush, Request, resp};
use crate::backend::connection::dial::WriteHalf;
use crate::backend::redis::codec::script_call::ScriptCall;
use crate::id::Instant;

/// After the server has refused `echo.lua`, unknown commands are used as echoes for this long.
const ECHO_RETRY_PAUSE: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(super) struct Output {
    /// `None` once the connection is closed.
    pub(super) stream: Option<WriteHalf>,
    pub(super) queue: SendQueue,
    /// A command and its arguments, to be sent ahead of the next request.
    pub(super) prelude: Option<(&'static str, Vec<Value>)>,
    /// The hash of `echo.lua`, while the server is expected to run it.
    echo_script: Option<Str>,
    /// `echo.lua` is not called before this time.
    echo_paused_until: Instant,
    unsent: Vec<u8>,
    /// The number of bytes of `unsent` that were written.
    written: usize,
    /// Whether the socket cannot accept more data right now. The reader writes the rest as soon as
    /// it can.
    is_blocked: bool,
}

impl Output {
    pub(super) fn new(stream: WriteHalf) -> Self {
        Self { stream: Some(stream), ..Self::default() }
    }

    pub(super) fn set_echo_script(&mut self, hash: Option<Str>) {
        self.echo_script = hash;
        self.echo_paused_until = Instant::default();
    }

    /// Stops using `echo.lua` for a while. It is retried later, because an operator may fix the
    /// permissions, or another client may reload it.
    pub(super) fn pause_echo_script(&mut self, now: Instant) {
        self.echo_paused_until = now.saturating_add(ECHO_RETRY_PAUSE);
    }

    #[inline]
    fn append_prelude(&mut self, now: Instant) {
        if let Some(prelude) = self.prelude.take() {
            self.append_ignored(now, prelude);
        }
    }

    #[cold]
    fn append_ignored(&mut self, now: Instant, (name, arguments): (&str, Vec<Value>)) {
        let (ignored, _) = oneshot::channel();
        self.append_command(now, (name, &arguments), Proof::Echo, Awaited::Command(ignored));
    }

    /// Appends a command whose reply has no id.
    pub(super) fn append_command(
        &mut self,
        now: Instant,
        (name, arguments): (&str, &[Value]),
        proof: Proof,
        awaited: Awaited,
    ) {
        self.append_prelude(now);
        self.queue.sent(now, proof, awaited);
        resp::encode(&mut self.unsent, name, arguments);

        if matches!(proof, Proof::Echo) {
            self.append_echo(now);
        }
    }

    /// Appends a request whose reply has an id, and so proves the position of the reply before it.
    fn append_echo(&mut self, now: Instant) {
        if now < self.echo_paused_until {
            return self.append_error_echo(now);
        }
        let Some(hash) = &self.echo_script else { return self.append_error_echo(now) };

        let id = self.queue.sent.next_id();
        self.queue.sent(now, Proof::Id { id, base: 0 }, Awaited::ScriptEcho);
        resp::encode(&mut self.unsent, "EVALSHA", &[hash.clone().into(), 0.into(), id.get().into()]);
    }

    /// Appends an echo that needs no script: an unknown command, which the server quotes in its
    /// error.
    pub(super) fn append_error_echo(&mut self, now: Instant) {
        let id = self.queue.sent.next_id();
        self.queue.sent(now, Proof::Id { id, base: 0 }, Awaited::ErrorEcho);
        resp::encode(&mut self.unsent, &id.unknown_command(), &[]);
    }

    pub(super) fn append_script(&mut self, now: Instant, call: &ScriptCall, base: u64, awaited: Awaited) {
        self.append_prelude(now);
        let id_and_base = self.queue.sent_script(now, base, awaited);

        let mut encoded = resp::Call::default();
        for key in &call.keys {
            encoded.keys.push(&[key]);
        }
        encoded.values.push(&[&id_and_base, &call.packed]);
        for text in &call.texts {
            encoded.values.push(&[text.as_bytes()]);
        }

        encoded.finish(&call.hash, &[], &mut self.unsent);
    }

    pub(super) fn send_operation(
        &mut self,
        now: Instant,
        request: Request<'_>,
        base: u64,
        waiting: Waiting,
    ) -> Flush {
        self.append_prelude(now);
        match self.queue.route(request.operation.script(), now) {
            Route::Alone => {
                self.queue.send_alone(request, base, waiting, &mut self.unsent);
                self.try_write()
            }
            Route::Batch(flush) => {
                self.queue.collect(request, waiting);
                flush
            }
        }
    }

    pub(super) fn send_collected(&mut self, now: Instant) -> Flush {
        self.queue.send_batches(now, &mut self.unsent);
        self.try_write()
    }

    /// Writes as much as the socket accepts without blocking.
    fn try_write(&mut self) -> Flush {
        if self.is_blocked || self.unsent.is_empty() {
            return Flush::NotNeeded;
        }
        match self.write(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(Ok(())) => Flush::NotNeeded,
            // Let the reader retry with a real waker. If the write failed, it will hit the same
            // error.
            Poll::Ready(Err(_)) | Poll::Pending => Flush::ByReader,
        }
    }

    /// Writes all unsent bytes. `is_blocked` stays set until that has succeeded.
    pub(super) fn write(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Some(stream) = &mut self.stream else { return Poll::Ready(Ok(())) };
        self.is_blocked = true;

        while self.written < self.unsent.len() {
            let rest = &self.unsent[self.written..];
            let accepted = ready!(Pin::new(&mut *stream).poll_write(context, rest))?;
            if accepted == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            self.written += accepted;
        }
        self.unsent.clear();
        self.written = 0;

        ready!(Pin::new(stream).poll_flush(context))?;
        self.is_blocked = false;
        Poll::Ready(Ok(()))
    }
}
