//! Requests that go out in one call fail independently, and need no caller to be sent.

use futures::FutureExt;
use futures::future::{BoxFuture, ready};
use redlock::node::{Effect, NodeErrorKind, NodeFuture, ReleaseRequest, Reply};
use redlock_testkit::asking::acquisition;
use redlock_testkit::support::eventually;

use super::*;

/// More than a batch holds.
const MANY: u32 = 300;

/// Polls all of them once, in their order, and then waits for each.
pub(crate) fn together<T>(futures: impl IntoIterator<Item = BoxFuture<'static, T>>) -> Vec<T> {
    let poll = |mut future: BoxFuture<'static, T>| {
        let early = (&mut future).now_or_never();
        (future, early)
    };
    let polled: Vec<_> = futures.into_iter().map(poll).collect();
    polled.into_iter().map(|(future, early)| early.unwrap_or_else(|| block_on(future))).collect()
}

/// Fills all places for single requests with unpolled ones, so that later requests are batched.
pub(crate) fn crowd(node: &Arc<RedisNode>) -> Vec<NodeFuture<Reply>> {
    let starved = (0..8).map(|number| {
        let mut reply = Arc::clone(node).acquire(acquisition(format!("starved-{number}"), 99, 60_000));
        // On a busy machine even the first poll may find the answer, and takes it.
        match (&mut reply).now_or_never() {
            Some(early) => ready(early).boxed(),
            None => reply,
        }
    });
    starved.collect()
}

#[test]
fn a_foreign_key_among_many_fails_alone() {
    let (server, node) = server();
    let _starved = crowd(&node);
    server.command(&["HSET", "redlock:a-150", "holder", "1"]).unwrap();
    let many =
        (0..MANY).map(|number| Arc::clone(&node).acquire(acquisition(format!("a-{number}"), 1, 60_000)));
    for (number, reply) in together(many).into_iter().enumerate() {
        match reply {
            Err(error) if number == 150 => {
                assert_eq!((error.kind, error.effect), (NodeErrorKind::WrongType, Effect::None));
            }
            reply => assert!(number != 150 && is_granted(&reply), "{number}: {reply:?}"),
        }
    }
}

#[test]
fn unsent_requests_have_no_effect_when_the_server_dies() {
    let (server, node) = server();
    server.pause().unwrap();
    let request = |number| Arc::clone(&node).acquire(acquisition(format!("a-{number}"), 1, 60_000));
    let mut replies: Vec<_> = (0..MANY).map(request).collect();
    assert!(replies.iter_mut().all(|reply| reply.now_or_never().is_none()));
    server.kill();
    let effects: Vec<_> = replies.into_iter().map(|reply| block_on(reply).unwrap_err().effect).collect();
    let sent = effects.iter().take_while(|&&effect| effect == Effect::Unknown).count();
    assert!(sent > 0, "the first request is sent at once");
    assert!(effects.iter().skip(sent).all(|&effect| effect == Effect::None), "{effects:?}");
}

#[test]
fn unpolled_and_dropped_requests_block_no_other() {
    let (server, node) = server();
    let starved = crowd(&node);
    for number in 0..20 {
        assert!(is_granted(&acquire(&node, "a", number, 60_000)));
        let released = Arc::clone(&node).release(ReleaseRequest::new(name("a"), owner(number), None));
        // The request joins a batch, and is sent although its future is dropped.
        let _ = released.now_or_never();
        eventually("it is released", || !server.keys().unwrap().contains(&"redlock:a".to_owned()));
    }
    for reply in starved {
        assert!(is_granted(&block_on(reply)));
    }
}
