//! Requests that come together, and go out in one call: they do what they would do one by one.

use futures::FutureExt;
use futures::future::{BoxFuture, ready};
use redlock::node::{
    Description, Effect, Fence, NodeError, NodeErrorKind, NodeFuture, Raise, ReleaseRequest, Reply,
};
use redlock_testkit::asking::{RETENTION, acquisition, extension, raising};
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

/// Takes all requests that go alone for somebody who does not look after them: all further ones go in batches.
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

/// What one request comes to, without what depends on the time.
fn request(node: &Arc<RedisNode>, random: u64) -> BoxFuture<'static, String> {
    let node = Arc::clone(node);
    let lock = ["a", "b", "c", "d", "e", "foreign", "odd", "foreign-counter"][(random >> 8) as usize % 8];
    let owner = (random >> 16) as u8 % 3;
    let is_fenced = !(random >> 24).is_multiple_of(3);
    // Of lengths that are packed differently.
    let length = [0, 3, 20, 200, 1_000][(random >> 36) as usize % 5];
    let said = (length > 0).then(|| Description::new(format!("{random} \0\n").repeat(length / 20 + 1)));
    let failed = |error: NodeError| format!("{:?}, {:?}", error.kind, error.effect);
    let vote = move |reply| match reply {
        Ok(Reply::Granted(grant)) => format!("granted, {}", grant.counter.is_some()),
        Ok(Reply::Refused(refusal)) => format!("{:?}, {}", refusal.reason, refusal.remaining.is_some()),
        Err(error) => failed(error),
    };
    match random % 8 {
        0..3 => {
            let mut request = acquisition(lock, owner, 60_000);
            (request.fence, request.description) = (is_fenced.then(|| Fence::new(1, 1, RETENTION)), said);
            node.acquire(request).map(vote).boxed()
        }
        3 => {
            let mut request = extension(lock, owner, 60_000);
            (request.fence, request.description) = (is_fenced.then(|| Raise::new(1 << 40, RETENTION)), said);
            request.restore = (random >> 32).is_multiple_of(2);
            node.extend(request).map(vote).boxed()
        }
        4 => node.raise(raising(lock, owner, 1 << 40)).map(vote).boxed(),
        5 => {
            let look = node.inspect(name(lock));
            look.map(move |seen| match seen {
                Ok(seen) => {
                    let shown = (seen.held, seen.remaining.is_some(), seen.counter.is_some());
                    format!("{shown:?}, {:?}, {:?}", seen.owner.is_some(), seen.description)
                }
                Err(error) => failed(error),
            })
            .boxed()
        }
        _ => {
            let release =
                node.release(ReleaseRequest::new(name(lock), crate::redis_node::owner(owner), None));
            release.map(move |done| done.map_or_else(failed, |released| format!("{released:?}"))).boxed()
        }
    }
}

#[test]
fn many_requests_at_once_do_what_the_same_requests_do_one_by_one() {
    let [(together_at, one), (alone_at, other)] = [server(), server()];
    for server in [&together_at, &alone_at] {
        server.command(&["HSET", "redlock:foreign", "holder", "1"]).unwrap();
        server.command(&["SET", "#redlock:aux:{redlock:odd}", "1.5"]).unwrap();
        server.command(&["HSET", "#redlock:aux:{redlock:foreign-counter}", "holder", "1"]).unwrap();
    }
    let mut random = 7_u64;
    for _ in 0..6 {
        let drawn = [(); MANY as usize].map(|()| {
            random = random.wrapping_mul(0x5851_f42d_4c95_7f2d).wrapping_add(0x1405_7b7e_f767_814f);
            random >> 20
        });
        // No reply comes before the last request, so batches form at any speed.
        together_at.pause().unwrap();
        let resume = std::iter::from_fn(|| {
            together_at.resume().unwrap();
            None
        });
        let at_once = together(drawn.iter().map(|&random| request(&one, random)).chain(resume));
        let one_by_one: Vec<_> = drawn.iter().map(|&random| block_on(request(&other, random))).collect();
        assert_eq!(at_once, one_by_one);
        let keys = ["MGET", "redlock:a", "redlock:b", "redlock:c", "redlock:d", "redlock:e"];
        assert_eq!(together_at.command(&keys).unwrap(), alone_at.command(&keys).unwrap());
    }
    assert_eq!(calls(&alone_at), 6 * MANY);
    assert!(calls(&together_at) < 3 * MANY, "they went together: {}", calls(&together_at));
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
fn when_a_server_dies_what_was_only_collected_is_known_to_have_no_effect() {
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
fn callers_who_look_after_nothing_or_have_gone_hold_up_nobody() {
    let (server, node) = server();
    let starved = crowd(&node);
    for number in 0..20 {
        assert!(is_granted(&acquire(&node, "a", number, 60_000)));
        let released = Arc::clone(&node).release(ReleaseRequest::new(name("a"), owner(number), None));
        // It is collected, and sent all the same.
        let _ = released.now_or_never();
        eventually("it is released", || !server.keys().unwrap().contains(&"redlock:a".to_owned()));
    }
    for reply in starved {
        assert!(is_granted(&block_on(reply)));
    }
}
