//! Paused servers (SIGSTOP) run their queued requests when they resume.

use futures::FutureExt as _;
use redlock::node::Effect;
use redlock_testkit::asking::{acquisition, from_now, release_behind, restore};

use super::*;

#[test]
fn unanswered_request_settles_only_when_its_lock_would_expire() {
    let (server, node) = server();
    let deadline = from_now(30_000);
    server.pause().unwrap();
    // Each request has its own owner, because unanswered requests are tracked by owner.
    let lost = [("long", 1, 60_000), ("short", 2, 10)].map(|(lock, number, lasts)| {
        let mut request = acquisition(lock, number, lasts);
        request.deadline = deadline;
        let mut reply = Arc::clone(&node).acquire(request);
        assert!((&mut reply).now_or_never().is_none());
        reply
    });
    for reply in lost {
        // The connection is closed, since nothing is answered.
        assert_eq!(block_on(reply).unwrap_err().effect, Effect::Unknown);
    }
    server.resume().unwrap();
    let is_settled = |lock, number| release_behind(&node, lock, number, Some(deadline)).unwrap().settled;
    eventually("it is connected again", || is_granted(&acquire(&node, "other", 9, 60_000)));
    assert!(!is_settled("long", 1), "it may still lie in a buffer");
    assert!(is_settled("other", 9), "that one was answered");
    eventually("its end has passed", || is_settled("short", 2));
    assert!(!is_settled("long", 1));
    assert!(!look(&node, "short").held);

    assert!(is_granted(&restore(&node, "long", 1)));
    assert!(!is_settled("long", 1), "the reply to the restore says nothing about the earlier connection");
}
