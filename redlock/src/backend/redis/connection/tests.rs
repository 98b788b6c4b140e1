use std::io::{BufRead as _, BufReader};
use std::net::TcpListener;
use std::sync::mpsc;

use futures::FutureExt as _;
use futures::executor::block_on;

use super::*;
use crate::backend::redis::callback::Callback;
use crate::backend::redis::operation::Operation;
use crate::env::RealEnv;
use crate::id::LockName;

/// A connection to a server that never answers.
fn unanswered() -> (Arc<Connection>, TcpListener) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let env: Arc<dyn Env> = Arc::new(RealEnv::start(|_| ()).unwrap());
    let config = RedisConfig::new("127.0.0.1").port(listener.local_addr().unwrap().port());
    let (tell, opened) = mpsc::channel();
    let of_task = Arc::clone(&env);
    env.spawn(Box::pin(async move {
        let (connection, reader) = open(&config, &config.dialer(&of_task).unwrap()).await.unwrap();
        tell.send(connection).unwrap();
        reader.run(|_, _| ()).await;
    }));
    (opened.recv().unwrap(), listener)
}

fn close(connection: &Connection) {
    connection.close(Failure::new(NodeErrorKind::Unreachable, "closed by the test"));
}

fn inspect(send: impl FnOnce(&Encoded)) {
    Encoded::with("", &LockName::new("a").unwrap(), Operation::Inspect, send);
}

fn hashes() -> Hashes {
    Hashes::new(Script::ALL.map(|_| "0a".into()), false)
}

/// Asks for an operation; the outcome comes through the channel.
fn request(
    connection: &Arc<Connection>,
    give_up_at: Option<Instant>,
) -> mpsc::Receiver<Outcome<ScriptReply>> {
    let (tell, told) = mpsc::channel();
    let waiting = Waiting::new(give_up_at, Callback::other(move |outcome| tell.send(outcome).unwrap()));
    inspect(|operation| connection.request(&hashes(), operation, waiting));
    told
}

#[test]
fn a_command_without_an_answer_ends_with_the_connection() {
    let (connection, _server) = unanswered();
    let mut waiting = Box::pin(connection.call("TIME", vec![]));
    assert!(waiting.as_mut().now_or_never().is_none() && connection.is_waited_for());
    close(&connection);
    let outcome = block_on(waiting);
    assert!(matches!(&outcome, Outcome::Lost(why) if why == "closed by the test"), "{outcome:?}");
    let outcome = block_on(connection.call("TIME", vec![]));
    assert!(matches!(&outcome, Outcome::NotSent(_)), "{outcome:?}");
    assert!(!connection.is_waited_for());
}

#[test]
fn an_abandoned_command_counts_until_the_connection_ends_and_one_never_sent_does_not() {
    let (connection, _server) = unanswered();
    drop(connection.call("TIME", vec![]));
    assert!(!connection.is_waited_for());
    assert!(connection.call("TIME", vec![]).now_or_never().is_none());
    assert!(connection.is_waited_for());
    close(&connection);
    assert!(!connection.is_waited_for());
}

#[test]
fn no_more_than_so_many_requests_wait_and_collected_ones_were_never_sent() {
    let (connection, _server) = unanswered();
    connection.allow_batches(true);
    let all: Vec<_> = (0..MAX_PENDING).map(|_| request(&connection, None)).collect();
    let refused = |outcome| matches!(outcome, Outcome::NotSent(why) if why.kind == NodeErrorKind::Overloaded);
    assert!(refused(request(&connection, None).recv().unwrap()));
    assert!(matches!(block_on(connection.call("TIME", vec![])), Outcome::NotSent(_)));
    close(&connection);
    // The first went alone. Of the others as many as the reader had sent by then.
    let outcomes: Vec<_> = all.into_iter().map(|told| told.recv().unwrap()).collect();
    let lost = outcomes.iter().take_while(|outcome| matches!(outcome, Outcome::Lost(_))).count();
    assert!(lost > 0 && outcomes[lost..].iter().all(|outcome| matches!(outcome, Outcome::NotSent(_))));
}

#[test]
fn whoever_waits_is_told_when_the_time_has_passed() {
    let (connection, _server) = unanswered();
    connection.allow_batches(true);
    let soon = connection.env.now().saturating_add(std::time::Duration::from_millis(20));
    // Sent alone, in a batch, and collected behind it.
    let all: Vec<_> = (0..6).map(|_| request(&connection, Some(soon))).collect();
    for told in all {
        assert!(matches!(told.recv().unwrap(), Outcome::GivenUp(_)));
    }
    assert!(connection.env.now() >= soon && connection.is_waited_for());
    close(&connection);
}

#[test]
fn a_short_timeout_does_not_wait_for_a_longer_one() {
    let (connection, _server) = unanswered();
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
async fn what_a_caller_has_put_off_is_sent_although_its_runtime_is_blocked() {
    let (connection, server) = unanswered();
    inspect(|operation| {
        lock(&connection.output).queue.collect(
            &hashes(),
            operation,
            Waiting::new(None, Callback::other(drop)),
        )
    });
    assert!(connection.send_when_idle());
    let (stream, _) = server.accept().unwrap();
    stream.set_read_timeout(Some(Duration::from_secs(30))).unwrap();
    assert_eq!(BufReader::new(stream).lines().nth(2).unwrap().unwrap(), "EVALSHA");
    close(&connection);
}

#[test]
fn an_operation_waits_for_company_only_soon_after_others_had_some() {
    let at = |millis: u64| Instant::from_nanos(millis * 1_000_000);
    let mut queue = SendQueue::default();
    queue.allow_batches(true);
    for (together, is_free) in [(2, false), (1, true)] {
        for _ in 0..together {
            inspect(|operation| {
                queue.collect(&hashes(), operation, Waiting::new(None, Callback::other(drop)))
            });
        }
        assert!(queue.send_batches(at(100), &mut Vec::new()) && queue.answered().is_some());
        assert_eq!([queue.is_free(at(101)), queue.is_free(at(200))], [is_free, true]);
    }
}
