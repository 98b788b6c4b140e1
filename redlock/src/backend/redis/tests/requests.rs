use std::sync::Arc;

use futures::FutureExt;

use super::server::*;
use crate::backend::fault::Fault;
use crate::backend::redis::RedisNode;
use crate::backend::redis::codec::keys;
use crate::backend::redis::codec::scripts::code;
use crate::node::*;

const NOSCRIPT: Option<&str> = Some("NOSCRIPT No matching script");

type SendVote = fn(&Arc<RedisNode>) -> NodeFuture<Reply>;

fn restore(node: &Arc<RedisNode>) -> NodeFuture<Reply> {
    Arc::clone(node).extend(ExtendRequest { restore: true, ..ExtendRequest::new(name(), OWNER, TTL, START) })
}

fn revoke_reader(node: &Arc<RedisNode>) -> NodeFuture<Reply> {
    Arc::clone(node)
        .revoke(RevokeRequest { mode: LockMode::Shared, ..RevokeRequest::new(name(), OWNER, TTL, START) })
}

async fn is_repeated(
    send: SendVote,
    error: Option<&'static str>,
    changes: &[(&str, &str)],
    is_guarded: bool,
) -> bool {
    let server = FakeRedis::marked().await;
    let node = connect(server.config().restart_guard(is_guarded)).await;
    server.set(changes);
    server.state().next_error = error;

    let reply = in_time(send(&node)).await;
    assert_eq!(server.received("job").len(), 1 + usize::from(reply.is_ok()));
    reply.is_ok()
}

#[tokio::test]
async fn request_is_repeated_only_for_a_lost_script_of_the_same_process_and_marker() {
    for send in [extend, raise, revoke_reader] {
        assert!(is_repeated(send, NOSCRIPT, &[], true).await);
        assert!(!is_repeated(send, Some("READONLY replica"), &[], true).await);
        assert!(!is_repeated(send, NOSCRIPT, &[("run_id", "a2")], false).await);
        assert!(!is_repeated(send, NOSCRIPT, &[(keys::MARKER, &marker("6 a"))], true).await);
    }
}

#[tokio::test]
async fn request_that_creates_a_lock_is_never_repeated() {
    assert!(!is_repeated(acquire, NOSCRIPT, &[], true).await);
    assert!(!is_repeated(restore, NOSCRIPT, &[], true).await);
}

#[tokio::test]
async fn request_is_not_repeated_after_a_failed_set_up() {
    assert!(!is_repeated(extend, NOSCRIPT, &[("role", "slave")], true).await);
}

#[tokio::test]
async fn repeated_release_of_a_reader_calls_the_same_script() {
    let server = FakeRedis::marked().await;
    let node = connect(server.config()).await;
    server.state().next_error = NOSCRIPT;
    node.release(ReleaseRequest { mode: LockMode::Shared, ..ReleaseRequest::new(name(), OWNER, None) })
        .await
        .unwrap();

    let calls = server.received("job");
    assert_eq!(calls[0][1], calls[1][1]);
}

#[tokio::test]
async fn grant_names_its_process_and_marker() {
    let server = FakeRedis::marked().await;
    let node = connect(server.config()).await;
    let expected = Grant { process: Some(Incarnation::new(0xa1)), ..Grant::default() };

    assert_eq!(
        acquire(&node).await,
        Ok(Reply::Granted(expected.in_memory(Some(INCARNATION)).under(Some(node_set()))))
    );
}

#[tokio::test]
async fn reply_that_shows_another_marker_has_it_read_again() {
    for send in [acquire, revoke_reader] {
        let server = FakeRedis::marked().await;
        let node = connect(server.config()).await;
        server.set(&[(keys::MARKER, "")]);
        server.state().next_code = code::UNMARKED;

        assert_eq!(send(&node).await.unwrap_err().kind, NodeErrorKind::NotReady);
        eventually(|| node.memory_status() == MemoryStatus::Unmarked(None)).await;
    }
}

#[tokio::test]
async fn malformed_reply_closes_the_connection() {
    let server = FakeRedis::marked().await;
    let node = connect(server.config()).await;
    let session = node.session().unwrap();
    server.state().next_code = code::AFTER_WRITER;

    assert_eq!(acquire(&node).await.unwrap_err().effect, Effect::Unknown);
    in_time(session.connection.ended()).await;
}

#[tokio::test]
async fn every_kind_of_reply_shows_the_clock() {
    let server = FakeRedis::marked().await;
    let node = connect(server.config()).await;
    for send in [acquire, revoke_reader] {
        server.state().time += 1;
        send(&node).await.unwrap();
        assert_eq!(node.clock().unwrap().at(START), server.state().time);
    }

    // After a batch of two, the connection counts as busy, so even a single request is sent as a
    // batch.
    futures::future::try_join3(extend(&node), extend(&node), extend(&node)).await.unwrap();
    server.state().time += 1;
    extend(&node).await.unwrap();
    assert_eq!(node.clock().unwrap().at(START), server.state().time);
}

#[tokio::test]
async fn reply_that_is_read_after_its_connection_has_ended_sets_no_clock() {
    let server = FakeRedis::marked().await;
    let node = connect(server.config()).await;
    let session = node.session().unwrap();
    let mut unread = revoke_reader(&node);
    assert!(unread.as_mut().now_or_never().is_none());
    eventually(|| !session.connection.has_pending()).await;

    session.connection.close(Fault::not_applied(NodeErrorKind::Unreachable, "closed by the test"));
    node.node_clock().begin_anew();
    unread.now_or_never().unwrap().unwrap();
    assert_eq!(node.clock(), None);
}

#[tokio::test]
async fn release_is_settled_only_after_the_deadline_by_the_servers_clock() {
    let server = FakeRedis::marked().await;
    let node = connect(server.config()).await;
    acquire(&node).await.unwrap();

    for is_settled in [false, true] {
        let released =
            Arc::clone(&node).release(ReleaseRequest::new(name(), OWNER, Some(START))).await.unwrap();
        assert_eq!(released.settled, is_settled);
        server.state().time += 1;
    }
}

#[tokio::test]
async fn failed_write_of_a_period_has_an_unknown_effect() {
    let server = FakeRedis::marked().await;
    let node = connect(server.config()).await;
    server.state().next_error = Some("ERR failed");

    let record = PeriodRecord { version: 2, started: 0, due: 1, expires: 1, holder: String::new() };
    let request = PeriodRequest { name: name(), write: Some(PeriodWrite::new(record, 0)) };
    assert_eq!(node.period(PeriodScope::OwnPrefix, request).await.unwrap_err().effect, Effect::Unknown);
}

#[tokio::test]
async fn batch_that_meets_a_replica_ends_the_session() {
    let server = FakeRedis::marked().await;
    let node = connect(server.config()).await;
    futures::future::try_join3(extend(&node), extend(&node), extend(&node)).await.unwrap();

    server.set(&[("role", "slave")]);
    server.state().next_error = Some("READONLY replica");
    extend(&node).await.unwrap_err();
    eventually(|| node.session().is_err()).await;
}

#[tokio::test]
async fn request_of_an_earlier_connection_is_not_repeated() {
    let server = FakeRedis::marked().await;
    let earlier = connect(server.config()).await.session().unwrap();
    let node = connect(server.config()).await;
    server.state().next_error = NOSCRIPT;

    assert!(node.retry_on_noscript(&earlier, || acquire(&node)).await.is_err());
}

#[tokio::test]
async fn list_does_not_wait_for_one_that_is_not_polled() {
    let server = FakeRedis::start().await;
    server.reply("SCAN 0", &format!("*2\r\n{}{}", bulk("0"), array(&[])));
    let node = connect(server.config().restart_guard(false)).await;

    // The server shows no permissions in the handshake, so both lists begin by testing `SCAN`.
    let mut unpolled = Arc::clone(&node).list_periods(PeriodScope::OwnPrefix);
    assert!(unpolled.as_mut().now_or_never().is_none());

    in_time(Arc::clone(&node).list()).await.unwrap();
    in_time(unpolled).await.unwrap();
}
