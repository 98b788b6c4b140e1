use std::io::{BufRead as _, BufReader};
use std::net::TcpListener;
use std::sync::mpsc;

use futures::FutureExt as _;
use futures::executor::block_on;

use super::matching::Arrival;
use super::queue::{Route, SendQueue};
use super::*;
use crate::backend::redis::codec::scripts::Script;
use crate::backend::redis::config::RedisConfig;
use crate::env::RealEnv;
use crate::node::NodeErrorKind;

/// A connection to a server that never replies.
fn silent() -> (Arc<Connection>, TcpListener) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let env: Arc<dyn Env> = Arc::new(RealEnv::start(|_| ()).unwrap());
    let config = RedisConfig::new("127.0.0.1").port(listener.local_addr().unwrap().port());
    let config = config.connect_timeout(Duration::from_secs(30));
    let (sender, opened) = mpsc::channel();
    let of_task = Arc::clone(&env);
    env.spawn(Box::pin(async move {
        let (connection, reader) = open(&config, &config.dialer(&of_task).unwrap()).await.unwrap();
        sender.send(connection).unwrap();
        reader.run(|_, _| ()).await;
    }));
    (opened.recv().unwrap(), listener)
}

fn close(connection: &Connection) {
    connection.close(Fault::not_applied(NodeErrorKind::Unreachable, "closed by the test"));
}

fn inspect(send: impl FnOnce(Request<'_>)) {
    let hashes = Hashes::new(Script::ALL.map(|_| "0a".into()), Default::default(), false);
    send(Request {
        hashes: &hashes,
        prefix: "",
        name: &LockName::new("a").unwrap(),
        operation: &Operation::Inspect,
    });
}

fn waiting() -> Waiting {
    Waiting::new(Instant::from_nanos(0), None, Callback::other(drop))
}

/// Replies to the oldest script call, and moves its operations to `operations`.
fn reply_to_oldest(queue: &mut SendQueue, operations: &mut Vec<Waiting>) -> Option<Awaited> {
    let Proof::Id { id, .. } = queue.sent.expected()?.proof else { panic!("no script") };
    let reply = Resp3Frame::Number { data: id.get(), attributes: None };
    assert_eq!(queue.sent.receive(reply), Ok(Arrival::Proven));
    let mut proven = Vec::new();
    queue.take_proven(&mut proven, operations);
    proven.pop().map(|(sent, _)| sent.awaited)
}

/// Sends an operation. Its outcome comes through the channel.
fn request(connection: &Connection, give_up_at: Option<Instant>) -> mpsc::Receiver<Outcome<ScriptReply>> {
    let (sender, receiver) = mpsc::channel();
    let callback = Callback::other(move |outcome| sender.send(outcome).unwrap());
    inspect(|request| connection.request(request, give_up_at, callback));
    receiver
}

#[test]
fn close_ends_pending_command() {
    let (connection, _server) = silent();
    let mut waiting = Box::pin(connection.call("TIME", vec![]));
    assert!(waiting.as_mut().now_or_never().is_none() && connection.has_pending());
    close(&connection);
    let outcome = block_on(waiting);
    assert!(matches!(&outcome, Outcome::Lost(why) if why == "closed by the test"), "{outcome:?}");
    let outcome = block_on(connection.call("TIME", vec![]));
    assert!(matches!(&outcome, Outcome::NotSent(_)), "{outcome:?}");
    assert!(!connection.has_pending());
}

#[test]
fn abandoned_command_stays_pending() {
    let (connection, _server) = silent();
    drop(connection.call("TIME", vec![]));
    assert!(!connection.has_pending());
    assert!(connection.call("TIME", vec![]).now_or_never().is_none());
    assert!(connection.has_pending());
    close(&connection);
    assert!(!connection.has_pending());
}

#[test]
fn pending_requests_are_bounded() {
    let (connection, _server) = silent();
    connection.allow_batches(true);
    let all: Vec<_> = (0..MAX_PENDING).map(|_| request(&connection, None)).collect();
    let refused = |outcome| matches!(outcome, Outcome::NotSent(why) if why.kind == NodeErrorKind::Overloaded);
    assert!(refused(request(&connection, None).recv().unwrap()));
    assert!(matches!(block_on(connection.call("TIME", vec![])), Outcome::NotSent(_)));
    close(&connection);
    // The first operation was sent alone. The reader may have sent some of the others before the
    // close.
    let outcomes: Vec<_> = all.into_iter().map(|receiver| receiver.recv().unwrap()).collect();
    let lost = outcomes.iter().take_while(|outcome| matches!(outcome, Outcome::Lost(_))).count();
    assert!(lost > 0 && outcomes[lost..].iter().all(|outcome| matches!(outcome, Outcome::NotSent(_))));
}

#[test]
fn operations_time_out_on_every_route() {
    let (connection, _server) = silent();
    connection.allow_batches(true);
    let soon = connection.env.now().saturating_add(std::time::Duration::from_millis(20));
    // Send enough operations to cover all routes: on their own, in a batch, and still collected.
    let all: Vec<_> = (0..6).map(|_| request(&connection, Some(soon))).collect();
    for receiver in all {
        assert!(matches!(receiver.recv().unwrap(), Outcome::GivenUp(_)));
    }
    assert!(connection.env.now() >= soon && connection.has_pending());
    close(&connection);
}

#[test]
fn shorter_timeout_fires_first() {
    let (connection, _server) = silent();
    let timing_out_in = |millis| {
        request(&connection, Some(connection.env.now().saturating_add(Duration::from_millis(millis))))
    };
    let _long = timing_out_in(3_600_000);
    for _ in 0..3 {
        assert!(matches!(timing_out_in(10).recv_timeout(Duration::from_secs(30)), Ok(Outcome::GivenUp(_))));
    }
    close(&connection);
}

#[tokio::test]
async fn blocked_runtime_delays_no_batch() {
    let (connection, server) = silent();
    inspect(|request| lock(&connection.output).queue.collect(request, waiting()));
    connection.flusher.arrange(Flush::ByCaller);
    let (stream, _) = server.accept().unwrap();
    stream.set_read_timeout(Some(Duration::from_secs(30))).unwrap();
    assert_eq!(BufReader::new(stream).lines().nth(2).unwrap().unwrap(), "EVALSHA");
    close(&connection);
}

#[tokio::test]
async fn blocked_runtime_collects_few_tasks() {
    let (connection, _server) = silent();
    (0..100).for_each(|_| connection.flusher.arrange(Flush::ByCaller));
    assert_eq!(tokio::runtime::Handle::current().metrics().num_alive_tasks(), flush::MAX_TASKS);
    close(&connection);
}

/// A connection whose reader does not run, so that nothing is flushed behind the test's back.
async fn without_running_reader() -> (Arc<Connection>, Reader, TcpListener) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let env: Arc<dyn Env> = Arc::new(RealEnv::start(|_| ()).unwrap());
    let config = RedisConfig::new("127.0.0.1").port(listener.local_addr().unwrap().port());
    let config = config.connect_timeout(Duration::from_secs(30));
    let (connection, reader) = open(&config, &config.dialer(&env).unwrap()).await.unwrap();
    (connection, reader, listener)
}

#[tokio::test]
async fn batch_waits_while_it_grows() {
    let (connection, _reader, _server) = without_running_reader().await;
    let collect = || inspect(|request| lock(&connection.output).queue.collect(request, waiting()));
    let sent = || reply_to_oldest(&mut lock(&connection.output).queue, &mut Vec::new());
    connection.flusher.arrange(Flush::ByCaller);
    for _ in 0..10 {
        collect();
        tokio::task::yield_now().await;
    }
    for _ in 0..3 {
        tokio::task::yield_now().await;
    }
    assert!(matches!(sent(), Some(Awaited::Batch(10))));

    connection.flusher.arrange(Flush::ByCaller);
    for _ in 0..130 {
        collect();
        tokio::task::yield_now().await;
    }
    assert!(matches!(sent(), Some(Awaited::Batch(64))), "a full batch waits no longer");
    close(&connection);
}

#[tokio::test]
async fn commands_of_one_poll_share_a_write() {
    let (connection, _reader, listener) = without_running_reader().await;
    let (stream, _) = listener.accept().unwrap();
    assert!(connection.call_first("PING", vec![]).now_or_never().is_none());
    assert!(connection.call("TIME", vec![]).now_or_never().is_none());

    stream.set_nonblocking(true).unwrap();
    assert_eq!(stream.peek(&mut [0]).unwrap_err().kind(), std::io::ErrorKind::WouldBlock);

    assert!(connection.flush_on_demand().now_or_never().is_none());
    close(&connection);
    stream.set_nonblocking(false).unwrap();
    stream.set_read_timeout(Some(Duration::from_secs(30))).unwrap();
    let lines: Vec<_> = BufReader::new(stream).lines().take(6).map(Result::unwrap).collect();
    assert_eq!(lines, ["*1", "$4", "PING", "*1", "$4", "TIME"]);
}

#[test]
fn route_follows_the_load() {
    let at = |millis: u64| Instant::from_nanos(millis * 1_000_000);
    let routes =
        |queue: &SendQueue, now| [Script::Acquire, Script::Leave].map(|script| queue.route(script, at(now)));
    let batch = || [Route::Batch(Flush::NotNeeded), Route::Batch(Flush::NotNeeded)];
    let (mut queue, mut out) = (SendQueue::default(), Vec::new());
    queue.has_batches = true;
    assert_eq!(routes(&queue, 100), [Route::Alone, Route::Alone]);
    inspect(|request| queue.send_alone(request, 0, waiting(), &mut out));
    assert_eq!(routes(&queue, 100), [Route::Batch(Flush::ByReader), Route::Alone]);
    (0..2).for_each(|_| inspect(|request| queue.collect(request, waiting())));
    assert_eq!(routes(&queue, 100), batch(), "behind collected operations");
    queue.send_batches(at(100), &mut out);
    assert_eq!(routes(&queue, 101), [Route::Batch(Flush::ByCaller), Route::Batch(Flush::ByCaller)]);
    while reply_to_oldest(&mut queue, &mut Vec::new()).is_some() {}
    assert_eq!(routes(&queue, 200), [Route::Alone, Route::Alone]);
}

#[test]
fn each_call_ends_its_own_operations() {
    let (sender, receiver) = mpsc::channel();
    let now = Instant::from_nanos(0);
    let numbered = |number: u8| {
        let sender = sender.clone();
        Waiting::new(now, None, Callback::other(move |outcome| sender.send((number, outcome)).unwrap()))
    };

    let (mut queue, mut out) = (SendQueue::default(), Vec::new());
    inspect(|request| queue.send_alone(request, 0, numbered(0), &mut out));

    for batch in [1..3, 3..5] {
        batch.for_each(|number| inspect(|request| queue.collect(request, numbered(number))));
        // A command overtakes collected operations.
        queue.sent_script(now, 0, Awaited::Command(oneshot::channel().0));
        queue.send_batches(now, &mut out);
    }
    inspect(|request| queue.collect(request, numbered(5)));

    for expected in [&[0][..], &[], &[1, 2]] {
        let mut operations = Vec::new();
        reply_to_oldest(&mut queue, &mut operations).unwrap();
        operations.into_iter().for_each(|waiting| waiting.end(Outcome::GivenUp(Duration::ZERO)));
        assert_eq!(receiver.try_iter().map(|(number, _)| number).collect::<Vec<_>>(), expected);
    }

    queue.fail_all(&Fault::not_applied(NodeErrorKind::Unreachable, "closed by the test"));
    let rest: Vec<_> = receiver.try_iter().collect();
    assert!(
        matches!(rest[..], [(3, Outcome::Lost(_)), (4, Outcome::Lost(_)), (5, Outcome::NotSent(_))]),
        "{rest:?}"
    );
}
