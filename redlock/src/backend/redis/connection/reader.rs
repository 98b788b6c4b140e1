//! Reads the replies, and hands each to whoever waits for it.

use std::convert::Infallible;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use fred::interfaces::Resp3Frame;
use futures::future::{Either, join3, select};
use tokio::io::AsyncReadExt as _;

use super::queue::{Awaited, Sent};
use super::{Connection, Outcome, resp};
use crate::backend::common::dial::ReadHalf;
use crate::backend::common::failure::Failure;
use crate::backend::common::lock;
use crate::backend::redis::failure::{closed_early, is_closed, is_for, not_redis, of_io};
use crate::backend::redis::reply::{self, ScriptReply};
use crate::id::Instant;
use crate::node::NodeErrorKind;

/// The room for replies. It grows for a longer one, up to [`resp::LARGEST`].
const READ_AT_ONCE: usize = 16 * 1_024;

/// How long a request waits at most for a caller that was to send it.
const MAX_DEFERRAL: Duration = Duration::from_millis(2);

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
    /// with the time at which the question was sent.
    pub(in super::super) async fn run(mut self, on_clock: impl Fn(u64, Instant)) {
        let connection = Arc::clone(&self.connection);
        let duties =
            pin!(join3(connection.flush_on_demand(), connection.flush_overdue(), connection.give_up()));
        let end = match select(pin!(self.deliver(on_clock)), duties).await {
            Either::Left((Err(End::Broken(error)), _)) if is_closed(&error) && connection.answered() > 0 => {
                End::Closed
            }
            Either::Left((Err(end), _)) => end,
            Either::Left((Ok(never), _)) => match never {},
            Either::Right((never, _)) => match never.0 {},
        };
        connection.close(match end {
            End::Nonsense(why) => not_redis(why),
            End::Closed if connection.answered() == 0 => closed_early("no reply to any request"),
            End::Closed => Failure::new(NodeErrorKind::Unreachable, "the server closed the connection"),
            End::Broken(error) => of_io(&error, self.has_tls),
            End::LoginExpired => {
                Failure::new(NodeErrorKind::Unreachable, "the login has expired (NOAUTH); logging in again")
            }
        });
    }

    async fn deliver(&mut self, on_clock: impl Fn(u64, Instant)) -> Result<Infallible, End> {
        let mut input = Vec::with_capacity(READ_AT_ONCE);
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
                let sent = self.connection.take_answered();
                let sent = sent.ok_or(End::Nonsense("it sent an unsolicited reply"))?;
                self.connection.dispatch(sent, frame, &on_clock);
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
    /// Who waits for the reply that has come. What has waited for room goes out first, so that the server
    /// has something to do.
    fn take_answered(&self) -> Option<Sent> {
        let mut output = lock(&self.output);
        let had_room = output.queue.has_room();
        let answered = output.queue.answered();
        let flush_needed = !had_room && output.send_collected(self.env.now());
        self.wake_writer(output, flush_needed);
        self.answered.fetch_add(1, Ordering::AcqRel);
        answered
    }

    fn dispatch(&self, sent: Sent, frame: Resp3Frame, on_clock: impl Fn(u64, Instant)) {
        match sent.awaited {
            // It fails if nobody waits any more.
            Awaited::Command(sender) => drop(sender.send(Outcome::Answered(frame))),
            Awaited::Alone(waiting) => {
                let reply = ScriptReply::of_one(&frame);
                if let ScriptReply::Answer(answer) = &reply {
                    answer.clock.into_iter().for_each(|clock| on_clock(clock, sent.at));
                }
                self.handle(&reply);
                waiting.end(Outcome::Answered(reply));
            }
            Awaited::Batch(all) => {
                let batch = reply::of_batch(&frame, all.len());
                batch.clock.into_iter().for_each(|clock| on_clock(clock, sent.at));
                batch.each.iter().for_each(|reply| self.handle(reply));
                let each = all.into_iter().zip(batch.each);
                each.for_each(|(waiting, reply)| waiting.end(Outcome::Answered(reply)));
            }
        }
    }

    /// Sends what was collected, and writes what the socket did not take at once.
    async fn flush_on_demand(&self) -> Infallible {
        loop {
            self.flush_needed.notified().await;
            lock(&self.output).send_collected(self.env.now());
            let written = std::future::poll_fn(|context| lock(&self.output).write(context)).await;
            if written.is_err() {
                // Whoever reads learns why, such as a certificate that the server does not accept.
                return std::future::pending().await;
            }
        }
    }

    /// Sends what a caller has put off, in case that its thread is blocked. Renewals may wait behind it.
    async fn flush_overdue(&self) -> Infallible {
        const STEP: u64 = MAX_DEFERRAL.as_nanos() as u64;
        loop {
            self.flush_deferred.notified().await;
            // All connections look at the same moments, so that the thread wakes up once.
            self.env.sleep_until(Instant::from_nanos(self.env.now().as_nanos().next_multiple_of(STEP))).await;
            self.send_collected();
        }
    }

    /// Tells those whose time has passed.
    async fn give_up(&self) -> Infallible {
        loop {
            self.timer_needed.notified().await;
            while let Some(at) = self.next_give_up() {
                // A new request may have a shorter timeout.
                select(self.env.sleep_until(at), pin!(self.timer_needed.notified())).await;
                let late = lock(&self.output).queue.take_late(self.env.now());
                late.into_iter().for_each(|(callback, waited)| callback.call(Outcome::GivenUp(waited)));
            }
        }
    }

    /// When the next one is to be given up. `None`: the next one that is sent has to say so.
    fn next_give_up(&self) -> Option<Instant> {
        let mut output = lock(&self.output);
        let next = output.queue.next_give_up();
        output.timer_at = next;
        next
    }
}
