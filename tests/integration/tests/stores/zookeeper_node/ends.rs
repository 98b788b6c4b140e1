//! The expiry and cleanup of locks that nobody releases.

use futures::FutureExt as _;
use redlock_testkit::support::{LIMIT, patient};

use super::*;

#[test]
#[ignore = "second tier: needs much CPU time"]
fn unrenewed_lock_expires_and_leaves_nothing() {
    let ensemble = ZooKeeperEnsemble::start(1).unwrap();
    // These sessions outlast every wait of the test.
    let long = || config(&ensemble, "ends");
    let [one, two] = [(); 2].map(|()| connected(long()));

    // Drop requests before their replies.
    for number in 0..20 {
        let mut request = acquisition(format!("gone-{number}"), number, 200);
        request.deadline = from_now(300);
        drop(Arc::clone(&one).acquire(request).now_or_never());
    }
    eventually("nothing is left", || locked(&ensemble, "/ends") == 0);

    // These requests conflict on a shared znode, so they are granted on a retry.
    let moving = |number: u8| {
        let node = if number.is_multiple_of(2) { &one } else { &two };
        let mut request = acquisition(format!("moved-{number}"), number, 200);
        // The deadline outlasts the test, so a lock that stayed until then would be detected.
        request.deadline = from_now(120_000);
        // The span is so large that each request raises the stored highest counter.
        request.fence = Some(Fence::new(0, 40_000_000 * (u64::from(number) + 1), Duration::ZERO));
        Arc::clone(node).acquire(request)
    };
    for reply in block_on(futures::future::join_all((0..20).map(moving))) {
        counter(reply);
    }
    eventually("all of them have ended", || locked(&ensemble, "/ends") == 0);

    // The session is closed with the node.
    let third = connected(long());
    counter(acquire(&third, "dropped", 3, 4_000));
    let sessions = || ensemble.children("/ends/#redlock:sessions").unwrap().len();
    assert_eq!(sessions(), 3);
    drop(third);
    eventually("the session is closed", || sessions() == 2);
    counter(acquire(&two, "dropped", 4, 1_000));

    // Unused names are swept, and counters rise all the same.
    let mut request = acquisition("swept", 1, 50);
    request.fence = Some(Fence::new(0, 1_000_000, Duration::ZERO));
    let high = counter(block_on(Arc::clone(&one).acquire(request)));
    release(&one, "swept", 1);
    eventually("an unused counter is removed", || {
        !ensemble.children("/ends").unwrap().contains(&"swept".to_owned())
    });
    assert!(counter(acquire(&two, "swept", 2, 1_000)) > high);
}

#[test]
fn no_client_ends_a_lock_early() {
    let ensemble = ZooKeeperEnsemble::start(1).unwrap();

    thread::scope(|scope| {
        scope.spawn(|| locks_left_to_expire_outlast_their_client(&ensemble));
        scope.spawn(|| client_spares_a_lock_that_another_client_extended(&ensemble));
        scope.spawn(|| shutdown_closes_only_a_session_without_locks(&ensemble));
    });
}

fn locks_left_to_expire_outlast_their_client(ensemble: &ZooKeeperEnsemble) {
    let [one, two] = [(); 2].map(|()| {
        let node = connected(config(ensemble, "left"));
        patient().node(node).ttl(millis(4_000)).build_blocking().unwrap()
    });
    let (guard, permit) = (one.lock("a").acquire().unwrap(), one.semaphore("b", 1).acquire().unwrap());
    let valid_until = [guard.valid_until(), permit.valid_until()];
    drop(one);
    guard.let_expire();
    permit.let_expire();
    thread::scope(|scope| {
        scope.spawn(|| assert!(two.lock("a").acquire().unwrap().acquired_at() >= valid_until[0]));
        assert!(two.semaphore("b", 1).acquire().unwrap().acquired_at() >= valid_until[1]);
    });
    eventually("the session is closed", || ensemble.children("/left/#redlock:sessions").unwrap().len() == 1);
}

fn client_spares_a_lock_that_another_client_extended(ensemble: &ZooKeeperEnsemble) {
    let lasting = || config(ensemble, "moved");
    let [one, two] = [(); 2].map(|()| connected(lasting()));
    counter(acquire(&one, "a", 1, 6_000));
    assert!(is_granted(&extend(&two, "a", 1, 50_000)));
    counter(acquire(&one, "later", 2, 6_200));
    eventually("a later lock of the first client has ended", || !look(&one, "later").held);
    assert!(look(&one, "a").held);
}

#[test]
#[ignore = "second tier: depends on chance"]
fn new_names_are_granted_during_a_sweep() {
    let ensemble = ZooKeeperEnsemble::start(1).unwrap();
    let node = connected(config(&ensemble, "sweep"));
    let brief = |number| {
        let mut request = acquisition(format!("old-{number}"), 1, 50);
        request.deadline = from_now(20_000);
        Arc::clone(&node).acquire(request)
    };
    assert!(block_on(futures::future::join_all((0..100).map(brief))).iter().all(is_granted));
    let has_old = || ensemble.children("/sweep").unwrap().iter().any(|name| name.starts_with("old-"));
    thread::scope(|scope| {
        let swept = scope.spawn(|| eventually("the old counters are removed", || !has_old()));
        for number in (0..).take_while(|_| !swept.is_finished()) {
            counter(acquire(&node, &format!("new-{number}"), 2, 1_000));
        }
    });
}

fn shutdown_closes_only_a_session_without_locks(server: &ZooKeeperEnsemble) {
    drop(connected(config(server, "warm")));
    let [holder, idle] =
        [(); 2].map(|()| block_on(patient().nodes([server.url()]).ttl(LIMIT).build()).unwrap());
    block_on(holder.lock("left").acquire()).unwrap().let_expire();
    drop(block_on(idle.lock("released").acquire()).unwrap());

    let _ = block_on(holder.shutdown(millis(500)));
    let _ = block_on(idle.shutdown(LIMIT));
    eventually("one session is left", || server.children("/redlock/#redlock:sessions").unwrap().len() == 1);

    // A query opens a new session.
    assert!(look(&idle.nodes()[0], "left").held);
}
