//! One connection, and the requests that wait on it.
//!
//! A connection is never reopened. When it breaks, all its requests fail, and nothing is ever sent
//! twice. The replies to a pipeline are delivered together, once every expected id has arrived in
//! the right position. Replies to abandoned requests are read and discarded.
//!
//! A pipeline can ask for the statistics as of some time after its last command. All such pipelines
//! in one write share a single `stats` at its end. A server runs the commands of a connection in
//! order, so each pipeline gets the first such reading that arrives after its own replies.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};

use tokio::io::{AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::sync::{mpsc, oneshot};

use super::codec::{Command, Commands, Decoder, Pipeline, Response, SETTINGS};
use super::failure;
use super::stats::Stats;
use crate::backend::connection::dial::Stream;
use crate::backend::connection::reconnect::Control;
use crate::backend::fault::Fault;
use crate::env::Env;
use crate::id::Instant;
use crate::node::NodeErrorKind;

/// New requests are accepted only while fewer bytes than this wait to be written.
const MAX_UNSENT_BYTES: usize = 256 * 1_024;
/// The limit of one read from the socket.
const READ_BUFFER_BYTES: usize = 16 * 1_024;

/// The handle through which callers send requests.
#[derive(Debug)]
pub(super) struct Connection {
    requests: mpsc::UnboundedSender<Request>,
    /// The number of pending requests, including abandoned ones.
    waiting: Arc<AtomicUsize>,
    /// How many replies have come. This tells a slow server from a silent one.
    reply_count: Arc<AtomicU64>,
    /// Whether this server includes the id in the reply to a read that finds no item.
    misses_have_ids: Arc<AtomicBool>,
    pub(super) control: Control,
}

/// The half of a connection that its I/O task owns, including the pending requests.
pub(super) struct Inbox {
    requests: mpsc::UnboundedReceiver<Request>,
    expected: VecDeque<Expected>,
    /// The pipelines that have all their replies, and wait for the next shared statistics.
    awaiting_stats: Vec<(oneshot::Sender<Outcome>, Exchange)>,
    waiting: Arc<AtomicUsize>,
    reply_count: Arc<AtomicU64>,
    misses_have_ids: Arc<AtomicBool>,
    /// Whether any reply has had an id. If not, the server may not be memcached at all.
    has_seen_id: bool,
}

#[derive(Debug)]
struct Request {
    bytes: Vec<u8>,
    expected: Expected,
}

#[derive(Debug)]
struct Expected {
    commands: Commands,
    /// The number of replies so far.
    received: usize,
    /// The replies so far, excluding those to echoes.
    replies: Vec<Response>,
    sent: Instant,
    recipient: Recipient,
}

/// The recipient of the replies to a pipeline.
#[derive(Debug)]
enum Recipient {
    /// Its caller, immediately.
    Caller(oneshot::Sender<Outcome>),
    /// Its caller, together with the next shared statistics.
    CallerWithStats(oneshot::Sender<Outcome>),
    /// The callers that wait for statistics. The pipeline is their shared `stats`.
    Sharers,
}

impl Expected {
    fn new(commands: Commands, recipient: Recipient, sent: Instant) -> Self {
        Self { replies: Vec::with_capacity(commands.len()), commands, received: 0, sent, recipient }
    }

    fn fail(self, outcome: Outcome) {
        if let Recipient::Caller(sender) | Recipient::CallerWithStats(sender) = self.recipient {
            let _ = sender.send(outcome);
        }
    }
}

/// How a request ended.
#[derive(Debug)]
pub(super) enum Outcome {
    /// Every command of the pipeline has got its reply.
    Replied(Exchange),
    /// The request was not sent: the connection had ended before.
    NotSent(Fault),
    /// The request may have been sent, and the connection ended without a reply.
    Lost(Fault),
}

/// The replies to a pipeline, in its order.
#[derive(Debug)]
pub(super) struct Exchange {
    pub(super) replies: Vec<Response>,
    /// The statistics from after the pipeline's last command, if it has asked for them.
    pub(super) stats: Option<Arc<Stats>>,
    pub(super) sent: Instant,
    pub(super) received: Instant,
}

/// Creates the two halves of a new connection.
pub(super) fn pair() -> (Arc<Connection>, Inbox) {
    let (sender, requests) = mpsc::unbounded_channel();
    let connection = Connection {
        requests: sender,
        waiting: Arc::default(),
        reply_count: Arc::default(),
        misses_have_ids: Arc::default(),
        control: Control::default(),
    };
    let inbox = Inbox {
        requests,
        expected: VecDeque::new(),
        awaiting_stats: Vec::new(),
        waiting: Arc::clone(&connection.waiting),
        reply_count: Arc::clone(&connection.reply_count),
        misses_have_ids: Arc::clone(&connection.misses_have_ids),
        has_seen_id: false,
    };

    (Arc::new(connection), inbox)
}

fn ended() -> Fault {
    Fault::not_applied(NodeErrorKind::Unreachable, "the connection has ended")
}

impl Connection {
    /// Queues the pipeline immediately, behind all earlier requests. Dropping the returned future
    /// discards the replies, but does not cancel the request.
    pub(super) fn call(&self, pipeline: Pipeline, env: &dyn Env) -> impl Future<Output = Outcome> + use<> {
        let (sender, receiver) = oneshot::channel();
        let recipient =
            if pipeline.needs_stats { Recipient::CallerWithStats(sender) } else { Recipient::Caller(sender) };
        let (bytes, commands) = pipeline.into_parts(self.misses_have_ids.load(Ordering::Relaxed));
        let expected = Expected::new(commands, recipient, env.now());

        // The request is counted first, because its reply may arrive before `send` returns.
        self.waiting.fetch_add(1, Ordering::AcqRel);
        let sent = self.requests.send(Request { bytes, expected }).is_ok();
        if !sent {
            self.waiting.fetch_sub(1, Ordering::AcqRel);
        }

        async move {
            if !sent {
                return Outcome::NotSent(ended());
            }
            receiver.await.unwrap_or_else(|_| Outcome::Lost(ended()))
        }
    }

    pub(super) fn is_waited_for(&self) -> bool {
        self.waiting.load(Ordering::Acquire) > 0
    }

    /// How many replies have come.
    pub(super) fn reply_count(&self) -> u64 {
        self.reply_count.load(Ordering::Acquire)
    }
}

impl Inbox {
    /// Writes requests and reads replies until the connection ends; returns why it did.
    pub(super) async fn serve(&mut self, stream: Stream, env: &dyn Env) -> Fault {
        let (mut reader, mut writer) = stream.split();
        let mut decoder = Decoder::default();
        let mut input = vec![0; READ_BUFFER_BYTES];

        // The first `written` bytes of `output` have gone to the writer.
        let mut output = Vec::new();
        let mut written = 0;
        let mut flushed = true;

        loop {
            tokio::select! {
                request = self.requests.recv(), if output.len() - written < MAX_UNSENT_BYTES => {
                    // The sender lives as long as this task, so this does not happen.
                    let Some(request) = request else { return ended() };
                    flushed = false;
                    self.expect_batch(request, &mut output, written + MAX_UNSENT_BYTES, env);
                }
                done = write(&mut writer, &output[written..]), if !flushed => match done {
                    Ok(Some(0)) => return failure::closed("it accepts no more data", self.has_replied()),
                    Ok(Some(more)) => {
                        written += more;
                        if written == output.len() {
                            output.clear();
                            written = 0;
                        }
                    }
                    Ok(None) => flushed = true,
                    Err(error) => return failure::of_io(&error, self.has_replied()),
                },
                read = reader.read(&mut input) => match read {
                    Ok(0) => return failure::closed("end of data", self.has_replied()),
                    Ok(read) => {
                        decoder.feed(input.get(..read).unwrap_or_default());
                        if let Err(failure) = self.deliver(&mut decoder, env) {
                            return failure;
                        }
                    }
                    Err(error) => return failure::of_io(&error, self.has_replied()),
                },
            }
        }
    }

    fn has_replied(&self) -> bool {
        self.reply_count.load(Ordering::Acquire) > 0
    }

    /// Queues `first` for writing, and further requests until `output` reaches `limit`. Ends the
    /// batch with `stats` if any of them needs that.
    fn expect_batch(&mut self, first: Request, output: &mut Vec<u8>, limit: usize, env: &dyn Env) {
        let batch_start = self.expected.len();
        self.expect(first, output);
        while output.len() < limit
            && let Ok(request) = self.requests.try_recv()
        {
            self.expect(request, output);
        }

        let needs_stats = |expected: &Expected| matches!(expected.recipient, Recipient::CallerWithStats(_));
        if self.expected.range(batch_start..).any(needs_stats) {
            let misses_have_ids = self.misses_have_ids.load(Ordering::Relaxed);
            let (bytes, commands) = Pipeline::default().stats().into_parts(misses_have_ids);
            let expected = Expected::new(commands, Recipient::Sharers, env.now());
            self.expect(Request { bytes, expected }, output);
        }
    }

    /// Queues a request for writing, and its replies for matching.
    fn expect(&mut self, request: Request, output: &mut Vec<u8>) {
        output.extend(request.bytes);
        self.expected.push_back(request.expected);
    }

    /// Passes the decoded replies to their callers.
    fn deliver(&mut self, decoder: &mut Decoder, env: &dyn Env) -> Result<(), Fault> {
        while let Some(reply) = decoder.next().map_err(|why| failure::protocol_error(why.0))? {
            let command = self.next_command();
            reject_fatal_reply(&reply, command.map_or("", |command| command.name))?;

            if decoder.id.is_some() {
                self.has_seen_id = true;
            }
            let Some(command) = command else { return Err(self.mismatch()) };
            if !self.match_reply(&reply, decoder.id, &command) {
                return Err(self.mismatch());
            }

            let Some(expected) = self.expected.front_mut() else { return Err(self.mismatch()) };
            self.reply_count.fetch_add(1, Ordering::AcqRel);
            expected.received += 1;
            if !command.is_echo {
                expected.replies.push(reply);
            }

            if expected.received >= expected.commands.len() {
                self.complete_oldest(env)?;
            }
        }

        Ok(())
    }

    /// The command whose reply must come next.
    fn next_command(&self) -> Option<Command> {
        let oldest = self.expected.front()?;
        oldest.commands.get(oldest.received).copied()
    }

    /// Passes the replies of the oldest pipeline to their recipient.
    fn complete_oldest(&mut self, env: &dyn Env) -> Result<(), Fault> {
        let Some(Expected { replies, sent, recipient, .. }) = self.expected.pop_front() else {
            return Ok(());
        };
        let mut exchange = Exchange { replies, stats: None, sent, received: env.now() };

        match recipient {
            Recipient::Caller(sender) => self.reply(sender, exchange),
            Recipient::CallerWithStats(sender) => self.awaiting_stats.push((sender, exchange)),
            Recipient::Sharers => {
                let Some(Response::Stats(stats)) = exchange.replies.pop() else {
                    return Err(self.mismatch());
                };
                self.share(&Arc::new(stats));
            }
        }
        Ok(())
    }

    /// Completes the pipelines that the server ran before it reported these statistics.
    fn share(&mut self, stats: &Arc<Stats>) {
        for (sender, exchange) in std::mem::take(&mut self.awaiting_stats) {
            self.reply(sender, Exchange { stats: Some(Arc::clone(stats)), ..exchange });
        }
    }

    fn reply(&self, sender: oneshot::Sender<Outcome>, exchange: Exchange) {
        self.waiting.fetch_sub(1, Ordering::AcqRel);

        // The send fails if the caller has gone.
        let _ = sender.send(Outcome::Replied(exchange));
    }

    /// The failure for a reply that does not belong to the next command.
    fn mismatch(&self) -> Fault {
        if self.has_seen_id { Fault::reply_mismatch() } else { Fault::unmatched(failure::protocol_error) }
    }

    /// Returns whether a reply with this id can belong to the command. Also learns whether misses
    /// have ids.
    fn match_reply(&self, reply: &Response, id: Option<u32>, command: &Command) -> bool {
        let is_miss = command.name == "mg" && matches!(reply, Response::Missing);
        if is_miss {
            if id.is_none() {
                // Older servers omit the id from a miss. Accept that, unless this server has
                // included one before.
                return !self.misses_have_ids.load(Ordering::Relaxed);
            }
            self.misses_have_ids.store(true, Ordering::Relaxed);
        }

        // A `SERVER_ERROR` has no id. Accept it for a real deletion, but not for an echo, whose
        // only purpose is to return its id.
        let is_refused_deletion = command.name == "md" && matches!(reply, Response::Refused(_));
        if is_refused_deletion && id.is_none() {
            return !command.is_echo;
        }

        id == command.id
    }

    /// Fails all pending requests, because the connection has ended.
    pub(super) fn end(&mut self, why: &Fault) {
        self.requests.close();
        for (sender, _) in self.awaiting_stats.drain(..) {
            let _ = sender.send(Outcome::Lost(why.clone()));
        }
        for expected in self.expected.drain(..) {
            expected.fail(Outcome::Lost(why.clone()));
        }
        while let Ok(request) = self.requests.try_recv() {
            request.expected.fail(Outcome::NotSent(why.clone()));
        }
        self.waiting.store(0, Ordering::Release);
    }
}

/// Fails if this reply to `command` must end the connection.
fn reject_fatal_reply(reply: &Response, command: &str) -> Result<(), Fault> {
    match reply {
        // After this error, the server may misread the rest of the pipeline's data as commands.
        Response::Unsupported(text) => Err(failure::unsupported(text, command)),
        Response::Refused(text) if matches!(command, "mg" | "stats" | SETTINGS) => {
            Err(failure::cannot_read(text))
        }
        _ => Ok(()),
    }
}

/// Writes some bytes. With nothing left to write it flushes, and returns `None`.
async fn write(writer: &mut (impl AsyncWrite + Unpin), output: &[u8]) -> io::Result<Option<usize>> {
    if output.is_empty() {
        writer.flush().await?;
        return Ok(None);
    }

    writer.write(output).await.map(Some)
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use proptest::collection::vec;
    use proptest::prelude::*;
    use proptest::test_runner::{RngSeed, TestRunner};

    use super::*;
    use crate::backend::connection::misorder::{Slip, faults, misorder};
    use crate::env::RealEnv;

    /// Builds the correct reply to a command. `number` is encoded in the item or statistic so that
    /// the reply can be recognised, and 0 means that the item is missing.
    fn reply_to(command: &Command, number: u8, misses_have_ids: bool) -> String {
        match (command.name, command.id, number) {
            ("md", Some(id), _) => format!("NF O{id}\r\n"),
            (_, Some(id), 0) if misses_have_ids => format!("EN O{id}\r\n"),
            (_, Some(_), 0) => "EN\r\n".to_owned(),
            (_, Some(id), _) => format!("VA 0 c{number} t1 O{id}\r\n\r\n"),
            (_, None, _) => format!("STAT number {number}\r\nEND\r\n"),
        }
    }

    fn number_of(reply: &Response) -> u8 {
        match reply {
            Response::Item(item) => item.cas as u8,
            Response::Stats(stats) => stats.number("number").unwrap() as u8,
            _ => 0,
        }
    }

    #[test]
    fn no_pipeline_gets_the_reply_of_another_command() {
        let env = RealEnv::start(|_| ()).unwrap();
        let config = ProptestConfig {
            rng_seed: RngSeed::Fixed(1),
            failure_persistence: None,
            ..ProptestConfig::with_cases(2_000)
        };
        let pipelines = vec(vec((any::<bool>(), 0..4_u8), 1..4), 1..4);

        let run = TestRunner::new(config).run(
            &(pipelines, any::<bool>(), faults()),
            |(pipelines, is_recent, faults)| {
                let (connection, mut inbox) = pair();
                let (mut outcomes, mut replies) = (Vec::new(), Vec::new());

                for asked in &pipelines {
                    let add = |pipeline: Pipeline, &(is_meta, _): &_| {
                        if is_meta { pipeline.get(b"a") } else { pipeline.stats() }
                    };
                    outcomes.push(connection.call(asked.iter().fold(Pipeline::default(), add), &env));
                    let (request, mut numbers) =
                        (inbox.requests.try_recv().unwrap(), asked.iter().map(|asked| asked.1));
                    replies.extend(request.expected.commands.iter().map(|command| {
                        reply_to(
                            command,
                            if command.is_echo { 0 } else { numbers.next().unwrap() },
                            is_recent,
                        )
                    }));
                    inbox.expect(request, &mut Vec::new());
                }

                let mut decoder = Decoder::default();
                decoder.feed(misorder(replies, &faults).concat().as_bytes());
                let _ = inbox.deliver(&mut decoder, &env);

                let count = faults.iter().filter(|fault| **fault != Slip::None).count();
                for (asked, outcome) in pipelines.iter().zip(outcomes) {
                    let Some(Outcome::Replied(exchange)) = outcome.now_or_never() else {
                        prop_assert!(count > 0);
                        continue;
                    };
                    for (&(is_meta, number), reply) in asked.iter().zip(&exchange.replies) {
                        // With more than one fault, a reply without an id can be matched to the
                        // wrong command.
                        let is_beyond_the_proof = count > 1 && !(is_meta && is_recent);
                        prop_assert!(number_of(reply) == number || is_beyond_the_proof);
                    }
                }
                Ok(())
            },
        );

        run.unwrap();
    }

    #[test]
    fn only_an_old_servers_miss_or_a_refused_deletion_may_lack_its_id() {
        let (_, inbox) = pair();
        let get = Command { name: "mg", id: Some(1), is_echo: false };
        let delete = Command { name: "md", ..get };
        let refused = Response::Refused(String::new());
        assert!(inbox.match_reply(&Response::Missing, None, &get));
        assert!(inbox.match_reply(&refused, None, &delete));

        assert!(!inbox.match_reply(&Response::Stored, None, &get));
        assert!(!inbox.match_reply(&Response::Missing, None, &delete));
        assert!(!inbox.match_reply(&refused, None, &get));
        assert!(!inbox.match_reply(&refused, Some(2), &delete));
        assert!(!inbox.match_reply(&refused, None, &Command { is_echo: true, ..delete }));

        assert!(inbox.match_reply(&Response::Missing, Some(1), &get));
        assert!(!inbox.match_reply(&Response::Missing, None, &get), "this server returns ids");
    }
}
