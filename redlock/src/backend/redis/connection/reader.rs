//! Reads the replies and runs their callbacks. Also ends the requests that time out.

use std::convert::Infallible;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::vec::Drain;

use fred::interfaces::Resp3Frame;
use futures::future::{Either, join3, select};
use tokio::io::AsyncReadExt as _;

use super::queue::{Awaited, Sent, Waiting};
use super::{Connection, Outcome, resp};
use crate::backend::common::dial::ReadHalf;
use crate::backend::common::failure::Failure;
use crate::backend::redis::failure::{closed_early, is_closed, is_for, not_redis, of_io};
use crate::backend::redis::reply::{self, ScriptReply};
use crate::env::lock;
use crate::id::Instant;
use crate::node::NodeErrorKind;

/// The room for replies. It grows for a longer one, up to [`resp::LARGEST`].
const READ_AT_ONCE: usize = 16 * 1_024;

/// The reading side of a connection, which works for as long as [`run`](Self::run) does.
pub(in super::super) struct Reader {
    connection: Arc<Connection>,
    input: ReadHalf,
    has_tls: bool,
}

/// Why nothing more is read.
enum End {
    Closed,
    LoginExpired,
    Broken(io::Error),
    Nonsense(&'static str),
}

impl Reader {
    pub(super) fn new(connection: Arc<Connection>, input: ReadHalf, has_tls: bool) -> Self {
        Self { connection, input, has_tls }
    }

    /// Reads until the connection ends, and closes it then. `on_clock` gets the server's clock, in microseconds,
    /// with the time at which the request was sent.
    pub(in super::super) async fn run(mut self, on_clock: impl Fn(u64, Instant)) {
        let connection = Arc::clone(&self.connection);
        let duties =
            pin!(join3(connection.flush_on_demand(), connection.flush_overdue(), connection.give_up()));
        let end = match select(pin!(self.deliver(on_clock)), duties).await {
            Either::Left((Err(End::Broken(error)), _)) if is_closed(&error) && connection.replies() > 0 => {
                End::Closed
            }
            Either::Left((Err(end), _)) => end,
            Either::Left((Ok(never), _)) => match never {},
            Either::Right((never, _)) => match never.0 {},
        };
        connection.close(match end {
            End::Nonsense(why) => not_redis(why),
            End::Closed if connection.replies() == 0 => closed_early("no reply to any request"),
            End::Closed => Failure::new(NodeErrorKind::Unreachable, "the server closed the connection"),
            End::Broken(error) => of_io(&error, self.has_tls),
            End::LoginExpired => {
                Failure::new(NodeErrorKind::Unreachable, "the login has expired (NOAUTH); logging in again")
            }
        });
    }

    async fn deliver(&mut self, on_clock: impl Fn(u64, Instant)) -> Result<Infallible, End> {
        let mut input = Vec::with_capacity(READ_AT_ONCE);
        let mut operations = Vec::new();
        loop {
            if self.input.read_buf(&mut input).await.map_err(End::Broken)? == 0 {
                return Err(End::Closed);
            }
            let mut read = 0;
            while let Some((frame, length)) = resp::decode(&input[read..]).map_err(End::Nonsense)? {
                read += length;
                if reply::error(&frame).is_some_and(|text| is_for(&text, "NOAUTH"))
                    && self.connection.is_logged_in.load(Ordering::Acquire)
                {
                    return Err(End::LoginExpired);
                }
                let sent = self.connection.take_oldest(&mut operations);
                let sent = sent.ok_or(End::Nonsense("it sent an unsolicited reply"))?;
                self.connection.dispatch(sent, operations.drain(..), frame, &on_clock);
            }
            input.drain(..read);
            if input.len() >= READ_AT_ONCE {
                // A long reply is decoded again after each read, which must not hold up the other nodes.
                tokio::task::yield_now().await;
            }
        }
    }
}

impl Connection {
    /// Takes the call that a reply belongs to, and moves its operations to `operations`.
    fn take_oldest(&self, operations: &mut Vec<Waiting>) -> Option<Sent> {
        let oldest = lock(&self.output).queue.take_oldest(operations);
        self.replies.fetch_add(1, Ordering::AcqRel);
        oldest
    }

    fn dispatch(
        &self,
        sent: Sent,
        mut operations: Drain<'_, Waiting>,
        frame: Resp3Frame,
        on_clock: impl Fn(u64, Instant),
    ) {
        match sent.awaited {
            // The send fails if the caller has gone.
            Awaited::Command(sender) => drop(sender.send(Outcome::Replied(frame))),
            Awaited::Alone => {
                let reply = ScriptReply::of_one(&frame);
                if let ScriptReply::Returned(returned) = &reply {
                    returned.clock.into_iter().for_each(|clock| on_clock(clock, sent.at));
                }
                self.handle(&reply);
                if let Some(waiting) = operations.next() {
                    waiting.end(Outcome::Replied(reply));
                }
            }
            Awaited::Batch(size) => {
                let batch = reply::of_batch(&frame, size);
                batch.clock.into_iter().for_each(|clock| on_clock(clock, sent.at));
                batch.each.iter().for_each(|reply| self.handle(reply));
                operations.zip(batch.each).for_each(|(waiting, reply)| waiting.end(Outcome::Replied(reply)));
            }
        }
    }

    /// Runs the callbacks of operations that time out.
    async fn give_up(&self) -> Infallible {
        loop {
            let timer = lock(&self.output).queue.reset_timer();
            let Some(at) = timer else {
                self.timer_needed.notified().await;
                continue;
            };
            // A new request may have a shorter timeout.
            select(self.env.sleep_until(at), pin!(self.timer_needed.notified())).await;
            let now = self.env.now();
            let late = lock(&self.output).queue.take_late(now);
            late.into_iter().for_each(|(callback, waited)| callback.call(Outcome::GivenUp(waited)));
        }
    }
}
