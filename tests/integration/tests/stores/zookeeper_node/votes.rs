//! Sessions: the longest TTL, a lock's move between clients, and the effects of late requests.

use redlock::node::{Effect, NodeErrorKind};
use redlock_testkit::network::{Direction, Network};

use super::delayed::{Delayed, SET_DATA};
use super::*;

#[test]
fn votes_depend_on_their_session() {
    let ensemble = ZooKeeperEnsemble::start(1).unwrap();

    lock_is_limited_by_its_session_and_can_change_sessions(&ensemble);
    timed_out_acquire_leaves_no_lock_without_a_release(&ensemble);
    // This kills the server.
    broken_connection_leaves_the_effect_unknown(&ensemble);
}

fn lock_is_limited_by_its_session_and_can_change_sessions(ensemble: &ZooKeeperEnsemble) {
    let [one, two] = [(); 2].map(|()| connected(config(ensemble, "votes").session_timeout(millis(30_000))));
    counter(acquire(&two, "a", 3, 20_000));
    assert!(is_granted(&extend(&one, "a", 3, 20_000)));
    drop(two);
    assert!(look(&one, "a").held);

    assert_eq!(one.abilities().longest_ttl, Some(millis(30_000 - 1_800)));
    let error = acquire(&one, "long", 1, 29_000).unwrap_err();
    assert_eq!(error.kind, NodeErrorKind::Unsupported);
    assert!(error.detail.contains("30s") && error.detail.contains("30.8s"), "{error}");
    let capped = start(config(ensemble, "votes").session_timeout(Duration::from_secs(120)));
    let error = acquire(&capped, "long", 1, 100_000).unwrap_err();
    assert!(error.detail.contains("60s") && error.detail.contains("maxSessionTimeout"), "{error}");

    for odd in ["a/b", ".", "..", "zookeeper", "#redlock:id"] {
        counter(acquire(&one, odd, 9, 1_000));
    }
    assert_eq!(ensemble.children("/").unwrap(), ["due:lock", "redlock", "votes", "zookeeper"]);
}

fn timed_out_acquire_leaves_no_lock_without_a_release(ensemble: &ZooKeeperEnsemble) {
    let network = Network::start(&ensemble.addresses(), 1).unwrap();
    let config = ZooKeeperConfig::new(network.reached_at(0)).unwrap().prefix("cut").touch_delay(TOUCH_DELAY);
    let node = connected(config.session_timeout(SESSION));
    network.proxy(0, 0).cut(Direction::Requests);
    let mut request = acquisition("late", 1, 300);
    request.deadline = from_now(200);
    let error = block_on(Arc::clone(&node).acquire(request)).unwrap_err();
    assert_eq!((error.kind, error.effect), (NodeErrorKind::Timeout, Effect::Unknown));
    network.proxy(0, 0).mend();
    eventually("it is connected again", || acquire(&node, "other", 2, 300).is_ok());
    eventually("nothing is left", || locked(ensemble, "/cut") == 0);
}

#[test]
#[ignore = "second tier: needs real time"]
fn renewed_lock_outlasts_the_session_timeout() {
    let ensemble = ZooKeeperEnsemble::start(1).unwrap();
    // Hold the lock for longer than the session's first heartbeat covers.
    let steady = config(&ensemble, "steady").touch_delay(millis(500)).session_timeout(millis(3_600));
    let steady = connected(steady);
    let began = Instant::now();
    counter(acquire(&steady, "s", 1, 2_000));
    while Instant::now().saturating_since(began) < millis(6_000) {
        assert!(is_granted(&extend(&steady, "s", 1, 2_000)));
        thread::sleep(millis(50));
    }
}

fn broken_connection_leaves_the_effect_unknown(ensemble: &ZooKeeperEnsemble) {
    let delayed = Delayed::connect(ensemble, SET_DATA);
    // Only the counter of a used name is written with that operation.
    let earlier = connected(config(ensemble, "app"));
    counter(acquire(&earlier, "job", 1, 50_000));
    release(&earlier, "job", 1);

    let vote = delayed.overtaken(|node| acquire(node, "job", 2, 50_000), || ensemble.member(0).kill());

    let error = vote.unwrap_err();
    assert_eq!((error.kind, error.effect), (NodeErrorKind::Disconnected, Effect::Unknown), "{error}");
}
