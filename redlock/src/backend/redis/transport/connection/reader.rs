//! Reads the replies and runs their callbacks.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::vec::Drain;

use fred::interfaces::Resp3Frame;
use futures::future::{Either, join3, select};
use tokio::io::AsyncReadExt as _;

use super::errors::{self, End};
use super::matching::{Arrival, Awaited, Mismatch, Sent};
use super::queue::Waiting;
use super::{Connection, Flush, Outcome, resp};
use crate::backend::connection::dial::ReadHalf;
use crate::backend::redis::codec::failure::{has_reason, server_error};
use crate::backend::redis::codec::reply;
use crate::backend::redis::codec::script_reply::ScriptReply;
use crate::backend::redis::codec::script_reply::batch::of_batch;
use crate::env::lock;
use crate::id::Instant;
use crate::node::NodeErrorKind;

/// The initial capacity of the input buffer. It grows for a longer reply, up to
/// [`resp::MAX_REPLY_BYTES`].
const READ_BUFFER_BYTES: usize = 16 * 1_024;

/// The reading side of a connection. Replies are only processed while [`run`](Self::run) is being
/// polled.
pub(crate) struct Reader {
    connection: Arc<Connection>,
    input: ReadHalf,
    has_tls: bool,
}

impl Reader {
    pub(super) fn new(connection: Arc<Connection>, input: ReadHalf, has_tls: bool) -> Self {
        Self { connection, input, has_tls }
    }

    /// Reads replies until the connection ends, and then closes it. `on_clock` is called with each
    /// reading of the server's clock, in microseconds, and the time at which its request was sent.
    pub(crate) async fn run(mut self, on_clock: impl Fn(u64, Instant)) {
        let connection = Arc::clone(&self.connection);
        let duties = pin!(join3(
            connection.flush_on_demand(),
            connection.flush_overdue(),
            connection.expire_operations()
        ));

        let end = match select(pin!(self.deliver(on_clock)), duties).await {
            Either::Left((Err(end), _)) => end,
            Either::Left((Ok(never), _)) => never,
            Either::Right((never, _)) => never.0,
        };

        connection.close(errors::of_end(&connection, end, self.has_tls));
    }

    /// Decodes replies, and passes each one to its caller as soon as it is proven.
    async fn deliver(&mut self, on_clock: impl Fn(u64, Instant)) -> Result<!, End> {
        let mut input = Vec::with_capacity(READ_BUFFER_BYTES);
        let mut proven = Vec::new();
        let mut operations = Vec::new();

        loop {
            let received = self.input.read_buf(&mut input).await.map_err(End::Broken)?;
            if received == 0 {
                return Err(End::Closed);
            }

            let mut decoded = 0;
            while let Some((frame, length)) = resp::decode(&input[decoded..]).map_err(End::Malformed)? {
                decoded += length;
                if self.connection.shows_expired_login(&frame) {
                    return Err(End::LoginExpired);
                }

                // Match and dispatch in separate steps, because callbacks must not run while
                // `receive` has the output locked.
                self.connection.receive(frame, &mut proven, &mut operations).map_err(End::Mismatch)?;
                let mut operations = operations.drain(..);
                for (sent, frame) in proven.drain(..) {
                    self.connection.dispatch(sent, &mut operations, frame, &on_clock);
                }
            }
            input.drain(..decoded);

            // A long, incomplete reply is decoded from the start after each read, so yield to avoid
            // starving the other nodes.
            if input.len() >= READ_BUFFER_BYTES {
                tokio::task::yield_now().await;
            }
        }
    }
}

impl Connection {
    /// Matches a reply. Moves all calls whose replies are now proven to `proven`, and their
    /// operations to `operations`.
    fn receive(
        &self,
        frame: Resp3Frame,
        proven: &mut Vec<(Sent, Resp3Frame)>,
        operations: &mut Vec<Waiting>,
    ) -> Result<(), Mismatch> {
        self.replies.fetch_add(1, Ordering::AcqRel);
        let mut output = lock(&self.output);

        // If the server cannot run `echo.lua`, use unknown commands as echoes for a while.
        let is_echo =
            output.queue.sent.expected().is_some_and(|sent| matches!(sent.awaited, Awaited::ScriptEcho));
        if is_echo && reply::error(&frame).is_some_and(|text| !ends_by_itself(&text)) {
            output.pause_echo_script(self.env.now());
        }

        match output.queue.sent.receive(frame)? {
            Arrival::Proven => output.queue.take_proven(proven, operations),
            Arrival::Held => {}
            Arrival::NeedsEcho => {
                output.append_error_echo(self.env.now());
                drop(output);
                self.flusher.arrange(Flush::ByReader);
            }
        }
        Ok(())
    }

    /// Passes a proven reply to its recipients. For lock operations, those are taken from the front
    /// of `operations`.
    fn dispatch(
        &self,
        sent: Sent,
        operations: &mut Drain<'_, Waiting>,
        frame: Resp3Frame,
        on_clock: impl Fn(u64, Instant),
    ) {
        match sent.awaited {
            Awaited::ScriptEcho | Awaited::ErrorEcho => {}
            // The send fails if the caller has gone.
            Awaited::Command(sender) => drop(sender.send(Outcome::Replied(frame))),
            Awaited::Alone => {
                let reply = ScriptReply::of_one(&frame);
                self.record_clock(reply.clock(), sent.at, on_clock);
                self.handle(&reply);

                if let Some(waiting) = operations.next() {
                    waiting.end(Outcome::Replied(reply));
                }
            }
            Awaited::Batch(size) => {
                let batch = of_batch(&frame, size);
                self.record_clock(batch.clock, sent.at, on_clock);
                for reply in &batch.each {
                    self.handle(reply);
                }

                for (reply, waiting) in batch.each.into_iter().zip(operations) {
                    waiting.end(Outcome::Replied(reply));
                }
            }
        }
    }

    /// Stores a reply's clock reading as the base for later calls, and passes it to `on_clock`.
    fn record_clock(&self, clock: Option<u64>, sent_at: Instant, on_clock: impl Fn(u64, Instant)) {
        let Some(clock) = clock else { return };

        // Subtract one, because an offset of 0 from the base means that the script did not read the
        // clock.
        self.base.store(clock.saturating_sub(1), Ordering::Relaxed);
        on_clock(clock, sent_at);
    }
}

/// Whether the error is temporary, like `BUSY` or `LOADING`, so that the script will work again
/// without a new session setup.
fn ends_by_itself(refusal: &str) -> bool {
    server_error(refusal) == Some(NodeErrorKind::NotReady) && !has_reason(refusal, "NOSCRIPT")
}
