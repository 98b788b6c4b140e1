//! Servers that are stopped (SIGSTOP), and run what has queued up when they go on.

use futures::FutureExt as _;
use redlock::Instant;
use redlock::node::Effect;
use redlock_testkit::asking::{acquisition, from_now, release_behind};

use super::*;

/// Whether requests wait in the kernel for this server.
fn has_unread_requests(server: &MemcachedServer) -> bool {
    let table = std::fs::read_to_string("/proc/net/tcp").unwrap();
    let local = format!(":{:04X}", server.port());
    table.lines().skip(1).any(|line| {
        let fields: Vec<&str> = line.split_whitespace().collect();
        // Local address, state "established", and what is unread.
        fields[1].ends_with(&local) && fields[3] == "01" && !fields[4].ends_with(":00000000")
    })
}

/// A request that comes to a server which has been stopped for longer than the TTL, and is run when it goes on, by a clock that has not ticked
/// yet. Returns whether another owner gets the lock while the first one believes in it.
fn queued_add(protections: Protections) -> bool {
    let server = MemcachedServer::start().unwrap();
    let [node, other] = [(); 2].map(|()| start_with(config(&server), protections));
    for node in [&node, &other] {
        block_on(Arc::clone(node).probe()).unwrap();
    }
    server.pause().unwrap();
    // The fault itself: its clock must fall behind by more than the TTL.
    std::thread::sleep(millis(1_300));
    let valid_until = from_now(1_000);
    let mut first = Arc::clone(&node).acquire(acquisition("a", 1, 1_000));
    assert!((&mut first).now_or_never().is_none(), "it is sent, and not answered");
    eventually("it has come there", || has_unread_requests(&server));
    server.resume().unwrap();
    if !is_granted(&block_on(first)) {
        return false;
    }
    // The first one holds it now. Nobody else may, until its validity ends.
    for number in (2..200).cycle() {
        let reply = acquire(&other, "a", number, 1_000);
        // The clock is read behind the answer: what comes too late proves nothing.
        if Instant::now() >= valid_until {
            return false;
        }
        if is_granted(&reply) {
            return true;
        }
    }
    false
}

#[test]
fn a_request_that_a_stopped_server_runs_late_makes_no_two_holders() {
    assert!(!queued_add(Protections::default()));
    // With relative ends there are some. Which of its threads comes first when it goes on is a matter of luck.
    let found = (0..20).any(|_| queued_add(Protections::without("stale_deadline").unwrap()));
    assert!(found, "the safeguard is not missed: this test proves nothing");
}

#[test]
fn a_request_that_was_never_answered_is_settled_when_its_lock_would_have_ended_and_not_before() {
    let (server, node) = server();
    let deadline = from_now(30_000);
    server.pause().unwrap();
    // Of owners of their own: what is remembered is remembered by owners.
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
}
