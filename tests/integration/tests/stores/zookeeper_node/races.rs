//! Something happens between the read of a request and its transaction, or between two requests.

use redlock::node::{Effect, RefusalReason};
use redlock_testkit::asking::{self, raising, refusal, ttl};
use redlock_testkit::support::LIMIT;

use super::delayed::{DELETE, Delayed, SET_DATA, client, plain_client};
use super::*;

#[test]
fn races_end_no_lock_and_lower_no_token() {
    let server = ZooKeeperEnsemble::start(1).unwrap();
    thread::scope(|scope| {
        scope.spawn(|| expiry_spares_a_lock_whose_extension_is_under_way(&server));

        late_request_and_late_reply_grant_nothing(&server);
        delayed_raise_needs_the_lock(&server);
        fenced_off_session_writes_nothing(&server);
        delayed_requests_spare_the_successor_of_a_dead_session(&server);
        delayed_release_spares_the_successor_of_a_moved_lock(&server);
        short_ttls_shorten_neither_lock_nor_session(&server);
        counter_starts_above_swept_ones_and_keeps_its_retention(&server);
    });
}

/// Acquires without a token, which leaves the version of the name as it is.
#[track_caller]
fn hold(node: &Arc<ZooKeeperNode>, lock: &str, number: u8) {
    eventually("the lock is granted", || is_granted(&asking::acquire(node, lock, number, 50_000)));
}

fn overwrite(server: &ZooKeeperEnsemble, path: &str, text: &str) {
    let (_runtime, plain) = plain_client(server);
    block_on(plain.set_data(path, text.as_bytes(), None)).unwrap();
}

fn last_word(server: &ZooKeeperEnsemble, path: &str) -> String {
    let text = String::from_utf8(server.data(path).unwrap().unwrap()).unwrap();
    text.rsplit(' ').next().unwrap().to_owned()
}

fn expiry_spares_a_lock_whose_extension_is_under_way(server: &ZooKeeperEnsemble) {
    let late = Delayed::at(server, SET_DATA, "/app/expiring/lock");
    let node = Arc::clone(&late.node);
    counter(acquire(&node, "expiring", 1, 4_000));

    let vote = late.overtaken(|node| extend(node, "expiring", 1, 30_000), || thread::sleep(millis(4_200)));
    assert!(is_granted(&vote) && look(&node, "expiring").held, "{vote:?}");
}

fn late_request_and_late_reply_grant_nothing(server: &ZooKeeperEnsemble) {
    let late = Delayed::at(server, SET_DATA, "/app/late/lock");
    let env = Arc::clone(&late.env);
    hold(&late.node, "late", 1);

    // No timeout hides the results.
    env.delay_timers(LIMIT);
    let mut request = acquisition("stale", 1, 1_000);
    request.deadline = from_now(0);
    refusal(block_on(Arc::clone(&late.node).acquire(request)), RefusalReason::Stale);

    let error =
        late.overtaken(|node| extend(node, "late", 1, 40_000), || env.skip(millis(21_000))).unwrap_err();
    assert!(error.effect == Effect::Unknown && error.detail.contains("so late"), "{error}");
}

fn delayed_raise_needs_the_lock(server: &ZooKeeperEnsemble) {
    let holder = client(&server.url(), "app");
    hold(&holder, "raised", 1);

    let mut request = raising("raised", 1, 7);
    request.ttl = ttl(50_000);
    let late = Delayed::at(server, SET_DATA, "/app/raised");
    let vote =
        late.overtaken(|node| block_on(Arc::clone(node).raise(request)), || release(&holder, "raised", 1));
    refusal(vote, RefusalReason::Missing);
}

fn fenced_off_session_writes_nothing(server: &ZooKeeperEnsemble) {
    let node = client(&server.url(), "app");
    hold(&node, "fenced", 1);

    let session = last_word(server, "/app/fenced/lock");
    overwrite(server, &format!("/app/#redlock:sessions/{session}"), "fenced off");
    let error = extend(&node, "fenced", 1, 1_000).unwrap_err();
    assert!(error.detail.contains("write conflicts"), "{error}");
}

fn delayed_requests_spare_the_successor_of_a_dead_session(server: &ZooKeeperEnsemble) {
    let requests: [fn(&Arc<ZooKeeperNode>); 2] =
        [|node| release(node, "orphan", 1), |node| assert!(!is_granted(&extend(node, "orphan", 1, 1_000)))];

    let rival = client(&server.url(), "app");
    for request in requests {
        let holder = client(&server.url(), "app");
        hold(&holder, "orphan", 1);

        Delayed::at(server, DELETE, "/app/orphan/lock").overtaken(request, || {
            drop(holder);
            hold(&rival, "orphan", 2);
        });
        assert!(asking::release(&rival, "orphan", 2).unwrap().was_held);
    }
}

fn delayed_release_spares_the_successor_of_a_moved_lock(server: &ZooKeeperEnsemble) {
    let other = client(&server.url(), "app");
    let late = Delayed::at(server, DELETE, "/app/moved/lock");
    hold(&late.node, "moved", 1);

    let pass_on = || {
        assert!(is_granted(&extend(&other, "moved", 1, 50_000)));
        release(&other, "moved", 1);
        hold(&other, "moved", 2);
    };
    late.overtaken(|node| release(node, "moved", 1), pass_on);
    assert!(look(&other, "moved").held);
}

fn short_ttls_shorten_neither_lock_nor_session(server: &ZooKeeperEnsemble) {
    let network = gateways(&[server]);
    let node = connected(config_at(&network.reached_at(0), "short"));
    let outlast_short_lock = || {
        eventually("a short lock is granted", || is_granted(&acquire(&node, "short", 2, 200)));
        eventually("it has ended", || server.data("/short/short/lock").unwrap().is_none());
    };

    hold(&node, "long", 1);
    assert!(is_granted(&extend(&node, "long", 1, 50)));
    outlast_short_lock();

    network.proxy(0, 0).reset();
    outlast_short_lock();
    assert!(server.data("/short/long/lock").unwrap().is_some());
}

fn counter_starts_above_swept_ones_and_keeps_its_retention(server: &ZooKeeperEnsemble) {
    let node = client(&server.url(), "counters");
    let token = counter(acquire(&node, "kept", 1, 50_000));
    let kept_until = last_word(server, "/counters/kept");
    counter(acquire(&node, "kept", 1, 50));
    assert_eq!(last_word(server, "/counters/kept"), kept_until);

    let swept = token + 3_600_000_000;
    overwrite(server, "/counters/#redlock:swept", &format!("+{swept}"));
    assert!(counter(acquire(&node, "new", 1, 50)) > swept);
}
